package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"time"

	"github.com/hashicorp/raft"
)

// Store holds Raft's entries. Those that StoreLogs has written are durable when Sync returns.
type Store interface {
	raft.LogStore
	Sync() error
	// EntryBytes returns the length of an entry's data and extensions, without I/O.
	EntryBytes(index uint64) uint64
	// DiskBytes returns the size of the files.
	DiskBytes() uint64
	// Seal and RemoveSealed erase entries, which DeleteRange only forgets. See Files.
	Seal() (last uint64, err error)
	RemoveSealed() error
	io.Closer
}

// An entry is stored under its index as this record, big-endian. The index is
// in the checksum, so that a record under another one's key is found.
//
//	0      1  version, 1
//	1      1  raft.LogType
//	2      8  term
//	10     8  time of the append, Unix nanoseconds; -2^63: none
//	18     4  n
//	22     n  data
//	22+n   4  m
//	26+n   m  extensions
//	26+n+m 4  CRC-32C over the index (8 bytes) and all bytes before
const (
	recordVersion     = 1
	recordHeaderBytes = 22
	checksumBytes     = 4
	// recordOverhead is all of a record but its data and extensions.
	recordOverhead = recordHeaderBytes + 4 + checksumBytes
	// noTime stands for the zero time, which has no Unix nanoseconds.
	noTime = math.MinInt64
)

var errCorruptRecord = errors.New("raftlog: corrupt record")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(index uint64, record []byte) uint32 {
	var key [8]byte
	binary.BigEndian.PutUint64(key[:], index)
	return crc32.Update(crc32.Checksum(key[:], castagnoli), castagnoli, record)
}

func appendRecord(b []byte, l *raft.Log) ([]byte, error) {
	if uint64(len(l.Data)) > math.MaxUint32 || uint64(len(l.Extensions)) > math.MaxUint32 {
		return b, fmt.Errorf("raftlog: encode entry %d: %d bytes of data", l.Index, len(l.Data))
	}
	appended := int64(noTime)
	if !l.AppendedAt.IsZero() {
		appended = l.AppendedAt.UnixNano()
	}
	begin := len(b)
	b = append(b, recordVersion, byte(l.Type))
	b = binary.BigEndian.AppendUint64(b, l.Term)
	b = binary.BigEndian.AppendUint64(b, uint64(appended))
	b = binary.BigEndian.AppendUint32(b, uint32(len(l.Data)))
	b = append(b, l.Data...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(l.Extensions)))
	b = append(b, l.Extensions...)
	return binary.BigEndian.AppendUint32(b, checksum(l.Index, b[begin:])), nil
}

// DecodeRecord checks the record of an entry, and fills l. Its byte slices are parts of b, which must not change.
func DecodeRecord(index uint64, b []byte, l *raft.Log) error {
	if len(b) < recordOverhead {
		return fmt.Errorf("%w: entry %d has %d bytes", errCorruptRecord, index, len(b))
	}
	body := b[:len(b)-checksumBytes]
	if checksum(index, body) != binary.BigEndian.Uint32(b[len(body):]) {
		return fmt.Errorf("%w: entry %d has a wrong checksum", errCorruptRecord, index)
	}
	if body[0] != recordVersion {
		return fmt.Errorf("%w: entry %d has record version %d, this release knows %d", errCorruptRecord, index,
			body[0], recordVersion)
	}
	n := uint64(binary.BigEndian.Uint32(body[recordHeaderBytes-4:]))
	rest := body[recordHeaderBytes:]
	if uint64(len(rest)) < n+4 {
		return fmt.Errorf("%w: entry %d is cut off", errCorruptRecord, index)
	}
	data, rest := rest[:n:n], rest[n:]
	extensions := rest[4:]
	if uint64(len(extensions)) != uint64(binary.BigEndian.Uint32(rest)) {
		return fmt.Errorf("%w: entry %d has extensions of a wrong length", errCorruptRecord, index)
	}
	*l = raft.Log{
		Index: index,
		Type:  raft.LogType(body[1]),
		Term:  binary.BigEndian.Uint64(body[2:]),
		Data:  data,
	}
	if len(extensions) > 0 {
		l.Extensions = extensions
	}
	if appended := int64(binary.BigEndian.Uint64(body[10:])); appended != noTime {
		l.AppendedAt = time.Unix(0, appended)
	}
	return nil
}

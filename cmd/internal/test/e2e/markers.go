package e2e

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// This file searches a data directory as somebody would who has the disk. It doesn't use RocksDB, which would hide
// deleted rows.

// markerPattern matches the words that the purge tests write, and hexPattern the same in RocksDB's log.
var (
	markerPattern = regexp.MustCompile(`zq[a-z]+?qz`)
	hexPattern    = regexp.MustCompile(`7A71(?:[67][0-9A-F])+?717A`)
)

// postingsKeyEnd is the bytes that follow the term in the key of a postings row of the text index. A packed row holds
// more terms in its value.
var postingsKeyEnd = append([]byte{0}, bytes.Repeat([]byte{0xff}, 12)...)

// MarkersIn returns each marker in the files below a directory, with the kinds of the files that have it.
func MarkersIn(t *testing.T, dir string) map[string]map[string]bool {
	t.Helper()
	found := map[string]map[string]bool{}
	note := func(marker []byte, kind string) {
		if found[string(marker)] == nil {
			found[string(marker)] = map[string]bool{}
		}
		found[string(marker)][kind] = true
	}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		var data []byte
		if err == nil && !e.IsDir() {
			data, err = os.ReadFile(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // the node is running
			return nil
		}
		top, _, _ := strings.Cut(strings.TrimPrefix(path, dir+"/"), "/")
		kind := top + "/" + strings.TrimLeft(filepath.Base(path), "0123456789")
		if top == "log" {
			kind = top
		}
		for _, marker := range markerPattern.FindAll(data, -1) {
			note(marker, kind)
		}
		for _, digits := range hexPattern.FindAll(data, -1) {
			marker, _ := hex.AppendDecode(nil, digits)
			note(marker, kind)
		}
		if err != nil || !strings.HasSuffix(path, ".sst") || !bytes.HasSuffix(data, tableMagic) { // or is being written
			return err
		}
		if err := eachTableRow(data, func(key, value []byte) {
			for _, marker := range markerPattern.FindAll(append(bytes.Clone(key), value...), -1) {
				note(marker, kind+" decoded")
				if bytes.Contains(key, postingsKeyEnd) {
					note(marker, "text index")
				}
			}
		}); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// tableMagic ends a file in RocksDB's block-based table format, after a footer of tableFooter bytes in all.
var tableMagic = binary.LittleEndian.AppendUint64(nil, 0x88e241b785f4cff7)

const tableFooter = 53

// eachTableRow yields every entry of a table file's index and data blocks, including tombstones and old versions. The
// other blocks aren't compressed.
func eachTableRow(file []byte, yield func(key, value []byte)) error {
	footer := blockReader(file[len(file)-tableFooter+1:])
	footer.number() // the metaindex block's offset and size
	footer.number()
	return eachIndexedRow(file, footer.number(), footer.number(), yield)
}

// eachIndexedRow follows an index block. The data blocks come first in the file, and then the partitions of the index.
func eachIndexedRow(file []byte, offset, size int, yield func(key, value []byte)) error {
	handles, err := readIndex(file, offset, size, yield)
	if err == nil && len(handles) > 0 && handles[0][0] != 0 {
		partitions := handles
		handles = nil
		for _, h := range partitions {
			some, err := readIndex(file, h[0], h[1], yield)
			if err != nil {
				return err
			}
			handles = append(handles, some...)
		}
	}
	for _, h := range handles {
		block, err := readBlock(file, h[0], h[1])
		if err != nil {
			return err
		}
		for key := []byte(nil); len(block) > 0; {
			shared, own, length := block.number(), block.number(), block.number()
			key = append(key[:shared], block.take(own)...)
			yield(key, block.take(length))
		}
	}
	return err
}

// readIndex returns the offsets and sizes in an index block. Its keys aren't prefix-compressed.
func readIndex(file []byte, offset, size int, yield func(key, value []byte)) (handles [][2]int, err error) {
	block, err := readBlock(file, offset, size)
	for len(block) > 0 {
		block.number()
		yield(block.take(block.number()), nil)
		handles = append(handles, [2]int{block.number(), block.number()})
	}
	return handles, err
}

// readBlock decompresses a block, and returns its entries without the restart points.
func readBlock(file []byte, offset, size int) (block blockReader, err error) {
	block = file[offset : offset+size]
	switch compression := file[offset+size]; compression {
	case 0:
	case 4:
		plain := make([]byte, block.number())
		_, err = lz4.UncompressBlock(block, plain)
		block = plain
	case 7:
		block.number()
		block, err = zstd.DecodeTo(nil, block)
	default:
		err = fmt.Errorf("unknown compression %d", compression)
	}
	if err != nil {
		return nil, err
	}
	restarts := int(binary.LittleEndian.Uint32(block[len(block)-4:]))
	return block[:len(block)-4-4*restarts], nil
}

type blockReader []byte

func (r *blockReader) number() int {
	n, length := binary.Uvarint(*r)
	r.take(length)
	return int(n)
}

func (r *blockReader) take(n int) []byte {
	taken := (*r)[:n]
	*r = (*r)[n:]
	return taken
}

// Marker returns a word that only one field of one way of deleting has.
func Marker(way, field string) string { return "zq" + way + field + "qz" }

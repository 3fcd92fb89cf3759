package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/storage/failpoint"
)

// Files is a Store: the files of one directory.
//
// It only appends. A deletion is appended too. Overwriting a file is faster to sync than extending one. So a
// file is used again when all its entries are deleted, and a new one grows by growBytes of zeros at a time.
//
// A file is a sequence of frames, and its name has the number of the first one. Big-endian:
//
//	0   4  length of the body
//	4   4  CRC-32C of the number and the body
//	8   8  number, one more than that of the frame before
//	16     body
//
// There are two kinds of bodies:
//
//	'E', 8 bytes index of the first entry, then for each entry 4 bytes length and its record
//	'D', 8 bytes first and 8 bytes last index of what is deleted
//
// A frame is written after the one before it was synced. So after a power cut only the last one
// can be damaged, and nobody was told that it is durable. If there is a frame behind a damaged
// one, something else has happened, and opening the log fails.
//
// Numbers begin at random, so that no document can contain what looks like a later frame.
type Files struct {
	dir string
	o   FilesOptions
	// fileBytes is the size at which the next file is begun.
	fileBytes int64

	// changes is held during writes and syncs. It guards the fields below.
	changes  sync.Mutex
	frame    []byte // memory for the next frame
	number   uint64 // of the next frame
	end      int64  // of the last file's frames, where the next one goes
	size     int64  // of the last file
	unsynced bool
	// sealed is the number of files, counted like removed, that Seal has closed. They are not used again.
	sealed uint32

	// mu guards the fields below. Readers hold it while they read, so that their file isn't used
	// again meanwhile. Writers hold it only to change the fields.
	mu sync.RWMutex
	// files are in the order of their frames. removed is how many there were before them.
	files   []*os.File
	removed uint32
	// locations has the entries from index first on.
	first     uint64
	locations []location
}

// location is where the record of an entry is. Files are counted from the first one that was opened.
type location struct{ file, offset, length uint32 }

// FilesOptions configure OpenFiles. The zero value is usable.
type FilesOptions struct {
	// AwaitSpace repeats a write to a file until the disk has space for it. nil: a write fails then.
	AwaitSpace func(path string, write func() error) error
	// NoSync leaves writes in the page cache, so a power cut loses acknowledged entries. For tests.
	NoSync bool
}

// ErrDamaged is the error of a log that has lost entries.
var ErrDamaged = errors.New("the Raft log is damaged: entries are missing")

const (
	// fileName has the version of the format.
	fileName  = "v1-%016x.log"
	growBytes = 256 << 10
	// spareFiles is the most files without entries that are kept to be used again.
	spareFiles = 4

	frameHeaderBytes = 16
	frameEntries     = 'E'
	frameDeletion    = 'D'
	// keptFrameBytes is the most memory that is kept for the next frame.
	keptFrameBytes = 4 << 20
)

// anyVersion matches the names of log files in every version of the format, so that a later release's log is refused
// and not overlooked.
var anyVersion = regexp.MustCompile(`^v\d+-.*\.log$`)

// logFiles returns the log files in a directory, sorted by name. It leaves out everything else, such as the lost+found
// of a disk that is mounted there.
func logFiles(dir string) ([]os.DirEntry, error) {
	entries, err := os.ReadDir(dir)
	return slices.DeleteFunc(entries, func(e os.DirEntry) bool { return !anyVersion.MatchString(e.Name()) }), err
}

// HasFiles tells whether there is a log in a directory.
func HasFiles(dir string) (bool, error) {
	names, err := logFiles(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return false, fmt.Errorf("raftlog: look for a log: %w", err)
	}
	return len(names) > 0, nil
}

// OpenFiles opens the log in a directory, and creates it if there is none.
func OpenFiles(dir string, o FilesOptions) (*Files, error) {
	if o.AwaitSpace == nil {
		o.AwaitSpace = func(_ string, write func() error) error { return write() }
	}
	f := &Files{dir: dir, o: o, fileBytes: failpoint.Value(failpoint.LogFileBytes, 16<<20)}
	if err := f.load(); err != nil {
		return nil, errors.Join(fmt.Errorf("raftlog: open %s: %w", dir, err), f.Close())
	}
	return f, nil
}

func (f *Files) load() error {
	if err := os.MkdirAll(f.dir, 0o750); err != nil {
		return err
	}
	names, err := logFiles(f.dir)
	if err != nil {
		return err
	}
	if len(names) == 0 {
		f.number = rand.Uint64N(math.MaxUint64 / 2)
		return f.beginFile()
	}
	for i, name := range names {
		var number uint64
		if _, err := fmt.Sscanf(name.Name(), fileName, &number); err != nil {
			return fmt.Errorf("the file %s is not of this release: %w", name.Name(), err)
		}
		if i > 0 && number != f.number {
			return fmt.Errorf("%w before the file %s", ErrDamaged, name.Name())
		}
		f.number = number
		file, err := os.OpenFile(filepath.Join(f.dir, name.Name()), os.O_RDWR, 0)
		if err != nil {
			return err
		}
		f.files = append(f.files, file)
		if err := f.loadFile(file, i == len(names)-1); err != nil {
			return fmt.Errorf("%s: %w", name.Name(), err)
		}
	}
	f.unsynced = true // Raft regards what it finds here as durable
	return errors.Join(f.sync(), f.syncDir())
}

// loadFile reads the frames of the newest file so far.
func (f *Files) loadFile(file *os.File, last bool) error {
	data, err := os.ReadFile(file.Name())
	if err != nil {
		return err
	}
	f.end, f.size = 0, int64(len(data))
	begin := f.end // of the last frame
	for {
		number, body, ok := readFrame(data[f.end:])
		if !ok || number != f.number {
			break
		}
		if err := f.apply(body); err != nil {
			return fmt.Errorf("frame at %d: %w", f.end, err)
		}
		f.number++
		begin = f.end
		f.end += int64(frameHeaderBytes + len(body))
	}
	if !last {
		return nil
	}
	if hasFrameAfter(data[f.end:], f.number) {
		return fmt.Errorf("%w at %d", ErrDamaged, f.end)
	}
	// The last frame may be in the page cache only. If a sync has failed, the kernel regards it as
	// written, and would not write it in the next sync.
	return f.o.AwaitSpace(file.Name(), func() error {
		_, err := file.WriteAt(data[begin:f.end], begin)
		return err
	})
}

// readFrame reads the frame at the beginning of data, if there is one.
func readFrame(data []byte) (number uint64, body []byte, ok bool) {
	if len(data) < frameHeaderBytes {
		return 0, nil, false
	}
	length := uint64(binary.BigEndian.Uint32(data))
	if length > uint64(len(data)-frameHeaderBytes) {
		return 0, nil, false
	}
	end := frameHeaderBytes + int(length)
	if crc32.Checksum(data[8:end], castagnoli) != binary.BigEndian.Uint32(data[4:]) {
		return 0, nil, false
	}
	return binary.BigEndian.Uint64(data[8:]), data[frameHeaderBytes:end], true
}

// hasFrameAfter looks for a frame with a higher number anywhere in data. What an earlier use of the
// file has left there has lower numbers.
func hasFrameAfter(data []byte, number uint64) bool {
	const most = 1 << 32 // frames in a file
	for ; len(data) >= frameHeaderBytes; data = data[1:] {
		if binary.BigEndian.Uint64(data[8:])-number-1 >= most {
			continue
		}
		if _, _, ok := readFrame(data); ok {
			return true
		}
	}
	return false
}

// apply notes what the frame at the end of the newest file has changed: after it was written, and again when
// the log is opened.
func (f *Files) apply(body []byte) error {
	if len(body) < 1+8 {
		return errors.New("it is too short")
	}
	kind, index, rest := body[0], binary.BigEndian.Uint64(body[1:]), body[1+8:]
	switch {
	case kind == frameDeletion && len(rest) == 8:
		f.remove(index, binary.BigEndian.Uint64(rest))
		return nil
	case kind != frameEntries:
		return fmt.Errorf("it has the unknown kind %q", kind)
	}
	var lengths []uint32
	for len(rest) > 0 {
		if len(rest) < 4 || uint64(len(rest)-4) < uint64(binary.BigEndian.Uint32(rest)) {
			return errors.New("an entry is cut off")
		}
		length := binary.BigEndian.Uint32(rest)
		lengths = append(lengths, length)
		rest = rest[4+length:]
	}
	return f.add(index, lengths)
}

// add notes where the entries of the frame at the end of the newest file are.
func (f *Files) add(index uint64, lengths []uint32) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	next := f.first + uint64(len(f.locations))
	if len(f.locations) > 0 && index < next {
		return fmt.Errorf("entry %d is written again", index)
	}
	if index != next {
		f.first, f.locations = index, nil
	}
	offset := uint32(f.end) + frameHeaderBytes + 1 + 8
	for _, length := range lengths {
		f.locations = append(f.locations, location{f.removed + uint32(len(f.files)) - 1, offset + 4, length})
		offset += 4 + length
	}
	return nil
}

// remove forgets the entries from first to last, which are at the beginning or the end. When the log
// is opened, some of them may be missing, because their file was used again.
func (f *Files) remove(first, last uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	end := f.first + uint64(len(f.locations))
	switch {
	case last < f.first || first >= end:
	case first > f.first:
		f.locations = f.locations[:first-f.first]
	case last >= end-1:
		f.locations = nil
	default:
		f.locations = slices.Clone(f.locations[last+1-f.first:]) // frees the memory
		f.first = last + 1
	}
}

// FirstIndex returns the lowest index; 0 if the log is empty.
func (f *Files) FirstIndex() (uint64, error) {
	first, _ := f.bounds()
	return first, nil
}

// LastIndex returns the highest index; 0 if the log is empty.
func (f *Files) LastIndex() (uint64, error) {
	_, last := f.bounds()
	return last, nil
}

func (f *Files) bounds() (first, last uint64) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if len(f.locations) == 0 {
		return 0, 0
	}
	return f.first, f.first + uint64(len(f.locations)) - 1
}

// GetLog reads an entry; raft.ErrLogNotFound if there is none.
func (f *Files) GetLog(index uint64, l *raft.Log) error {
	record, err := f.record(index)
	if err != nil {
		return err
	}
	return DecodeRecord(index, record, l)
}

// EntryBytes returns the length of an entry's data and extensions; 0 if there is none.
func (f *Files) EntryBytes(index uint64) uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if index < f.first || index-f.first >= uint64(len(f.locations)) {
		return 0
	}
	return uint64(f.locations[index-f.first].length) - recordOverhead
}

// DiskBytes returns the size of all files, including deleted entries and the files that are kept for reuse.
func (f *Files) DiskBytes() (bytes uint64) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	for _, file := range f.files {
		if info, err := file.Stat(); err == nil {
			bytes += uint64(info.Size())
		}
	}
	return bytes
}

func (f *Files) record(index uint64) ([]byte, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if index < f.first || index-f.first >= uint64(len(f.locations)) {
		return nil, raft.ErrLogNotFound
	}
	p := f.locations[index-f.first]
	record := make([]byte, p.length)
	_, err := f.files[p.file-f.removed].ReadAt(record, int64(p.offset))
	return record, err
}

// StoreLog writes one entry.
func (f *Files) StoreLog(entry *raft.Log) error { return f.StoreLogs([]*raft.Log{entry}) }

// StoreLogs writes entries, all of them or none. They are durable when Sync returns. If they don't
// follow the last entry, they replace the whole log: Raft has installed a snapshot of what is between.
func (f *Files) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	f.changes.Lock()
	defer f.changes.Unlock()
	_, last := f.bounds()
	for i, entry := range entries {
		if entry.Index <= last || entry.Index != entries[0].Index+uint64(i) {
			return fmt.Errorf("entry %d is written after entry %d", entry.Index, last+uint64(i))
		}
	}
	frame := f.newFrame(frameEntries, entries[0].Index)
	for _, entry := range entries {
		var err error
		begin := len(frame) + 4
		if frame, err = appendRecord(append(frame, 0, 0, 0, 0), entry); err != nil {
			return err
		}
		binary.BigEndian.PutUint32(frame[begin-4:], uint32(len(frame)-begin))
	}
	return f.write(frame)
}

// StoreRecords writes entries as Log.Record returns them. The first one has the given index.
func (f *Files) StoreRecords(first uint64, records [][]byte) error {
	entries := make([]*raft.Log, len(records))
	for i, record := range records {
		entries[i] = new(raft.Log)
		if err := DecodeRecord(first+uint64(i), record, entries[i]); err != nil {
			return err
		}
	}
	return f.StoreLogs(entries)
}

// DeleteRange deletes the entries from min to max, both included: the beginning or the end of the
// log. That is durable when it returns.
func (f *Files) DeleteRange(min, max uint64) error {
	f.changes.Lock()
	defer f.changes.Unlock()
	first, last := f.bounds()
	if last == 0 || max < first || min > last {
		return nil
	}
	if min > first && max < last {
		return fmt.Errorf("delete the entries %d to %d of %d to %d: that would leave a gap", min, max, first, last)
	}
	if err := f.write(binary.BigEndian.AppendUint64(f.newFrame(frameDeletion, min), max)); err != nil {
		return err
	}
	if err := f.sync(); err != nil {
		return err
	}
	return f.removeFiles()
}

// newFrame begins a frame. f.changes is held until it is written.
func (f *Files) newFrame(kind byte, index uint64) []byte {
	header := f.frame[:0]
	header = append(header, make([]byte, frameHeaderBytes)...)
	return binary.BigEndian.AppendUint64(append(header, kind), index)
}

// write appends a frame.
func (f *Files) write(frame []byte) error {
	if uint64(len(frame)) > math.MaxUint32 {
		return fmt.Errorf("%d bytes are too much for one write", len(frame))
	}
	if err := f.sync(); err != nil {
		return err
	}
	if f.end >= f.fileBytes {
		if err := f.beginFile(); err != nil {
			return err
		}
	}
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-frameHeaderBytes))
	binary.BigEndian.PutUint64(frame[8:], f.number)
	binary.BigEndian.PutUint32(frame[4:], crc32.Checksum(frame[8:], castagnoli))
	file := f.files[len(f.files)-1]
	f.unsynced = true
	data := frame
	if f.end+int64(len(frame)) > f.size && len(frame) < growBytes {
		data = append(frame, make([]byte, growBytes)...)
	}
	err := f.o.AwaitSpace(file.Name(), func() error {
		_, err := file.WriteAt(data, f.end)
		return err
	})
	if err != nil {
		return err
	}
	f.size = max(f.size, f.end+int64(len(data)))
	if err := f.apply(frame[frameHeaderBytes:]); err != nil {
		return err
	}
	f.number++
	f.end += int64(len(frame))
	if cap(data) <= keptFrameBytes {
		f.frame = data[:len(frame)]
	}
	return nil
}

// Sync makes everything durable that was written before.
func (f *Files) Sync() error {
	f.changes.Lock()
	defer f.changes.Unlock()
	return f.sync()
}

func (f *Files) sync() error {
	if !f.unsynced {
		return nil
	}
	if !f.o.NoSync {
		if err := syncData(f.files[len(f.files)-1]); err != nil {
			return err
		}
	}
	f.unsynced = false
	return nil
}

// beginFile makes the file for the next frame, from the oldest one if that has no entries.
func (f *Files) beginFile() error {
	path := filepath.Join(f.dir, fmt.Sprintf(fileName, f.number))
	flags := os.O_RDWR | os.O_CREATE | os.O_EXCL
	if old := f.takeReusable(); old != nil {
		flags = os.O_RDWR
		failpoint.Hit(failpoint.LogFileBefore)
		rename := func() error { return os.Rename(old.Name(), path) }
		if err := errors.Join(old.Close(), f.o.AwaitSpace(path, rename)); err != nil {
			return err
		}
	}
	var file *os.File
	err := f.o.AwaitSpace(path, func() (err error) {
		file, err = os.OpenFile(path, flags, 0o600)
		return err
	})
	if err != nil {
		return err
	}
	f.mu.Lock()
	f.files = append(f.files, file)
	f.mu.Unlock()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	f.end, f.size = 0, info.Size()
	failpoint.Hit(failpoint.LogFileAfter)
	return f.syncDir()
}

// removeFiles removes files without entries, the oldest first, but keeps a few that aren't sealed.
func (f *Files) removeFiles() error {
	removed := false
	for {
		sealed := f.removed < f.sealed
		keep := f.filesToSpare()
		if sealed {
			keep = 0
		}
		old := f.takeUnused(keep)
		if old == nil {
			break
		}
		if err := errors.Join(old.Close(), os.Remove(old.Name())); err != nil {
			return err
		}
		if sealed {
			failpoint.Hit(failpoint.PurgeLogFile)
		}
		removed = true
	}
	if !removed {
		return nil
	}
	return f.syncDir()
}

// filesToSpare returns how many empty files are kept for reuse. A short log keeps fewer, because it may have been
// truncated to free space on a small disk.
func (f *Files) filesToSpare() int {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if len(f.locations) == 0 {
		return 1
	}
	filled := int(f.locations[len(f.locations)-1].file - f.locations[0].file)
	return min(max(1, filled), spareFiles)
}

// takeUnused takes the oldest file out of the log if more than keep files have no entries.
func (f *Files) takeUnused(keep int) *os.File {
	f.mu.Lock()
	defer f.mu.Unlock()
	unused := len(f.files) - 1
	if len(f.locations) > 0 {
		unused = int(f.locations[0].file - f.removed)
	}
	if unused <= keep {
		return nil
	}
	old := f.files[0]
	f.files = f.files[1:]
	f.removed++
	return old
}

// syncDir makes the names of the files durable.
func (f *Files) syncDir() error {
	if f.o.NoSync {
		return nil
	}
	dir, err := os.Open(f.dir)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// Close closes the files. What wasn't synced may be lost in a power cut.
func (f *Files) Close() error {
	f.changes.Lock()
	defer f.changes.Unlock()
	f.mu.Lock()
	defer f.mu.Unlock()
	var errs []error
	for _, file := range f.files {
		errs = append(errs, file.Close())
	}
	return errors.Join(errs...)
}

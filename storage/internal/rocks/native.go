package rocks

// #cgo CXXFLAGS: -std=c++23
// #cgo LDFLAGS: -Wl,--wrap=_ZN7rocksdb6crc32c6ExtendEjPKcm -Wl,--as-needed
// #cgo LDFLAGS: -Wl,--wrap=_ZN7rocksdb12BlockFetcher17ReadBlockContentsEv
// #cgo LDFLAGS: -Wl,--wrap=_ZN7rocksdb24NewErrorInternalIteratorINS_5SliceEEEPNS_20InternalIteratorBaseIT_EERKNS_6StatusEPNS_5ArenaE
// #cgo LDFLAGS: -Wl,--push-state -Wl,-Bstatic -lrocksdb -lsnappy -llz4 -lzstd -lz -lbz2 -lstdc++ -Wl,--pop-state
// #cgo noescape snip_get
// #cgo nocallback snip_get
// #cgo noescape snip_get_rest
// #cgo nocallback snip_get_rest
// #cgo noescape snip_write
// #cgo nocallback snip_write
// #cgo noescape snip_scan_open
// #cgo nocallback snip_scan_open
// #cgo noescape snip_scan_fill
// #cgo nocallback snip_scan_fill
// #cgo noescape snip_scan_drain
// #cgo nocallback snip_scan_drain
// #include "native.h"
import "C"

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"unsafe"

	"github.com/linxGnu/grocksdb"

	"github.com/snipdb/snipdb/storage/snippet"
)

// A function that creates a C object counts it, and returns a Go value with exactly one method or function that
// frees it.

// live counts the C objects that are not freed yet.
var live atomic.Int64

// LiveObjects returns how many C objects of this package are not freed yet.
// Tests use it to find leaks.
func LiveObjects() int64 { return live.Load() }

// LinkedVersion returns the version of the linked RocksDB library, such as "7.8.3".
func LinkedVersion() string { return C.GoString(C.snip_rocksdb_version()) }

// handle returns the C pointer of a grocksdb object. It is the first, unexported field;
// TestGrocksdbLayout checks that.
func handle[T any](p *T) unsafe.Pointer { return *(*unsafe.Pointer)(unsafe.Pointer(p)) }

// cError turns an error text of C into a Go error and frees it.
func cError(err *C.char) error {
	if err == nil {
		return nil
	}
	text := C.GoString(err)
	C.snip_free_error(err)
	return rocksError(text)
}

// rocksError classifies the text of a RocksDB status. The C API has no codes.
func rocksError(text string) error {
	if strings.HasPrefix(text, "Corruption") || strings.Contains(text, "checksum mismatch") {
		return fmt.Errorf("%w: %s", snippet.ErrCorrupt, text)
	}
	return errors.New(text)
}

// bytePointer returns the address of the bytes, or nil if there are none. C must not keep it.
func bytePointer(b []byte) *C.char {
	return (*C.char)(unsafe.Pointer(unsafe.SliceData(b)))
}

// family is a column family's handle and number.
type family struct {
	h  *grocksdb.ColumnFamilyHandle
	id uint32
}

// DB is an open RocksDB database. Its owner must not close it while a call is running.
type DB struct {
	// Config has the options with which the database was opened, also for those that have been changed since.
	Config *Config
	Shared *Shared
	// OnTombstones is told a key near which a scan has skipped ManyTombstones. It may be nil. Set it before any scan.
	OnTombstones func(cf int, key []byte)

	dir      string
	db       *grocksdb.DB
	families []family
	read     *grocksdb.ReadOptions
	write    *grocksdb.WriteOptions
	limits   limits
	// memtableBytes is the size at which each family's memtable is full. It changes with the memory budget.
	memtableBytes [FamilyCount]atomic.Int64
	// postponedBefore is Counters.postponedCompactions as of the opening.
	postponedBefore uint64
	// failedRead is the last one, or nil. damaged is true if Damage has last returned an error.
	failedRead atomic.Pointer[failedRead]
	damaged    atomic.Bool
	// readFailed is Shared.readFailed, or nil if the database is read-only.
	readFailed chan struct{}
}

// Open opens a database, and creates it unless readOnly is set.
func Open(dir string, readOnly bool, r *Config, s *Shared) (*DB, error) {
	opts, cfOpts, err := r.buildOptions(s, readOnly)
	if err != nil {
		return nil, err
	}
	defer freeOptions(append(cfOpts, opts)...)
	n := &DB{Config: r, Shared: s, dir: dir, limits: r.limits()}
	n.postponedBefore = s.Stats().Counters.postponedCompactions
	var handles []*grocksdb.ColumnFamilyHandle
	if readOnly {
		n.db, handles, err = grocksdb.OpenDbForReadOnlyColumnFamilies(opts, dir, familyNames[:], cfOpts, false)
	} else {
		s.SuspendRoom(false) // nothing would watch the compactions of this database
		n.readFailed = s.readFailed
		n.db, handles, err = grocksdb.OpenDbColumnFamilies(opts, dir, familyNames[:], cfOpts)
	}
	if err != nil {
		return nil, rocksError(err.Error())
	}
	n.read = grocksdb.NewDefaultReadOptions()
	n.write = grocksdb.NewDefaultWriteOptions()
	n.NoteMemtableSizes(r)
	for _, h := range handles {
		n.families = append(n.families, family{h: h, id: h.ID()})
	}
	live.Add(int64(3 + len(handles)))
	return n, nil
}

// Close frees everything. No call may be running, and no scan or snapshot open.
func (n *DB) Close() {
	for _, f := range n.families {
		f.h.Destroy()
	}
	n.read.Destroy()
	n.write.Destroy()
	n.db.Close()
	live.Add(-int64(3 + len(n.families)))
	n.families = nil
}

// rocks returns the pointers that the C functions take.
func (n *DB) rocks() *C.rocksdb_t { return (*C.rocksdb_t)(handle(n.db)) }

func (n *DB) cf(cf int) *C.rocksdb_column_family_handle_t {
	return (*C.rocksdb_column_family_handle_t)(handle(n.families[cf].h))
}

// FamilyID returns RocksDB's number of a column family, which a write batch needs.
func (n *DB) FamilyID(cf int) uint32 { return n.families[cf].id }

// Snapshot is a RocksDB snapshot with the read options that use it.
type Snapshot struct {
	s        *grocksdb.Snapshot
	read     *grocksdb.ReadOptions
	readPast *grocksdb.ReadOptions // doesn't fill the block cache
}

// NewSnapshot pins the present state until ReleaseSnapshot.
func (n *DB) NewSnapshot() *Snapshot {
	s := &Snapshot{
		s:        n.db.NewSnapshot(),
		read:     grocksdb.NewDefaultReadOptions(),
		readPast: grocksdb.NewDefaultReadOptions(),
	}
	s.read.SetSnapshot(s.s)
	s.readPast.SetSnapshot(s.s)
	s.readPast.SetFillCache(false)
	live.Add(3)
	return s
}

func (n *DB) ReleaseSnapshot(s *Snapshot) {
	s.read.Destroy()
	s.readPast.Destroy()
	n.db.ReleaseSnapshot(s.s)
	live.Add(-3)
}

// Get reads one value, into scratch if it fits. The result is Go-owned, and nil only if the key is
// absent. Without a snapshot it reads the newest state.
func (n *DB) Get(cf int, snap *Snapshot, key, scratch []byte) ([]byte, error) {
	if snap != nil {
		return n.getWith(snap.read, cf, key, scratch)
	}
	return n.getWith(n.read, cf, key, scratch)
}

// GetPast is Get without filling the block cache.
func (n *DB) GetPast(cf int, snap *Snapshot, key, scratch []byte) ([]byte, error) {
	return n.getWith(snap.readPast, cf, key, scratch)
}

func (n *DB) getWith(ro *grocksdb.ReadOptions, cf int, key, scratch []byte) ([]byte, error) {
	var (
		size C.size_t
		rest *C.rocksdb_pinnableslice_t
		cErr *C.char
	)
	if cap(scratch) == 0 {
		scratch = make([]byte, 256)
	}
	scratch = scratch[:cap(scratch)]
	found := C.snip_get(n.rocks(), (*C.rocksdb_readoptions_t)(handle(ro)), n.cf(cf),
		bytePointer(key), C.size_t(len(key)),
		bytePointer(scratch), C.size_t(len(scratch)), &size, &rest, &cErr)
	if cErr != nil {
		n.noteFailedGet(cf, string(key))
		return nil, cError(cErr)
	}
	switch found {
	case 0:
		return nil, nil
	case 1:
		return scratch[:int(size)], nil
	}
	value := make([]byte, int(size))
	C.snip_get_rest(rest, bytePointer(value))
	return value, nil
}

// WriteRep writes a batch in RocksDB's encoding with one cgo call and one copy.
func (n *DB) WriteRep(rep []byte) error {
	var cErr *C.char
	C.snip_write(n.rocks(), (*C.rocksdb_writeoptions_t)(handle(n.write)), bytePointer(rep), C.size_t(len(rep)), &cErr)
	return cError(cErr)
}

// Flags of a scan.
const (
	Reverse  = C.SNIP_REVERSE
	Past     = C.SNIP_NO_FILL // doesn't fill the block cache
	KeysOnly = C.SNIP_KEYS
)

// Scan reads rows of one column family in key order.
type Scan struct {
	n      *DB
	cf     int
	lo, hi []byte
	flags  int

	c    *C.snip_scan
	Buf  []byte // may be given to the next scan
	rest []byte // rows of Buf not handed out yet
	// last is the key of the last row in Buf, or empty if none was read. No row has an empty key.
	last []byte
	// Tombstones counts those that the scan has skipped. OnTombstones is that of the DB, unless it is set to nil.
	Tombstones   int
	OnTombstones func(cf int, key []byte)
	// Fill is how many rows the next cgo call reads. It grows, so that a short scan reads little
	// in advance, and a long one needs few calls.
	Fill int
	Err  error
	// The row that At has read but not returned.
	aheadKey, aheadValue []byte
	aheadOK              bool
}

// Rows per cgo call: the first one, and the maximum.
const (
	scanFirstFill = 16
	MaxFill       = 512
)

// ManyTombstones, among the rows of one call into RocksDB, make a range worth compacting. That is at least four for
// each row, and skipping them takes about a millisecond.
const ManyTombstones = 4096

// ScanBufBytes is the initial size of a scan's buffer, which grows for large rows.
const ScanBufBytes = 16 << 10

// NewScan opens a scan of [lo, hi), which the caller must close. An empty hi means no bound. buf is
// used if it is large enough. The scan keeps lo and hi.
func (n *DB) NewScan(cf int, snap *Snapshot, lo, hi []byte, flags int, buf []byte) *Scan {
	if cap(buf) < ScanBufBytes {
		buf = make([]byte, ScanBufBytes)
	}
	s := &Scan{n: n, cf: cf, lo: lo, hi: hi, flags: flags, Buf: buf[:cap(buf)], Fill: scanFirstFill}
	s.OnTombstones = n.OnTombstones
	var state *C.rocksdb_snapshot_t
	if snap != nil {
		state = (*C.rocksdb_snapshot_t)(handle(snap.s))
	}
	s.c = C.snip_scan_open(n.rocks(), n.cf(cf), state, bytePointer(lo), C.size_t(len(lo)),
		bytePointer(hi), C.size_t(len(hi)), C.int(flags))
	live.Add(1)
	return s
}

// Next returns the next row. ok is false at the end, and after an error (see Err). Key and value
// are valid until the next call.
func (s *Scan) Next() (key, value []byte, ok bool) {
	if len(s.rest) == 0 && !s.more() {
		return nil, nil, false
	}
	k := binary.LittleEndian.Uint32(s.rest)
	v := binary.LittleEndian.Uint32(s.rest[4:])
	end := 8 + int(k) + int(v)
	key, value = s.rest[8:8+k:8+k], s.rest[8+k:end:end]
	s.rest = s.rest[end:]
	return key, value, true
}

// At skips to the row with this key and returns its value. ok is false if there is none. The keys
// of successive calls must ascend.
func (s *Scan) At(key []byte) (value []byte, ok bool) {
	for {
		if !s.aheadOK {
			s.aheadKey, s.aheadValue, s.aheadOK = s.Next()
			if !s.aheadOK {
				return nil, false
			}
		}
		switch bytes.Compare(s.aheadKey, key) {
		case 0:
			s.aheadOK = false
			return s.aheadValue, true
		case 1:
			return nil, false
		}
		s.aheadOK = false
	}
}

// more fills the buffer.
func (s *Scan) more() bool {
	for s.Err == nil {
		var (
			used, need C.size_t
			tombstones C.uint64_t
			cErr       *C.char
		)
		rows := C.snip_scan_fill(s.c, bytePointer(s.Buf), C.size_t(len(s.Buf)), C.int(s.Fill),
			&used, &need, &tombstones, &cErr)
		s.Err = cError(cErr)
		s.Fill = min(2*s.Fill, MaxFill)
		if int(tombstones)-s.Tombstones >= ManyTombstones && s.OnTombstones != nil {
			s.OnTombstones(s.cf, s.reached())
		}
		s.Tombstones = int(tombstones)
		if rows > 0 {
			s.rest = s.Buf[:int(used)]
			s.remember()
		}
		if s.Err != nil {
			s.noteFailure()
		}
		if rows > 0 {
			return true
		}
		if need == 0 {
			return false
		}
		s.Buf = make([]byte, int(need)+ScanBufBytes)
	}
	return false
}

// reached returns the key up to which the scan has read.
func (s *Scan) reached() []byte {
	switch {
	case len(s.last) > 0:
		return s.last
	case s.flags&Reverse != 0:
		return s.hi
	}
	return s.lo
}

// noteFailure tells the database which keys the scan has failed to read.
func (s *Scan) noteFailure() {
	lo, hi := s.reached(), s.hi
	if s.flags&Reverse != 0 {
		lo, hi = s.lo, s.reached()
	}
	s.n.noteFailedScan(s.cf, bytes.Clone(lo), bytes.Clone(hi), s.flags)
}

// remember stores the last key of the rows in rest.
func (s *Scan) remember() {
	for b := s.rest; len(b) > 0; {
		k := binary.LittleEndian.Uint32(b)
		end := 8 + int(k) + int(binary.LittleEndian.Uint32(b[4:]))
		if end == len(b) {
			s.last = append(s.last[:0], b[8:8+k]...)
		}
		b = b[end:]
	}
}

// Drain reads up to limit rows without returning them, which checks their checksums.
func (s *Scan) Drain(limit int) (int, error) {
	var cErr *C.char
	rows := C.snip_scan_drain(s.c, C.int(limit), &cErr)
	return int(rows), cError(cErr)
}

// Failure returns Err with the name of the column family, or nil.
func (s *Scan) Failure() error {
	if s.Err != nil {
		return fmt.Errorf("storage: scan %s: %w", FamilyName(s.cf), s.Err)
	}
	return nil
}

func (s *Scan) Close() {
	C.snip_scan_close(s.c)
	s.c = nil
	live.Add(-1)
}

// parseOptions returns the defaults with some other values: "name=value;name=value".
func parseOptions(text string) (*grocksdb.Options, error) {
	o, err := grocksdb.GetOptionsFromString(nil, text)
	if err != nil {
		return nil, fmt.Errorf("storage: options %s: %w", text, err)
	}
	live.Add(1)
	return o, nil
}

func freeOptions(list ...*grocksdb.Options) {
	for _, o := range list {
		o.Destroy()
		live.Add(-1)
	}
}

func newTableOptions() *grocksdb.BlockBasedTableOptions {
	live.Add(1)
	return grocksdb.NewDefaultBlockBasedTableOptions()
}

func freeTableOptions(t *grocksdb.BlockBasedTableOptions) {
	t.Destroy()
	live.Add(-1)
}

// Checkpoint writes a checkpoint to dir, which must not exist. It flushes first, so the live
// database is durable up to the same position.
func (n *DB) Checkpoint(dir string) error {
	c, err := n.db.NewCheckpoint()
	if err != nil {
		return rocksError(err.Error())
	}
	live.Add(1)
	defer func() {
		c.Destroy()
		live.Add(-1)
	}()
	if err := c.CreateCheckpoint(dir, 0); err != nil {
		return rocksError(err.Error())
	}
	return nil
}

// Flush writes all memtables to files and waits.
func (n *DB) Flush() error {
	for cf := range n.families {
		if err := n.FlushFamily(cf); err != nil {
			return err
		}
	}
	return nil
}

// FlushFamily writes the memtables of a column family to files and waits.
func (n *DB) FlushFamily(cf int) error {
	fo := grocksdb.NewDefaultFlushOptions()
	live.Add(1)
	defer func() {
		fo.Destroy()
		live.Add(-1)
	}()
	fo.SetWait(true)
	if err := n.db.FlushCF(n.families[cf].h, fo); err != nil {
		return rocksError(err.Error())
	}
	return nil
}

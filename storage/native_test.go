package storage

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/internal/rocks"
)

// The server is a single file: it needs no library that a system may lack, and RocksDB's functions
// call each other directly.
func TestLibrariesAreLinkedStatically(t *testing.T) {
	program, err := elf.Open("/proc/self/exe")
	must(t, err)
	defer func() { must(t, program.Close()) }()
	libraries, err := program.ImportedLibraries()
	must(t, err)
	everywhere := []string{"libc.so.6", "libm.so.6", "libgcc_s.so.1"}
	for _, name := range libraries {
		if !slices.Contains(everywhere, name) && !strings.HasPrefix(name, "ld-linux") {
			t.Errorf("the program needs %s", name)
		}
	}
}

// TestFastChecksum compares the checksums in RocksDB's files with those of Go. They are in front of
// every record of a write-ahead log, rotated and with a constant added.
func TestFastChecksum(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	for n := range 100 {
		commit(t, db, func(b *Batch) { b.PutSystem("k", bytes.Repeat([]byte{byte(n)}, n)) })
	}
	logs, err := filepath.Glob(filepath.Join(db.dir, "*.log"))
	must(t, err)
	checked := 0
	for _, name := range logs {
		log, err := os.ReadFile(name)
		must(t, err)
		for len(log) > 7 {
			end := 7 + int(binary.LittleEndian.Uint16(log[4:]))
			sum := crc32.Checksum(log[6:end], crc32.MakeTable(crc32.Castagnoli))
			if want := bits.RotateLeft32(sum, -15) + 0xa282ead8; binary.LittleEndian.Uint32(log) != want {
				t.Fatalf("a record of %d bytes has the checksum %x, want %x", end, log[:4], want)
			}
			log = log[end:]
			checked++
		}
	}
	if checked < 100 {
		t.Errorf("the log has %d records, want one for each commit", checked)
	}
}

// A scan reads rows in chunks. TestScanReadsAllRowsInOrder has rows that are larger than a chunk.
func TestScanReadsAllRowsInOrder(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	const n = 1000
	commit(t, db, func(b *Batch) {
		for i := range n {
			value := fmt.Sprint(i)
			if i%100 == 7 {
				value = strings.Repeat("x", 3*rocks.ScanBufBytes+i)
			}
			b.PutSystem(fmt.Sprintf("k%04d", i), []byte(value))
		}
	})
	for _, c := range []struct{ from, to int }{{0, n}, {0, 0}, {5, 6}, {0, 17}, {900, n}, {7, 8}} {
		for _, flags := range []int{0, scanReverse, scanPast} {
			lo, hi := appendSystemKey(nil, fmt.Sprintf("k%04d", c.from)), appendSystemKey(nil, fmt.Sprintf("k%04d", c.to))
			sc := db.rocks.NewScan(cfMeta, nil, lo, hi, flags, nil)
			for i := c.from; i < c.to; i++ {
				want := i
				if flags&scanReverse != 0 {
					want = c.to - 1 - (i - c.from)
				}
				key, value, ok := sc.Next()
				if !ok || string(key[1:]) != fmt.Sprintf("k%04d", want) {
					t.Fatalf("[%d, %d) flags %d: row %q, want %d (%v)", c.from, c.to, flags, key, want, sc.Err)
				}
				if want%100 == 7 && len(value) != 3*rocks.ScanBufBytes+want {
					t.Fatalf("the large value of row %d has %d bytes", want, len(value))
				}
			}
			if key, _, ok := sc.Next(); ok || sc.Err != nil {
				t.Fatalf("[%d, %d) flags %d: one more row %q, or %v", c.from, c.to, flags, key, sc.Err)
			}
			sc.Close()
		}
	}
}

// Reads succeed although the block cache is full of blocks in use, and the cache keeps its limit afterwards.
func TestReadsWithAFullBlockCache(t *testing.T) {
	o := small()
	o.Overrides = map[string]string{
		"block_cache_bytes":      "4MiB",
		"block_size":             "4KiB",
		"compression":            "none",
		"bottommost_compression": "none",
	}
	dir := t.TempDir()
	s := newShared(t, o)
	db, err := Open(dir, o, s)
	must(t, err)
	const n = 20_000
	commit(t, db, func(b *Batch) {
		for i := range n {
			b.PutSystem(fmt.Sprintf("k%06d", i), []byte(strings.Repeat("v", 1000)))
		}
	})
	must(t, db.Flush())
	// Each iterator pins a block. Enough of them fill the cache.
	var pins []*rocks.Scan
	for i := 0; i < n; i += 8 {
		pins = append(pins,
			db.rocks.NewScan(cfMeta, nil, appendSystemKey(nil, fmt.Sprintf("k%06d", i)), nil, scanKeysOnly, nil))
	}
	if stats := s.Stats(); stats.BlockCachePinnedBytes < stats.BlockCacheCapacityBytes {
		t.Errorf("the cache isn't full: %+v", stats)
	}
	for i := range n {
		v, err := db.rocks.Get(cfMeta, nil, appendSystemKey(nil, fmt.Sprintf("k%06d", i)), nil)
		if err != nil || len(v) != 1000 {
			t.Fatalf("read %d: %d bytes, %v", i, len(v), err)
		}
	}
	for _, flags := range []int{0, scanReverse} {
		sc := db.rocks.NewScan(cfMeta, nil, []byte{metaSystem}, []byte{metaSystem + 1}, flags, nil)
		rows := 0
		for _, _, ok := sc.Next(); ok; _, _, ok = sc.Next() {
			rows++
		}
		if rows != n || sc.Err != nil {
			t.Errorf("the scan (flags %d) gave %d rows, %v", flags, rows, sc.Err)
		}
		sc.Close()
	}
	for _, p := range pins {
		p.Close()
	}
	if stats := s.Stats(); stats.BlockCacheBytes > stats.BlockCacheCapacityBytes {
		t.Errorf("the cache stays above its limit: %+v", stats)
	}
	must(t, db.Close())
}

// TestErrorsLeaveNoNativeObjects also checks what a closed database returns.
func TestErrorsLeaveNoNativeObjects(t *testing.T) {
	base := LiveObjects()
	o := small()
	s, err := NewShared(o)
	must(t, err)
	dir := t.TempDir()
	for range 3 {
		db, err := Open(filepath.Join(dir, "db"), o, s)
		must(t, err)
		if _, err := Open(filepath.Join(dir, "db"), o, s); err == nil {
			t.Fatal("a database was opened twice")
		}
		putSystem(t, db, "k", "v")
		v, err := db.View()
		must(t, err)
		if _, err := v.System("k"); err != nil {
			t.Fatal(err)
		}
		b := db.NewBatch()
		b.PutSystem("x", nil)
		b.Destroy()
		b.Destroy()
		v.Close()
		v.Close()
		if err := db.Checkpoint(filepath.Join(dir, "missing", "dir")); err == nil {
			t.Fatal("a checkpoint into a missing directory")
		}
		must(t, db.Close())
		must(t, db.Close())
		for _, bad := range []func() error{
			func() error { _, err := db.View(); return err },
			func() error { return db.Flush() },
			func() error { _, err := db.Stats(); return err },
			func() error { return db.Checkpoint(filepath.Join(dir, "cp")) },
			func() error { b := db.NewBatch(); defer b.Destroy(); _, err := b.System("k"); return err },
			func() error { _, err := v.System("k"); return err },
		} {
			if err := bad(); !errors.Is(err, ErrClosed) {
				t.Errorf("after Close: %v, want ErrClosed", err)
			}
		}
	}
	for _, bad := range []string{"missing", "."} {
		if _, _, err := VerifyCheckpoint(filepath.Join(dir, bad), o); err == nil {
			t.Errorf("%s was verified", bad)
		}
	}
	s.Close()
	if _, err := Open(filepath.Join(dir, "other"), o, s); !errors.Is(err, ErrClosed) {
		t.Errorf("opened without shared parts: %v", err)
	}
	if n := LiveObjects(); n != base {
		t.Errorf("%d C objects are left", n-base)
	}
}

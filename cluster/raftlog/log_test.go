package raftlog

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"
)

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func failNow(tb testing.TB) func(error) {
	return func(err error) { tb.Errorf("fatal: %v", err) }
}

// openFiles opens a log that isn't synced.
func openFiles(tb testing.TB, dir string) *Files {
	tb.Helper()
	f, err := OpenFiles(dir, FilesOptions{NoSync: true})
	must(tb, err)
	return f
}

func testEntry(index uint64, size int) *raft.Log {
	return &raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: make([]byte, size)}
}

func TestBytesOfARecord(t *testing.T) {
	l := &raft.Log{
		Index: 7, Term: 3, Type: raft.LogConfiguration, Data: []byte("data"), Extensions: []byte("x"),
		AppendedAt: time.Unix(0, 0x0102030405060708),
	}
	// version, type, term, time, length, data, length, extensions, checksum
	golden := "01" + "05" + "0000000000000003" + "0102030405060708" + "00000004" + hex.EncodeToString([]byte("data")) + "00000001" + "78"
	got, err := appendRecord(nil, l)
	must(t, err)
	if hex.EncodeToString(got[:len(got)-4]) != golden {
		t.Errorf("record is %x\nwant      %s", got, golden)
	}
	if sum := hex.EncodeToString(got[len(got)-4:]); sum != goldenRecordSum {
		t.Errorf("checksum is %s; want %s", sum, goldenRecordSum)
	}
}

// goldenRecordSum is the CRC-32C of index 7 and the record above, computed with another
// implementation.
const goldenRecordSum = "0c761614"

func TestDamagedRecordIsFound(t *testing.T) {
	record, err := appendRecord(nil, &raft.Log{Index: 7, Term: 3, Data: []byte("data"), Extensions: []byte("x")})
	must(t, err)
	var l raft.Log
	if err := DecodeRecord(8, record, &l); !errors.Is(err, errCorruptRecord) {
		t.Errorf("record of entry 7 read as entry 8: %v", err)
	}
	for i := range record {
		damaged := slices.Clone(record)
		damaged[i] ^= 0x10
		if err := DecodeRecord(7, damaged, &l); !errors.Is(err, errCorruptRecord) {
			t.Errorf("byte %d damaged: error %v", i, err)
		}
		if err := DecodeRecord(7, record[:i], &l); !errors.Is(err, errCorruptRecord) {
			t.Errorf("cut to %d bytes: error %v", i, err)
		}
	}
}

func FuzzDecodeRecord(f *testing.F) {
	record, _ := appendRecord(nil, &raft.Log{Index: 7, Term: 3, Data: []byte("data"), Extensions: []byte("x")})
	f.Add(record, true)
	f.Add([]byte{}, false)
	f.Fuzz(func(t *testing.T, b []byte, sum bool) {
		if sum && len(b) >= 4 { // reach the checks after the checksum
			b = slices.Clone(b)
			body := b[:len(b)-4]
			b = append(slices.Clone(body), byte(checksum(7, body)>>24), byte(checksum(7, body)>>16),
				byte(checksum(7, body)>>8), byte(checksum(7, body)))
		}
		var l raft.Log
		if DecodeRecord(7, b, &l) != nil {
			return
		}
		again, err := appendRecord(nil, &l)
		if err != nil || !bytes.Equal(again, b) {
			t.Fatalf("%x decodes to %+v, which encodes to %x (%v)", b, l, again, err)
		}
	})
}

// TestSizes compares the sums with a map.
func TestSizes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s sizes
		model := map[uint64]uint64{}
		next := rapid.Uint64Range(1, 50).Draw(t, "first")
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			switch rapid.IntRange(0, 3).Draw(t, "op") {
			case 0:
				if gap := rapid.Uint64Range(0, 20).Draw(t, "gap"); gap > 0 {
					next += gap
					clear(model)
				}
				fallthrough
			case 1:
				for range rapid.IntRange(1, 10).Draw(t, "n") {
					size := rapid.Uint64Range(0, 100).Draw(t, "size")
					s.add(next, size)
					model[next] = size
					next++
				}
			default:
				from, to := uint64(0), rapid.Uint64Range(0, next+5).Draw(t, "at")
				if rapid.Bool().Draw(t, "tail") {
					from, to = to, next+5
					next = min(next, max(from, 1))
				}
				s.remove(from, to)
				maps.DeleteFunc(model, func(index, _ uint64) bool { return index >= from && index <= to })
			}
			checkSizes(t, &s, model, next)
		}
	})
}

func checkSizes(t *rapid.T, s *sizes, model map[uint64]uint64, next uint64) {
	var last uint64
	for index := range model {
		last = max(last, index)
	}
	if s.last() != last {
		t.Fatalf("last is %d; want %d", s.last(), last)
	}
	for index := uint64(0); index <= next+1; index++ {
		var want uint64
		for i, size := range model {
			if i > index {
				want += size
			}
		}
		if got := s.since(index); got != want {
			t.Fatalf("since(%d) is %d; want %d of %v", index, got, want, model)
		}
	}
	for _, budget := range []uint64{0, 1, 50, 200, 1 << 40} {
		var want, sum uint64
		for index := last; index > 0; index-- {
			size, ok := model[index]
			if !ok || sum+size > budget {
				break
			}
			sum += size
			want++
		}
		if got := s.trailing(budget); got != want {
			t.Fatalf("trailing(%d) is %d; want %d of %v", budget, got, want, model)
		}
	}
}

func TestBytesAreCountedAfterDeletionsAndARestart(t *testing.T) {
	dir := t.TempDir()
	open := func() *Log {
		s, err := Open(openFiles(t, dir), Options{Fatal: failNow(t)})
		must(t, err)
		return s
	}
	s := open()
	for i := uint64(1); i <= 100; i++ {
		must(t, s.StoreLog(testEntry(i, 1000-entryOverhead)))
	}
	want := func(bytes, since, trailing uint64) {
		t.Helper()
		if s.Bytes() != bytes || s.BytesSince(90) != since || s.EntriesIn(10_500) != trailing {
			t.Fatalf("bytes %d, since 90 %d, trailing %d; want %d, %d, %d",
				s.Bytes(), s.BytesSince(90), s.EntriesIn(10_500), bytes, since, trailing)
		}
	}
	want(100_000, 10_000, 10)
	must(t, s.DeleteRange(1, 60))
	want(40_000, 10_000, 10)
	must(t, s.DeleteRange(96, 100))
	want(35_000, 5_000, 10)
	must(t, s.StoreLog(testEntry(96, 3000-entryOverhead)))
	want(38_000, 8_000, 8)
	must(t, s.Close())
	s = open()
	defer s.Close()
	want(38_000, 8_000, 8)
}

// largeEntries reports each entry's size as a quarter of deleteBytes, and records the last index of each deletion.
type largeEntries struct {
	Store
	deleted []uint64
}

func (*largeEntries) EntryBytes(uint64) uint64 { return deleteBytes/4 - entryOverhead }

func (s *largeEntries) DeleteRange(from, to uint64) error {
	s.deleted = append(s.deleted, to)
	return s.Store.DeleteRange(from, to)
}

func TestALongLogIsTruncatedInSteps(t *testing.T) {
	for what, c := range map[string]struct {
		from, to, left uint64
		steps          []uint64
	}{
		"its beginning":     {1, 10, 2, []uint64{4, 8, 10}},
		"the sealed part":   {0, 8, 4, []uint64{4, 8}},
		"a conflicting end": {2, 12, 1, []uint64{12}},
		"all of it":         {1, 12, 0, []uint64{12}},
	} {
		store := &largeEntries{Store: openFiles(t, t.TempDir())}
		for index := range uint64(12) {
			must(t, store.StoreLog(testEntry(index+1, 0)))
		}
		l, err := Open(store, Options{Fatal: failNow(t)})
		must(t, err)
		must(t, l.DeleteRange(c.from, c.to))
		if left := l.Bytes() / (deleteBytes / 4); left != c.left || !slices.Equal(store.deleted, c.steps) {
			t.Errorf("%s: deletions up to %v have left %d entries", what, store.deleted, left)
		}
		must(t, l.Close())
	}
}

// The leader continues after a snapshot above the end of the log.
func TestEntriesBeforeAGapAreDropped(t *testing.T) {
	store := openFiles(t, t.TempDir())
	s, err := Open(store, Options{Fatal: failNow(t)})
	must(t, err)
	must(t, s.StoreLogs([]*raft.Log{testEntry(1, 1), testEntry(2, 1)}))
	must(t, s.StoreLog(testEntry(10, 1)))
	if err := store.GetLog(2, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) || s.Bytes() != entryOverhead+1 {
		t.Errorf("entry 2: %v; the log has %d bytes", err, s.Bytes())
	}
}

// brokenStore is a log whose calls fail or hang when the test wants.
type brokenStore struct {
	Store
	mu   sync.Mutex
	err  error
	hang chan struct{} // if not nil, calls wait until it is closed
}

func (b *brokenStore) fault() error {
	b.mu.Lock()
	err, hang := b.err, b.hang
	b.mu.Unlock()
	if hang != nil {
		<-hang
	}
	return err
}

func (b *brokenStore) StoreLogs(l []*raft.Log) error {
	if err := b.fault(); err != nil {
		return err
	}
	return b.Store.StoreLogs(l)
}

func (b *brokenStore) DeleteRange(from, to uint64) error {
	if err := b.fault(); err != nil {
		return err
	}
	return b.Store.DeleteRange(from, to)
}

func (b *brokenStore) GetLog(index uint64, l *raft.Log) error {
	if err := b.fault(); err != nil {
		return err
	}
	return b.Store.GetLog(index, l)
}

func openBroken(t *testing.T, limit time.Duration) (*Log, *brokenStore, chan error) {
	t.Helper()
	b := &brokenStore{Store: openFiles(t, t.TempDir())}
	fatal := make(chan error, 10)
	s, err := Open(b, Options{WriteLimit: limit, Fatal: func(err error) { fatal <- err }})
	must(t, err)
	must(t, s.StoreLog(testEntry(1, 1)))
	return s, b, fatal
}

func TestAFailedCallEndsTheProcess(t *testing.T) {
	broken := errors.New("input/output error")
	for name, op := range map[string]func(*Log) error{
		"write":  func(s *Log) error { return s.StoreLog(testEntry(2, 1)) },
		"delete": func(s *Log) error { return s.DeleteRange(1, 1) },
		"read":   func(s *Log) error { return s.GetLog(1, new(raft.Log)) },
	} {
		t.Run(name, func(t *testing.T) {
			s, b, fatal := openBroken(t, time.Minute)
			b.err = broken
			if err := op(s); !errors.Is(err, broken) {
				t.Fatalf("error is %v", err)
			}
			select {
			case err := <-fatal:
				if !errors.Is(err, broken) {
					t.Errorf("fatal error is %v", err)
				}
			default:
				t.Fatal("Fatal was not called")
			}
			b.err = nil
			if err := s.StoreLog(testEntry(2, 1)); !errors.Is(err, errStopped) {
				t.Errorf("a write after the failure: %v; want %v", err, errStopped)
			}
			if len(fatal) != 0 {
				t.Error("Fatal was called twice")
			}
		})
	}
}

// heldSync is a log whose syncs wait until a channel is closed.
type heldSync struct {
	Store
	release chan struct{}
}

func (h heldSync) Sync() error {
	<-h.release
	return h.Store.Sync()
}

func TestEntriesAreSyncedInTheBackground(t *testing.T) {
	held := heldSync{openFiles(t, t.TempDir()), make(chan struct{})}
	s, err := Open(held, Options{Fatal: failNow(t)})
	must(t, err)
	must(t, s.StoreLogsAsync([]*raft.Log{testEntry(2, 1), testEntry(3, 1)}))
	if one, three := s.Durable(1), s.Durable(3); one != 1 || three != 1 {
		t.Errorf("of the entries up to 1 and 3, %d and %d are durable", one, three)
	}
	s.AwaitSync(1)
	synced := make(chan struct{})
	go func() {
		s.AwaitSync(3)
		close(synced)
	}()
	select {
	case <-synced:
		t.Error("AwaitSync returned before the entry was durable")
	case <-time.After(10 * time.Millisecond):
	}
	close(held.release)
	<-synced
	if got := s.Durable(3); got != 3 {
		t.Errorf("%d is durable after the sync", got)
	}
}

func TestMissingEntryIsNotFatal(t *testing.T) {
	s, _, fatal := openBroken(t, time.Minute)
	if err := s.GetLog(99, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) || len(fatal) != 0 {
		t.Fatalf("error %v, %d fatal calls", err, len(fatal))
	}
}

func TestWriteBelowTheEndViolatesL1(t *testing.T) {
	s, _, fatal := openBroken(t, time.Minute)
	if err := s.StoreLog(testEntry(1, 1)); err == nil || !strings.Contains(err.Error(), "L1 violated") ||
		len(fatal) != 1 {
		t.Fatalf("error %v, %d fatal calls", err, len(fatal))
	}
}

func TestHungWriteCallsFatalWhileItHangs(t *testing.T) {
	s, b, fatal := openBroken(t, 20*time.Millisecond)
	hang := make(chan struct{})
	b.mu.Lock()
	b.hang = hang
	b.mu.Unlock()
	result := make(chan error, 1)
	go func() { result <- s.StoreLog(testEntry(2, 1)) }()
	select {
	case err := <-fatal:
		if !strings.Contains(err.Error(), "did not answer in 20ms") {
			t.Errorf("fatal error is %v", err)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("Fatal was not called while the write hung")
	}
	select {
	case err := <-result:
		t.Fatalf("the write returned (%v) while the disk hung", err)
	default:
	}
	// Raft must not learn that the write succeeded after all.
	close(hang)
	if err := <-result; !errors.Is(err, errStopped) {
		t.Errorf("the late write returned %v; want %v", err, errStopped)
	}
}

func TestNoFatalAfterClose(t *testing.T) {
	s, b, fatal := openBroken(t, time.Minute)
	must(t, s.Close())
	b.err = errors.New("database not open")
	if err := s.GetLog(1, new(raft.Log)); err == nil || len(fatal) != 0 {
		t.Fatalf("error %v, %d fatal calls", err, len(fatal))
	}
}

// A process is stopped during a write, for longer than the limit, and continued.
func TestAStoppedProcessDoesNotEndItself(t *testing.T) {
	if os.Getenv("SNIPDB_TEST_STOPPED") == "1" {
		b := &brokenStore{Store: openFiles(t, t.TempDir()), hang: make(chan struct{})}
		s, err := Open(b, Options{WriteLimit: time.Second})
		must(t, err)
		go func() {
			fmt.Println("writing")
			for range 3 { // the process is stopped during one of these
				time.Sleep(100 * time.Millisecond)
			}
			close(b.hang)
		}()
		must(t, s.StoreLog(testEntry(1, 1)))
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run", "^TestAStoppedProcessDoesNotEndItself$")
	cmd.Env = append(os.Environ(), "SNIPDB_TEST_STOPPED=1")
	var errOut bytes.Buffer
	cmd.Stderr = &errOut
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	defer cmd.Process.Kill() //nolint:errcheck // it has usually ended
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	must(t, cmd.Process.Signal(syscall.SIGSTOP))
	time.Sleep(1500 * time.Millisecond)
	must(t, cmd.Process.Signal(syscall.SIGCONT))
	rest, _ := io.ReadAll(out)
	if err := cmd.Wait(); err != nil {
		t.Fatalf("the process ended with %v and wrote:\n%s%s", err, rest, errOut.String())
	}
}

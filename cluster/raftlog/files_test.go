package raftlog

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"pgregory.net/rapid"
)

// filesMachine compares a log with a list of entries, which begins with index first.
type filesMachine struct {
	sealed *sealedLog // nil: the log is not sealed
	dir    string
	f      *Files
	first  uint64
	want   []*raft.Log
}

// TestFilesModel compares the log with a list after writes, deletions, restarts and power cuts.
func TestFilesModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		dir, err := os.MkdirTemp(t.TempDir(), "log")
		must(t, err)
		m := &filesMachine{dir: dir, first: 1}
		m.reopen(rt)
		defer func() { m.check(rt, m.f.Close()) }()
		rt.Repeat(map[string]func(*rapid.T){
			"store":                 func(rt *rapid.T) { m.store(rt, m.next()) },
			"store more":            func(rt *rapid.T) { m.store(rt, m.next()) },
			"store behind a gap":    m.storeBehindAGap,
			"delete the beginning":  func(rt *rapid.T) { m.delete(rt, 0, m.draw(rt)) },
			"delete the end":        func(rt *rapid.T) { m.delete(rt, m.draw(rt), m.next()+5) },
			"delete all":            func(rt *rapid.T) { m.delete(rt, m.first, m.next()-1) },
			"seal":                  m.seal,
			"erase what is sealed":  m.erase,
			"reopen":                m.reopen,
			"lose power in a write": m.tear,
			"":                      m.compare,
		})
	})
}

func (m *filesMachine) check(rt *rapid.T, err error) {
	if err != nil {
		rt.Fatal(err)
	}
}

func (m *filesMachine) next() uint64 { return m.first + uint64(len(m.want)) }

func (m *filesMachine) draw(rt *rapid.T) uint64 {
	return rapid.Uint64Range(max(m.first, 2)-2, m.next()+2).Draw(rt, "index")
}

func (m *filesMachine) reopen(rt *rapid.T) {
	if m.f != nil {
		m.check(rt, m.f.Close())
	}
	f, err := OpenFiles(m.dir, FilesOptions{NoSync: true})
	m.check(rt, err)
	f.fileBytes = 500
	m.f, m.sealed = f, nil
}

func (m *filesMachine) entries(rt *rapid.T, first uint64) []*raft.Log {
	types := rapid.SampledFrom([]raft.LogType{raft.LogCommand, raft.LogNoop, raft.LogConfiguration})
	entries := make([]*raft.Log, rapid.IntRange(1, 5).Draw(rt, "entries"))
	for i := range entries {
		entries[i] = &raft.Log{
			Index: first + uint64(i),
			Term:  rapid.Uint64().Draw(rt, "term"),
			Type:  types.Draw(rt, "type"),
			Data:  rapid.SliceOfN(rapid.Byte(), 0, 200).Draw(rt, "data"),
		}
		if rapid.Bool().Draw(rt, "more") {
			entries[i].Extensions = []byte("x")
			entries[i].AppendedAt = time.Unix(1, int64(i))
		}
	}
	return entries
}

func (m *filesMachine) store(rt *rapid.T, first uint64) {
	entries := m.entries(rt, first)
	m.check(rt, m.f.StoreLogs(entries))
	if first != m.next() {
		m.want = nil
	}
	if len(m.want) == 0 {
		m.first = first
	}
	m.want = append(m.want, entries...)
}

func (m *filesMachine) storeBehindAGap(rt *rapid.T) {
	m.store(rt, m.next()+rapid.Uint64Range(1, 9).Draw(rt, "gap"))
}

func (m *filesMachine) delete(rt *rapid.T, from, to uint64) {
	m.check(rt, m.f.DeleteRange(from, to))
	gone := func(l *raft.Log) bool { return from <= l.Index && l.Index <= to }
	m.want = slices.DeleteFunc(slices.Clone(m.want), gone)
	if len(m.want) > 0 {
		m.first = m.want[0].Index
	}
}

// tear writes entries and damages their frame, as a power cut before the sync may.
func (m *filesMachine) tear(rt *rapid.T) {
	m.check(rt, m.f.StoreLogs(m.entries(rt, m.next())))
	file, end := m.f.files[len(m.f.files)-1], m.f.end
	frame := int64(len(m.f.frame))
	n := rapid.Int64Range(1, frame).Draw(rt, "lost bytes")
	at := end - frame + rapid.Int64Range(0, frame-n).Draw(rt, "lost from")
	lost := make([]byte, n)
	_, err := file.ReadAt(lost, at)
	m.check(rt, err)
	for i := range lost {
		lost[i] ^= 0x55
	}
	_, err = file.WriteAt(lost, at)
	m.check(rt, err)
	m.reopen(rt)
}

func (m *filesMachine) compare(rt *rapid.T) {
	first, err := m.f.FirstIndex()
	m.check(rt, err)
	last, err := m.f.LastIndex()
	m.check(rt, err)
	if len(m.want) == 0 && (first != 0 || last != 0) || len(m.want) > 0 && (first != m.first || last != m.next()-1) {
		rt.Fatalf("the log has the entries %d to %d, want %d of them from %d on", first, last, len(m.want), m.first)
	}
	for _, want := range m.want {
		got := new(raft.Log)
		m.check(rt, m.f.GetLog(want.Index, got))
		if !reflect.DeepEqual(got, want) {
			rt.Fatalf("entry %d is %+v, want %+v", want.Index, got, want)
		}
	}
	for _, index := range []uint64{0, m.first - 1, m.next(), 1 << 63} {
		if err := m.f.GetLog(index, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
			rt.Fatalf("entry %d: %v, want %v", index, err, raft.ErrLogNotFound)
		}
	}
}

// writeFiles writes 30 entries into three files, and returns their paths.
func writeFiles(t *testing.T, dir string) []string {
	t.Helper()
	f, err := OpenFiles(dir, FilesOptions{})
	must(t, err)
	f.fileBytes = 10_000
	for i := range uint64(30) {
		must(t, f.StoreLog(testEntry(i+1, 1000)))
	}
	must(t, f.Close())
	paths, err := filepath.Glob(filepath.Join(dir, "*"))
	must(t, err)
	if len(paths) != 3 {
		t.Fatalf("there are %d files", len(paths))
	}
	return paths
}

// An acknowledged entry that is lost prevents opening, wherever it was. Only the last write may be incomplete.
func TestADamagedLogIsRefused(t *testing.T) {
	overwrite := func(path string, at int64, text string) {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		must(t, err)
		_, err = f.WriteAt([]byte(text), at)
		must(t, errors.Join(err, f.Close()))
	}
	for name, damage := range map[string]func(paths []string){
		"in the first file":       func(p []string) { overwrite(p[0], 5000, "x") },
		"the end of a file":       func(p []string) { must(t, os.Truncate(p[1], 9000)) },
		"in the last file":        func(p []string) { overwrite(p[2], 5000, "x") },
		"a length":                func(p []string) { overwrite(p[2], 0, "xxxx") },
		"a file is missing":       func(p []string) { must(t, os.Remove(p[1])) },
		"the beginning of a file": func(p []string) { overwrite(p[1], 0, strings.Repeat("\x00", 1500)) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			damage(writeFiles(t, dir))
			if _, err := OpenFiles(dir, FilesOptions{}); !errors.Is(err, ErrDamaged) {
				t.Errorf("the error is %v, want %v", err, ErrDamaged)
			}
		})
	}
	t.Run("another release", func(t *testing.T) {
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, "v2-0000000000000001.log"), nil, 0o600))
		_, err := OpenFiles(dir, FilesOptions{})
		if err == nil || !strings.Contains(err.Error(), "not of this release") {
			t.Errorf("the error is %v", err)
		}
	})
}

// Files are used again, so the directory stays small, and readers never see what was written over an entry.
func TestFilesAreUsedAgain(t *testing.T) {
	const size, kept = 1000, 100
	dir := t.TempDir()
	f := openFiles(t, dir)
	defer f.Close()
	f.fileBytes = 10_000
	stop := make(chan struct{})
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				first, _ := f.FirstIndex()
				if err := f.GetLog(first, new(raft.Log)); err != nil && !errors.Is(err, raft.ErrLogNotFound) {
					t.Error(err)
					return
				}
			}
		})
	}
	for i := uint64(1); i <= 5000; i++ {
		must(t, f.StoreLog(testEntry(i, size)))
		if i > kept && i%10 == 0 {
			must(t, f.DeleteRange(1, i-kept))
		}
	}
	close(stop)
	readers.Wait()
	names, err := os.ReadDir(dir)
	must(t, err)
	if most := kept*size/10_000 + spareFiles + 3; len(names) > most {
		t.Errorf("there are %d files, want at most %d", len(names), most)
	}
}

// Whoever waits for space gets all writes, and the log doesn't change if one fails.
func TestFilesAwaitSpace(t *testing.T) {
	full := errors.New("no space left")
	waits := 0
	dir := t.TempDir()
	f, err := OpenFiles(dir, FilesOptions{AwaitSpace: func(path string, write func() error) error {
		if filepath.Dir(path) != dir {
			t.Errorf("a write to %s", path)
		}
		waits++
		if waits == 3 {
			return full
		}
		return write()
	}})
	must(t, err)
	defer f.Close()
	must(t, f.StoreLog(testEntry(1, 10)))
	if err := f.StoreLog(testEntry(2, 10)); !errors.Is(err, full) {
		t.Errorf("the error is %v", err)
	}
	if last, _ := f.LastIndex(); last != 1 {
		t.Errorf("the last entry is %d", last)
	}
}

// If the last sync failed, the kernel regards the last frame as written. Only another write makes the next
// sync write it.
func TestTheLastWriteIsRepeatedAtTheStart(t *testing.T) {
	dir := t.TempDir()
	paths := writeFiles(t, dir)
	var written []string
	f, err := OpenFiles(dir, FilesOptions{AwaitSpace: func(path string, write func() error) error {
		written = append(written, path)
		return write()
	}})
	must(t, err)
	defer f.Close()
	if !slices.Equal(written, paths[2:]) {
		t.Errorf("written were %v, want %v", written, paths[2:])
	}
}

func TestBytesOfAFile(t *testing.T) {
	dir := t.TempDir()
	f, err := OpenFiles(dir, FilesOptions{})
	must(t, err)
	f.number = 0x0102 // it is random
	must(t, f.StoreLogs([]*raft.Log{{Index: 7, Term: 1}, {Index: 8, Term: 1}}))
	must(t, f.DeleteRange(7, 7))
	must(t, f.Close())
	names, err := filepath.Glob(filepath.Join(dir, "v1-????????????????.log"))
	if err != nil || len(names) != 1 {
		t.Fatal(names, err)
	}
	got, err := os.ReadFile(names[0])
	must(t, err)
	record := func(index uint64) string {
		b, err := appendRecord(nil, &raft.Log{Index: index, Term: 1})
		must(t, err)
		return fmt.Sprintf("%08x%x", len(b), b)
	}
	// length, checksum, number, body
	want := "0000004d" + "a8bff123" + "0000000000000102" + "45" + "0000000000000007" + record(7) + record(8) +
		"00000011" + "62916061" + "0000000000000103" + "44" + "0000000000000007" + "0000000000000007"
	if got := hex.EncodeToString(got[:f.end]); got != want {
		t.Errorf("the file is\n%s, want\n%s", got, want)
	}
	if rest := got[f.end:]; len(rest) == 0 || len(bytes.Trim(rest, "\x00")) > 0 {
		t.Errorf("%d bytes follow, want zeros", len(rest))
	}
}

func FuzzOpenFiles(f *testing.F) {
	dir := f.TempDir()
	log := openFiles(f, dir)
	must(f, log.StoreLogs([]*raft.Log{testEntry(5, 3), testEntry(6, 3)}))
	must(f, log.DeleteRange(5, 5))
	data := make([]byte, log.end)
	_, err := log.files[0].ReadAt(data, 0)
	must(f, err)
	must(f, log.Close())
	// A frame's checksum is right for the second argument, which is a body.
	f.Add(data, data[frameHeaderBytes:])
	f.Add([]byte{}, []byte("D12345678abcdefgh"))
	f.Fuzz(func(t *testing.T, data, body []byte) {
		dir := t.TempDir()
		now := func(_ string, write func() error) error { return write() }
		frames := &Files{o: FilesOptions{NoSync: true, AwaitSpace: now}, dir: dir, fileBytes: 1 << 20, number: 1}
		must(t, frames.beginFile())
		frame := append(make([]byte, frameHeaderBytes), body...)
		_ = frames.write(frame) // it is written, also if its body is refused
		_, err := frames.files[0].WriteAt(data, int64(len(frame)))
		must(t, errors.Join(err, frames.Close()))
		log, err := OpenFiles(dir, FilesOptions{NoSync: true})
		if err != nil {
			return
		}
		defer log.Close()
		first, _ := log.FirstIndex()
		last, _ := log.LastIndex()
		must(t, log.StoreLog(testEntry(last+1, 1)))
		if err := log.GetLog(last+1, new(raft.Log)); err != nil && last+1 != 0 {
			t.Errorf("the log had the entries %d to %d, and a new one can't be read: %v", first, last, err)
		}
	})
}

// What is read belongs to the caller.
func TestReadEntriesDontChange(t *testing.T) {
	f := openFiles(t, t.TempDir())
	defer f.Close()
	mine := testEntry(1, 100)
	must(t, f.StoreLog(mine))
	mine.Data[0] = 1
	var got raft.Log
	must(t, f.GetLog(1, &got))
	must(t, f.DeleteRange(1, 1))
	must(t, f.StoreLog(testEntry(2, 100)))
	if !bytes.Equal(got.Data, make([]byte, 100)) {
		t.Errorf("the entry has become %v", got.Data)
	}
}

func TestALogThatIsCutShortGivesItsFilesBack(t *testing.T) {
	dir := t.TempDir()
	f, err := OpenFiles(dir, FilesOptions{NoSync: true})
	must(t, err)
	defer func() { must(t, f.Close()) }()
	f.fileBytes = 1000
	const last = 40 // two in each file
	for index := uint64(1); index <= last; index++ {
		must(t, f.StoreLog(&raft.Log{Index: index, Data: make([]byte, 600)}))
	}
	for _, c := range []struct{ entries, spare int }{{20, spareFiles}, {1, 1}} {
		must(t, f.DeleteRange(1, uint64(last-c.entries)))
		if got := int(f.locations[0].file - f.removed); got != c.spare {
			t.Errorf("a log of %d entries keeps %d files without any, want %d", c.entries, got, c.spare)
		}
	}
}

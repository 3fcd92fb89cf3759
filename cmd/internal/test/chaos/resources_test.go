package chaos

import (
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestLogBook(t *testing.T) {
	entry := func(index, term uint64, digest string) Entry {
		return Entry{Index: index, Term: term, Type: "LogCommand", Bytes: 3, Digest: digest}
	}
	good := []Entry{entry(5, 1, "a"), entry(6, 2, "b"), entry(7, 2, "c")}
	for _, c := range []struct {
		name  string
		other []Entry
		want  int
	}{
		{"the same log", good, 0},
		{"a shorter log", good[1:], 0},
		{"other entries after the commit index", append(good[:2:2], entry(7, 3, "x"), entry(8, 3, "y")), 0},
		{"another term", []Entry{entry(5, 1, "a"), entry(6, 1, "b")}, 1},
		{"other data", []Entry{entry(5, 1, "x")}, 1},
		{"a duplicate index", []Entry{entry(5, 1, "a"), entry(5, 1, "a")}, 1},
		{"a decreasing term", []Entry{entry(5, 1, "a"), entry(6, 2, "b"), entry(7, 1, "x")}, 1},
	} {
		book := newBook[Entry]("equal_logs")
		if found := checkLog(book, "n1", good, 6); len(found) != 0 {
			t.Fatalf("one log alone: %v", found)
		}
		if found := checkLog(book, "n2", c.other, 6); len(found) != c.want {
			t.Errorf("%s: %v; want %d", c.name, found, c.want)
		}
		if c.name == "the same log" && (book.Seen != 4 || book.Compared != 2) {
			t.Errorf("counted %d entries, %d compared", book.Seen, book.Compared)
		}
	}
}

func TestCheckHeld(t *testing.T) {
	fresh := Held{goroutines: 80, sockets: 20, files: 40}
	for _, c := range []struct {
		name string
		now  Held
		want int
	}{
		{"as after the start", fresh, 0},
		{"a little more", Held{goroutines: 90, sockets: 30, files: 80}, 0},
		{"goroutines", Held{goroutines: 200, sockets: 20, files: 40}, 1},
		{"no metrics", Held{sockets: 20, files: 40}, 1},
		{"sockets", Held{goroutines: 80, sockets: 190, files: 40}, 1},
		{"files", Held{goroutines: 80, sockets: 20, files: 400}, 1},
		{"a deleted file", Held{goroutines: 80, sockets: 20, files: 40, deletedFiles: 1}, 1},
	} {
		if found := CheckHeld("n1", fresh, c.now); len(found) != c.want {
			t.Errorf("%s: %v; want %d", c.name, found, c.want)
		}
	}
}

// The files are those of an idle child process: in this one, earlier tests may still close connections.
func TestOpenFiles(t *testing.T) {
	dir := t.TempDir()
	var held []*os.File
	for _, name := range []string{"a", "b"} {
		file, err := os.Create(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		held = append(held, file)
	}
	if err := os.Remove(filepath.Join(dir, "b")); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	socket, err := l.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()

	child := exec.Command("sleep", "60")
	child.ExtraFiles = append(held, socket)
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = child.Process.Kill()
		_ = child.Wait()
	}()
	h := Held{}
	if err := h.addFiles(child.Process.Pid, dir); err != nil || h[sockets] != 1 || h[files] != 2 || h[deletedFiles] != 1 {
		t.Errorf("%v, %v; want 1 socket and 2 files, 1 of them deleted", h, err)
	}
	if memory, err := ownMemory(os.Getpid()); err != nil || memory < 1<<20 {
		t.Errorf("%d bytes of memory: %v", memory, err)
	}
}

func TestCheckFlat(t *testing.T) {
	run := func(each func(i int) Held) (samples []Held) {
		for i := range 12 {
			samples = append(samples, each(i))
		}
		return samples
	}
	flat := Held{goroutines: 80, sockets: 20, files: 40, memory: 100 << 20}
	growing := func(what string, by int64) func(i int) Held {
		return func(i int) Held {
			h := maps.Clone(flat)
			h[what] += int64(i) * by
			return h
		}
	}
	for _, c := range []struct {
		name string
		each func(i int) Held
		want int
	}{
		{"flat", func(int) Held { return flat }, 0},
		{"one high sample", func(i int) Held {
			if i == 10 {
				return Held{goroutines: 5000, memory: 9 << 30}
			}
			return flat
		}, 0},
		{"memory", growing(memory, 20<<20), 1},
		{"goroutines", growing(goroutines, 20), 1},
		{"sockets", growing(sockets, 20), 1},
		{"files", growing(files, 30), 1},
	} {
		if found := CheckFlat("n1", run(c.each)); len(found) != c.want {
			t.Errorf("%s: %v; want %d", c.name, found, c.want)
		}
	}
}

func TestSoakTable(t *testing.T) {
	var voter, learner []Held
	for _, n := range []int64{1, 90, 2, 5, 4, 3, 7, 8, 6} {
		voter = append(voter, Held{memory: n << 20, sockets: 20})
		learner = append(learner, Held{memory: 50 << 20, sockets: n})
	}
	table := soakTable(voter, learner)
	for _, want := range []string{
		"| anonymous memory, MiB | 2 / 50 | 4 / 50 | 7 / 50 |\n",
		"| sockets | 20 / 2 | 20 / 4 | 20 / 7 |\n",
	} {
		if !strings.Contains(table, want) {
			t.Errorf("no row %q in:\n%s", want, table)
		}
	}
	if short := soakTable(voter, learner[:2]); !strings.Contains(short, "longer DURATION") {
		t.Errorf("with two samples: %s", short)
	}
}

package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/storage/testenv"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "child" {
		if err := serve(os.Stdin, os.Stdout, misbehave); err != nil {
			panic(err)
		}
		return
	}
	os.Exit(m.Run())
}

var held [][]byte

// misbehave is a parser with the faults that the name of the file asks for.
func misbehave(j job, data []byte, send func(Item) error) (message, error) {
	switch j.Name {
	case "one large allocation":
		held = append(held, make([]byte, 2*MaxMemory))
	case "many allocations":
		for range 2 * MaxMemory >> 20 {
			held = append(held, make([]byte, 1<<20))
		}
	case "100 MiB":
		// On Go's heap, the race detector's shadow memory would take the child past its limit on address space.
		memory, err := syscall.Mmap(-1, 0, 100<<20, syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
		if err != nil {
			return message{}, err
		}
		clear(memory) // makes the pages resident
		time.Sleep(time.Hour)
	case "short of memory halfway":
		_ = send(Item{Problem: "first"})
		if j.Heap < 100<<20 {
			return misbehave(job{Name: string(data)}, data, send)
		}
		return message{}, send(Item{Problem: "second"})
	case "recursion":
		var deeper func(int) int
		deeper = func(n int) int { return deeper(n+1) + 1 }
		deeper(0)
	case "panic":
		panic("a bug in a library")
	case "hang":
		time.Sleep(time.Hour)
	case "busy program":
		return message{}, exec.Command("sh", "-c", "while :; do :; done").Run()
	case "signal":
		_ = syscall.Kill(os.Getpid(), syscall.Signal(data[0]))
		time.Sleep(time.Hour)
	case "full disk":
		return message{}, &os.PathError{Op: "write", Path: j.Temp, Err: syscall.ENOSPC}
	case "no more processes":
		return message{}, &os.PathError{Op: "fork/exec", Path: "pdftotext", Err: syscall.EAGAIN}
	case "long message":
		return message{Problem: strings.Repeat("x", maxMessage)}, nil
	case "endless":
		for send(Item{Problem: strings.Repeat("x", 1000)}) == nil {
		}
	case "environment":
		return message{Notes: os.Environ()}, nil
	case "pid":
		return message{Notes: []string{strconv.Itoa(os.Getpid())}}, nil
	case "reserve 300 MiB":
		memory, err := syscall.Mmap(-1, 0, 300<<20, syscall.PROT_NONE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
		if err != nil {
			return message{}, err
		}
		return message{}, syscall.Munmap(memory)
	case "keep 100 MiB":
		memory, err := syscall.Mmap(-1, 0, 100<<20, syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
		clear(memory)
		return message{}, err
	case "temporary file":
		_, err := os.CreateTemp("", "left")
		return message{}, err
	case "grandchild":
		sleep := exec.Command("sleep", "3600")
		err := sleep.Start()
		return message{Notes: []string{strconv.Itoa(sleep.Process.Pid)}}, err
	}
	return parse(j, data, send)
}

func testPool(t *testing.T, o Options) *Pool {
	o.Command = []string{os.Args[0], "child"}
	pool := NewPool(o)
	t.Cleanup(pool.Close)
	return pool
}

func discard(Item) error { return nil }

func TestFile(t *testing.T) {
	var got []string
	const lines = "{\"id\":\"a\",\"text\":\"one\"}\n{\"id\":\n{\"id\":\"c\",\"text\":\"three\"}\n"
	_, err := testPool(t, Options{}).File(t.Context(), "x.ndjson", []byte(lines), files.Options{Prefix: "p/"}, 1<<20,
		func(item Item) error {
			var texts []string
			for _, s := range item.Document.First.Snippets {
				texts = append(texts, s.Content)
			}
			got = append(got, fmt.Sprint(item.Document.Number, texts, item.Problem != ""))
			return nil
		})
	if want := []string{"2 [] true", "0 [one] false", "0 [three] false"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestLongTextsAreSplitInAChild(t *testing.T) {
	text := "# Title\n\n" + strings.Repeat("A sentence of some words. ", shortText/10)
	o := files.SplitOptions{Window: 128}
	got, err := testPool(t, Options{}).Split(t.Context(), "", text, o)
	if err != nil || !slices.Equal(got, files.SplitText(text, o)) {
		t.Errorf("%d snippets, %v", len(got), err)
	}
	if _, err := NewPool(Options{}).Split(t.Context(), "", text, o); err == nil {
		t.Error("a pool without a command has split a long text")
	}
}

// Whatever a parser does, the caller gets an error that names the limit, and the pool goes on working.
func TestFaultsStayInTheChild(t *testing.T) {
	testenv.Long(t)
	pool := testPool(t, Options{Memory: func() int64 { return 512 << 20 }})
	for name, want := range map[string]string{
		"one large allocation": "more than 512 MiB",
		"many allocations":     "more than 512 MiB",
		"panic":                "crashed",
		"long message":         "crashed",
	} {
		_, err := pool.File(t.Context(), name, []byte("x"), files.Options{}, 1<<20, discard)
		input, ok := errors.AsType[*InputError](err)
		if !ok || !strings.Contains(input.Reason, want) || input.Limit == (want == "crashed") {
			t.Errorf("%s: %#v", name, err)
		} else if name == "panic" && !strings.Contains(input.Crash, "a bug in a library") {
			t.Errorf("the log would have %q", input.Crash)
		}
	}
	enough := errors.New("enough")
	if _, err := pool.File(t.Context(), "endless", nil, files.Options{}, 1<<20, func(Item) error { return enough }); err != enough {
		t.Errorf("endless output: %v", err)
	}
	if _, err := pool.File(t.Context(), "a.txt", []byte("x"), files.Options{}, 1<<20, discard); err != nil {
		t.Error(err)
	}
}

func TestATimeoutIsTheFilesFaultOnlyIfTheParserHasWorked(t *testing.T) {
	if err := NewPool(Options{}).timeoutError(DefaultTimeout * 3 / 10); errors.Is(err, ErrInterrupted) {
		t.Errorf("with 0.3 of a core: %v", err)
	}
	pool := testPool(t, Options{Timeout: time.Second})
	if _, err := runJob(t, pool, "", "hang"); !errors.Is(err, errStarved) {
		t.Errorf("without CPU time: %v", err)
	}
	// A busy machine may really starve the job, so ask for little work, and try again.
	pool.leastWork = 40 * time.Millisecond
	err := errStarved
	for attempts := 0; errors.Is(err, errStarved) && attempts < 60; attempts++ {
		_, err = runJob(t, pool, "", "busy program")
	}
	if input, ok := errors.AsType[*InputError](err); !ok || !input.Limit || !strings.Contains(input.Reason, "than 1s") {
		t.Errorf("with a busy program: %v", err)
	}
}

func TestAFileIsNotBlamedForASignal(t *testing.T) {
	pool := testPool(t, Options{})
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL, syscall.SIGQUIT} {
		_, err := pool.File(t.Context(), "signal", []byte{byte(signal)}, files.Options{}, 1<<20, discard)
		if !errors.Is(err, ErrInterrupted) {
			t.Errorf("%v: %v", signal, err)
		}
	}
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for signal, interrupts := range map[string]bool{"KILL": true, "SEGV": false} {
		script := []byte("#!/bin/sh\necho '<html><doc><pa'\nkill -" + signal + " $$")
		if err := os.WriteFile(filepath.Join(dir, "pdftotext"), script, 0o700); err != nil {
			t.Fatal(err)
		}
		_, err := pool.File(t.Context(), "a.pdf", []byte("%PDF-1.4"), files.Options{}, 1<<20, discard)
		if err == nil || errors.Is(err, ErrInterrupted) != interrupts {
			t.Errorf("pdftotext dies of %s: %v", signal, err)
		}
	}
}

func TestAFileIsNotBlamedForAShortageOfTheMachine(t *testing.T) {
	pool := testPool(t, Options{})
	for _, fault := range []string{"full disk", "no more processes"} {
		if _, err := runJob(t, pool, "", fault); !errors.Is(err, ErrInterrupted) {
			t.Errorf("%s: %v", fault, err)
		}
	}
}

func TestAFileIsBlamedForAStackOverflowOnABusyNodeToo(t *testing.T) {
	testenv.Long(t)
	pool := testPool(t, Options{Memory: func() int64 { return 512 << 20 }, AmpleMemory: MaxMemory})
	_, err := runJob(t, pool, "", "recursion")
	if input, ok := errors.AsType[*InputError](err); !ok || !input.Limit {
		t.Errorf("got %v", err)
	}
}

func TestAFileIsBlamedOnlyForExhaustingAmpleMemory(t *testing.T) {
	for _, fault := range []string{"100 MiB", "one large allocation"} {
		for ample, blamed := range map[int64]bool{80 << 20: true, 300 << 20: false} {
			pool := testPool(t, Options{Memory: func() int64 { return 80 << 20 }, AmpleMemory: ample})
			_, err := runJob(t, pool, "", fault)
			input, ok := errors.AsType[*InputError](err)
			if (ok && input.Limit) != blamed || errors.Is(err, ErrNoMemory) == blamed {
				t.Errorf("%s, if %d MiB are ample: %v", fault, ample>>20, err)
			}
		}
	}
}

func TestJobsWaitForAWorkerButNotForAnotherOwner(t *testing.T) {
	pool := testPool(t, Options{Workers: 1})
	done := errors.New("done")
	_, err := pool.File(t.Context(), "endless", nil, files.Options{}, 1<<20, func(Item) error {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		if _, err := pool.File(ctx, "a.txt", []byte("x"), files.Options{}, 1<<20, discard); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a second job, while the only worker is busy: %v", err)
		}
		ctx, cancel = context.WithTimeout(fair.WithOwner(t.Context(), "other"), 20*time.Second)
		defer cancel()
		if _, err := pool.File(ctx, "a.txt", []byte("x"), files.Options{}, 1<<20, discard); err != nil {
			t.Errorf("the job of another owner: %v", err)
		}
		return done
	})
	if err != done {
		t.Error(err)
	}
}

func TestAJobNeedsMemoryByItsSize(t *testing.T) {
	pool := testPool(t, Options{Memory: func() int64 { return 80 << 20 }}) // with room for the race detector
	parse := func(name string, data []byte) error {
		_, err := pool.File(t.Context(), name, data, files.Options{}, 1<<20, discard)
		return err
	}
	if err := parse("a.md", []byte("# Hi\n\nthere.")); err != nil {
		t.Errorf("a small file: %v", err)
	}
	if _, err := pool.Split(t.Context(), "", strings.Repeat("Some words. ", shortText), files.SplitOptions{}); err != nil {
		t.Errorf("a long text: %v", err)
	}
	for name, data := range map[string][]byte{"large.txt": make([]byte, 75<<20), "100 MiB": []byte("x")} {
		if err := parse(name, data); !errors.Is(err, ErrNoMemory) || !strings.Contains(err.Error(), "80 MiB") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAJobRunsAgainWithTheMemoryOfTheCaches(t *testing.T) {
	for _, fault := range []string{"100 MiB", "one large allocation"} {
		free := int64(80 << 20)
		pool := testPool(t, Options{Memory: func() int64 { return free }, FreeMemory: func() { free = 400 << 20 }})
		var got []string
		_, err := pool.File(t.Context(), "short of memory halfway", []byte(fault), files.Options{}, 1<<20,
			func(item Item) error {
				got = append(got, item.Problem)
				return nil
			})
		if err != nil || strings.Join(got, " ") != "first second" {
			t.Errorf("%s: got %v, %v", fault, got, err)
		}
	}
}

func TestOnlyAChildAboveItsShareIsStopped(t *testing.T) {
	var u usage
	large, small := new(child), new(child)
	for _, step := range []struct {
		c        *child
		resident int64
		stop     bool
	}{{large, 90, false}, {small, 5, false}, {large, 90, false}, {small, 20, false}, {large, 90, true}} {
		if _, stop := u.exceeds(step.c, step.resident, 100); stop != step.stop {
			t.Errorf("%+v: stopped: %v", step, stop)
		}
	}
}

func TestChildrenGetNoSecrets(t *testing.T) {
	t.Setenv("API_KEY", "secret")
	environment, err := testPool(t, Options{}).File(t.Context(), "environment", nil, files.Options{}, 1<<20, discard)
	if err != nil || len(environment) == 0 || slices.Contains(environment, "API_KEY=secret") {
		t.Errorf("got %q, %v", environment, err)
	}
}

func TestTemporaryFilesAreRemoved(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	_, err := testPool(t, Options{}).File(t.Context(), "temporary file", nil, files.Options{}, 1<<20, discard)
	if left, _ := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("%v; left: %v", err, left)
	}
}

func TestProgramsOfAChildEndWithIt(t *testing.T) {
	notes, err := testPool(t, Options{}).File(t.Context(), "grandchild", nil, files.Options{}, 1<<20, discard)
	if err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		stat, err := os.ReadFile("/proc/" + notes[0] + "/stat")
		if err != nil || strings.Contains(string(stat), ") Z ") {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("it still runs: %s", stat)
		}
	}
}

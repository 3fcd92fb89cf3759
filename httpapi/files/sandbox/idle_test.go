package sandbox

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/httpapi/files"
)

// patientPool returns a pool whose children wait as long as the test takes, and the memory that it has charged.
func patientPool(t *testing.T, o Options) (*Pool, *atomic.Int64) {
	var charged atomic.Int64
	o.Charge = func(bytes int64) { charged.Add(bytes) }
	o.Timeout = time.Hour
	pool := testPool(t, o)
	pool.idle.wait = time.Hour
	return pool, &charged
}

func runJob(t *testing.T, pool *Pool, owner fair.Owner, name string) ([]string, error) {
	return pool.File(fair.WithOwner(t.Context(), owner), name, []byte("x"), files.Options{}, 1<<20, discard)
}

// childOf returns the process that runs an owner's next job.
func childOf(t *testing.T, pool *Pool, owner fair.Owner) int {
	t.Helper()
	notes, err := runJob(t, pool, owner, "pid")
	if err != nil {
		t.Fatal(err)
	}
	pid, _ := strconv.Atoi(notes[0])
	return pid
}

func runs(pid int) bool { return syscall.Kill(pid, 0) == nil }

func TestAChildServesOneOwnersJobs(t *testing.T) {
	pool, charged := patientPool(t, Options{Workers: 1})
	ana, ben := childOf(t, pool, "ana"), childOf(t, pool, "ben")
	for i := range 10 {
		_, err := runJob(t, pool, "ana", fmt.Sprint(i, []string{".md", ".docx"}[i%2]))
		if damaged := i%2 == 1; damaged != (err != nil) {
			t.Fatalf("file %d: %v", i, err)
		}
	}
	if ana == ben || childOf(t, pool, "ana") != ana || childOf(t, pool, "ben") != ben {
		t.Error("the owners share a process, or have got new ones")
	}
	if charged.Load() < 1<<20 {
		t.Errorf("two idle children are charged %d bytes", charged.Load())
	}
	// One token may send the texts of many owners.
	text := strings.Repeat("a ", shortText)
	_, err := pool.Split(fair.WithOwner(t.Context(), "ben"), "eve", text, files.SplitOptions{})
	if err != nil || runs(ana) || !runs(ben) {
		t.Errorf("a third owner's child must replace the one that has waited longest: %v", err)
	}
	pool.Close()
	if runs(ben) || charged.Load() != 0 {
		t.Errorf("a closed pool has a child, or %d bytes", charged.Load())
	}
}

func TestAChildEndsWhenIdleLargeOrOld(t *testing.T) {
	pool, charged := patientPool(t, Options{})
	pid := childOf(t, pool, "")
	if _, err := runJob(t, pool, "", "keep 100 MiB"); err != nil || runs(pid) {
		t.Errorf("a large child stays: %v", err)
	}
	pid = childOf(t, pool, "")
	pool.idle.waiting[0].started = time.Now().Add(-pool.options.Timeout)
	if childOf(t, pool, "") != pid || runs(pid) {
		t.Error("an old child stays")
	}
	pool.idle.wait = time.Millisecond
	pid = childOf(t, pool, "")
	for deadline := time.Now().Add(time.Minute); runs(pid) || charged.Load() != 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("an idle child stays")
		}
	}
}

func TestAFileIsNotBlamedForAChildThatDiedWhileIdle(t *testing.T) {
	pool, _ := patientPool(t, Options{})
	pid := childOf(t, pool, "")
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if childOf(t, pool, "") == pid {
		t.Error("the dead child has answered")
	}
}

func TestEachJobOfAChildHasItsOwnMemoryLimit(t *testing.T) {
	memory := int64(MaxMemory)
	pool, _ := patientPool(t, Options{Memory: func() int64 { return memory }})
	pid := childOf(t, pool, "")
	for _, memory = range []int64{280 << 20, 900 << 20, 290 << 20} {
		if _, err := runJob(t, pool, "", "reserve 300 MiB"); (err == nil) != (memory > 300<<20) || !runs(pid) {
			t.Errorf("with %d MiB: %v, and the first child runs: %v", memory>>20, err, runs(pid))
		}
	}
}

func TestIdleChildrenGiveWayToAJob(t *testing.T) {
	free := int64(MaxMemory)
	pool, charged := patientPool(t, Options{Memory: func() int64 { return free }, FreeMemory: func() {}})
	pid := childOf(t, pool, "ana")
	free = 0
	if _, err := runJob(t, pool, "ben", "a.md"); !errors.Is(err, ErrNoMemory) || runs(pid) || charged.Load() != 0 {
		t.Errorf("a job is refused (%v) while another owner's child waits", err)
	}
}

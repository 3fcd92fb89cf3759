package bert

import (
	"context"
	"errors"
	"os"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
)

// niceValues returns the nice value of each thread of the process.
func niceValues(t *testing.T) (values []int) {
	t.Helper()
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		t.Fatal(err)
	}
	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name())
		if priority, err := unix.Getpriority(unix.PRIO_PROCESS, id); err == nil { // the thread may have ended
			values = append(values, 20-priority)
		}
	}
	return values
}

func TestABacklogRunsAtALowPriorityAndHoldsUpNoQuery(t *testing.T) {
	e := load(t, berttest.Encoder(1))
	usual := slices.Min(niceValues(t))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	backlogs := runtime.GOMAXPROCS(0) + 1
	for range backlogs {
		go func() {
			var err error
			for texts := slices.Repeat(letters(60), 100); err == nil; {
				_, err = e.Embed(ctx, Background, texts)
			}
			ended <- err
		}()
	}
	for deadline := time.Now().Add(time.Minute); !slices.Contains(niceValues(t), min(usual+backgroundNice, 19)); {
		if time.Now().After(deadline) {
			t.Error("no thread has a low priority")
			break
		}
	}
	if slices.Min(niceValues(t)) != usual {
		t.Error("the whole process has a low priority")
	}
	if all := int64(runtime.GOMAXPROCS(0)); interactiveCPUs.TryAcquire(all) {
		interactiveCPUs.Release(all)
	} else {
		t.Error("the backlog takes the turns of queries")
	}
	if _, err := e.Embed(t.Context(), Interactive, []string{"query"}); err != nil {
		t.Error(err)
	}
	cancel()
	for range backlogs {
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("the backlog ended with %v", err)
		}
	}
}

func TestWaitingForACPUEndsWithTheContext(t *testing.T) {
	e, err := LoadCrossEncoder(t.Context(), open(t, berttest.CrossEncoder(1).Write(t)))
	if err != nil {
		t.Fatal(err)
	}
	all := int64(runtime.GOMAXPROCS(0))
	if err := interactiveCPUs.Acquire(t.Context(), all); err != nil {
		t.Fatal(err)
	}
	defer interactiveCPUs.Release(all)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := e.Score(ctx, "query", letters(200, 200, 200)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}

package bert

import (
	"context"
	"errors"
	"os"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	"github.com/snipdb/snipdb/cluster/fair"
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
	if held, _ := interactiveCPUs.Load(); held > 0 {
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

// occupySharedCPUs takes all of them, as the passes of a reranking do, until release is called.
func occupySharedCPUs(t *testing.T) (release func()) {
	all := int64(runtime.GOMAXPROCS(0))
	if err := sharedCPUs.Acquire(t.Context(), "flood", all); err != nil {
		t.Fatal(err)
	}
	return func() { sharedCPUs.Release("flood", all) }
}

func loadReranker(t *testing.T) *CrossEncoder {
	t.Helper()
	e, err := LoadCrossEncoder(t.Context(), open(t, berttest.CrossEncoder(1).Write(t)))
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func TestWaitingForACPUEndsWithTheContext(t *testing.T) {
	e := loadReranker(t)
	defer occupySharedCPUs(t)()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := e.Score(ctx, "query", letters(200, 200, 200)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}

func TestAQueryDoesNotWaitForAReranking(t *testing.T) {
	encoder, reranker := load(t, berttest.Encoder(1)), loadReranker(t)
	synctest.Test(t, func(t *testing.T) {
		release, ended := occupySharedCPUs(t), make(chan error, 2)
		texts := slices.Repeat(letters(200), 8*runtime.GOMAXPROCS(0))
		go func() {
			_, err := reranker.Score(t.Context(), "query", texts)
			ended <- err
		}()
		synctest.Wait()
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := encoder.Embed(ctx, Interactive, []string{"query"}); err != nil {
			t.Errorf("a query: %v", err)
		}
		ctx, cancel = context.WithTimeout(t.Context(), time.Microsecond)
		defer cancel()
		if _, err := reranker.Score(ctx, "query", texts); err == nil || !strings.Contains(err.Error(), "too busy") ||
			time.Since(began) > 0 {
			t.Errorf("a reranking without time, after %v: %v", time.Since(began), err)
		}

		_, before := sharedCPUs.Load()
		go func() {
			_, err := encoder.Embed(fair.WithOwner(t.Context(), "other"), Background, []string{"text"})
			ended <- err
		}()
		synctest.Wait()
		if _, waiting := sharedCPUs.Load(); waiting != before+1 {
			t.Error("a backlog doesn't take turns with the reranking")
		}
		release()
		if err := errors.Join(<-ended, <-ended); err != nil {
			t.Error(err)
		}
	})
}

func TestOnlyABacklogPausesToStayWithinACPUQuota(t *testing.T) {
	SetCPUQuota(1e-8) // a pass of microseconds then takes minutes
	defer SetCPUQuota(0)
	e := load(t, berttest.Encoder(1))
	if _, err := e.Embed(t.Context(), Interactive, letters(60)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := e.Embed(ctx, Background, letters(60)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the backlog has ignored the quota: %v", err)
	}
}

func TestPausesChangeNoVector(t *testing.T) {
	e := load(t, berttest.Encoder(1))
	want, err := e.Embed(t.Context(), Background, letters(60))
	if err != nil {
		t.Fatal(err)
	}
	SetCPUQuota(0.01)
	defer SetCPUQuota(0)
	if got, err := e.Embed(t.Context(), Background, letters(60)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("the vectors differ under a quota: %v", err)
	}
}

package jobs

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// newTable returns a table that is closed at the end of the test.
func newTable(t *testing.T, limits Limits) *Table[string, int] {
	table := NewTable[string, int](t.Context(), limits)
	t.Cleanup(table.Close)
	return table
}

// sleepFor returns work that takes some time, unless it is interrupted.
func sleepFor(d time.Duration) func(context.Context, *Job[int]) error {
	return func(ctx context.Context, _ *Job[int]) error {
		contract.Pause(ctx, d)
		return ctx.Err()
	}
}

func mustStart(t *testing.T, table *Table[string, int], key string, takes time.Duration) *Job[int] {
	t.Helper()
	job, err := table.Start(key, 0, sleepFor(takes))
	if err != nil {
		t.Fatalf("start %s: %v", key, err)
	}
	return job
}

func TestAPollReturnsTheProgressAndThenTheResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTable(t, Limits{MaxRunning: 1, Timeout: time.Hour})
		const takes = pollWait + pollWait/2
		begin := time.Now()
		job, err := table.Start("a", 1, func(_ context.Context, job *Job[int]) error {
			job.Update(func(n *int) { *n += 10 })
			time.Sleep(takes)
			job.Update(func(n *int) { *n += 100 })
			return errors.New("the disk is full")
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := job.Poll(t.Context()); got != (Status[int]{State: 11}) || time.Since(begin) != pollWait {
			t.Errorf("the first poll returns %+v after %v", got, time.Since(begin))
		}
		want := Status[int]{State: 111, Ended: true, Error: "the disk is full"}
		if got := job.Poll(t.Context()); got != want || time.Since(begin) != takes {
			t.Errorf("the second poll returns %+v after %v", got, time.Since(begin))
		}
	})
}

func TestACanceledPollLeavesItsJobRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job := mustStart(t, newTable(t, Limits{MaxRunning: 1, Timeout: time.Hour}), "a", time.Minute)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		begin := time.Now()
		if got := job.Poll(ctx); got.Ended || time.Since(begin) != 0 {
			t.Errorf("the poll returns %+v after %v", got, time.Since(begin))
		}
		time.Sleep(2 * time.Minute)
		if got := job.Status(); !got.Ended || got.Error != "" {
			t.Errorf("the job is %+v", got)
		}
	})
}

func TestOnlyRunningJobsCountAsLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTable(t, Limits{MaxRunning: 2, Timeout: time.Hour})
		first := mustStart(t, table, "a", time.Second)
		mustStart(t, table, "b", time.Minute)
		if _, err := table.Start("c", 0, sleepFor(0)); !errors.Is(err, ErrBusy) || table.Find("c") != nil {
			t.Fatalf("a third job: %v", err)
		}
		time.Sleep(2 * time.Second)
		if again := mustStart(t, table, "a", time.Second); again == first || table.Find("a") != again {
			t.Error("the new job has not replaced the ended one with its key")
		}
	})
}

func TestOldResultsAreDropped(t *testing.T) {
	for name, test := range map[string]struct {
		limits Limits
		kept   string
	}{
		"never without limits":            {Limits{}, "rabc"},
		"after KeepFor":                   {Limits{KeepFor: 90 * time.Second}, "rc"},
		"the oldest at MaxEnded":          {Limits{MaxEnded: 3}, "rbc"},
		"not while fewer than that ended": {Limits{MaxEnded: 4}, "rabc"},
	} {
		synctest.Test(t, func(t *testing.T) {
			test.limits.MaxRunning = 10
			test.limits.Timeout = time.Hour
			table := newTable(t, test.limits)
			mustStart(t, table, "r", time.Hour) // the oldest job, but it is still running
			for _, key := range "abc" {
				mustStart(t, table, string(key), 0)
				time.Sleep(time.Minute)
			}
			mustStart(t, table, "new", 0)
			var kept string
			for _, key := range "rabc" {
				if table.Find(string(key)) != nil {
					kept += string(key)
				}
			}
			if kept != test.kept {
				t.Errorf("%s: the table has %q, want %q", name, kept, test.kept)
			}
		})
	}
}

func TestAJobEndsAtItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		job := mustStart(t, newTable(t, Limits{MaxRunning: 1, Timeout: time.Minute}), "a", time.Hour)
		time.Sleep(time.Minute + time.Second)
		if got := job.Status(); got.Error != context.DeadlineExceeded.Error() {
			t.Errorf("the job is %+v", got)
		}
	})
}

func TestCloseInterruptsJobsAndWaitsForThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTable(t, Limits{MaxRunning: 2, Timeout: time.Hour})
		job, err := table.Start("a", 0, func(ctx context.Context, _ *Job[int]) error {
			<-ctx.Done()
			time.Sleep(time.Second) // it cleans up
			return ctx.Err()
		})
		if err != nil {
			t.Fatal(err)
		}
		table.Close()
		if got := job.Status(); got.Error != context.Canceled.Error() {
			t.Errorf("the job is %+v", got)
		}
		if _, err := table.Start("b", 0, sleepFor(0)); !errors.Is(err, contract.ErrShutdown) {
			t.Errorf("a job after Close: %v", err)
		}
	})
}

func TestAwait(t *testing.T) {
	errSilent := errors.New("no response")
	errFailed := errors.New("the job has failed")
	// A script has a letter for each poll: the job runs, the node is silent, the job is done, it has failed, or the
	// caller cancels during a poll that gets a response (c) or none (x).
	for name, test := range map[string]struct {
		script string
		want   error
		pauses int
	}{
		"it polls without a pause until the job is done": {"rrd", nil, 0},
		"it returns the job's error":                     {"rf", errFailed, 0},
		"it gives up on a silent node":                   {"ssss", errSilent, 3},
		"each response restarts the limit":               {"sssrsssd", nil, 6},
		"it stops when it is canceled":                   {"rc", context.Canceled, 0},
		"it then names the silence, if there was one":    {"rx", errSilent, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			begin := time.Now()
			script := test.script
			err := Await(ctx, 2*pollWait, func() (bool, error) {
				if script == "" {
					t.Fatalf("%s: one poll too many", name)
				}
				event := script[0]
				script = script[1:]
				if event == 'c' || event == 'x' {
					cancel()
				}
				switch event {
				case 's', 'x':
					return false, errSilent
				case 'd':
					return true, nil
				case 'f':
					return true, errFailed
				}
				return false, nil
			})
			took := time.Since(begin)
			if !errors.Is(err, test.want) || script != "" || took != time.Duration(test.pauses)*pollWait {
				t.Errorf("%s: %v after %v, with the polls %q left", name, err, took, script)
			}
		})
	}
}

package bench

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
)

// Jobs that were due but found no free worker are reported, with the time that they waited.
func TestOpenLoopReportsMissedJobs(t *testing.T) {
	const end = 100 * time.Millisecond
	for name, c := range map[string]struct {
		load Load
		due  int64
	}{
		"by time":           {Load{Workers: 1, Duration: end, Rate: 1000}, 100},
		"by time and count": {Load{Workers: 1, Duration: end, Rate: 1000, Jobs: 40}, 40},
		"more workers":      {Load{Workers: 7, Duration: end, Rate: 1000}, 100},
		"a very low rate":   {Load{Workers: 2, Duration: end, Rate: 1e-11}, 1}, // the second job is due in 3,000 years
	} {
		t.Run(name, func(t *testing.T) {
			var missed, waited atomic.Int64
			started, _ := c.load.Run(t.Context(), func(ctx context.Context, _ int, _ int64, _ time.Time) { sleep(ctx, 2*end) },
				func(d time.Duration) { missed.Add(1); waited.Add(d.Milliseconds()) })
			if started+missed.Load() != c.due || started > int64(c.load.Workers) {
				t.Errorf("started %d, missed %d, due were %d", started, missed.Load(), c.due)
			}
			// Job n is due after n ms, and the first ones were started.
			want := int64(0)
			for n := started; n < c.due; n++ {
				want += end.Milliseconds() - n
			}
			if waited.Load() != want {
				t.Errorf("they waited %d ms, want %d", waited.Load(), want)
			}
		})
	}
}

// If the cluster is too slow for the rate, the counts and latencies must show it, although most operations
// were never started.
func TestKVCountsMissedOperations(t *testing.T) {
	const end = 500 * time.Millisecond
	for name, share := range map[string]float64{"put": 1, "get": 0} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			hold := func() { time.Sleep(end + end/5) } // the load may notice its end a little late
			if share == 1 {
				n.refuse = func(string, int) int { hold(); return 0 }
			}
			k := KV{
				Workers:     1,
				Duration:    end,
				Rate:        40,
				WriteShare:  share,
				Keys:        5,
				ValueBytes:  64,
				Consistency: client.Local(),
			}
			if share == 0 {
				n.slowGet = hold
			}
			r, err := k.Run(t.Context(), n.env(t))
			if err != nil {
				t.Fatal(err)
			}
			s := r.Put
			if share == 0 {
				s = r.Get
				if r.Nodes["n1"] != r.Get {
					t.Errorf("n1 has %+v", r.Nodes["n1"])
				}
			}
			if s.Count > 1 || s.Failed != 0 || s.Count+s.NotStarted != 20 {
				t.Errorf("got %+v", r)
			}
			if s.P50 < 200 {
				t.Errorf("p50 is %.1f ms: it does not include the waiting time", s.P50)
			}
		})
	}
}

func TestWorkflowsCountMissedOnes(t *testing.T) {
	w := workflows()
	w.Load, w.Model.Think = Load{Workers: 1, Duration: 300 * time.Millisecond, Rate: 100}, 400*time.Millisecond
	r, err := w.Run(t.Context(), newNode(t).env(t))
	if err != nil {
		t.Fatal(err)
	}
	if r.Workflow.Count > 1 || r.Workflow.Failed != 0 || r.Workflow.Count+r.Workflow.NotStarted != 30 {
		t.Errorf("got %+v", r)
	}
	if r.Create.NotStarted != r.Workflow.NotStarted || r.Embed.NotStarted != 0 || r.Workflow.P50 < 100 {
		t.Errorf("create %+v, embed %+v, workflow %+v", r.Create, r.Embed, r.Workflow)
	}
	if r.Workflow.Count > 0 && !r.OK() {
		t.Error("workflows that were not started count as failures")
	}
}

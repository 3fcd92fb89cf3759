package nodes

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestWorkflowsWhileTheLeaderIsKilled(t *testing.T) {
	BuildPrograms(t)
	c := proctest.Start(t, proctest.Options{TLS: true})
	_, token := c.Nodes[0].Credentials()
	wait := StartWorkflows(t, c, "--docs", "800", "--collection", "killed", "--certs-dir", c.CertsDir(), "--token", token)
	WaitDocuments(t, c.Nodes[0], "killed", 200)
	leader := c.Leader()
	leader.Kill()
	c.Leader()
	leader.Start()
	leader.WaitReady()
	CheckWorkflows(t, c, wait())
}

// A follower hangs, with its connections open. Clients and nodes don't wait for it for long.
func TestWorkflowsWhileAFollowerHangs(t *testing.T) {
	BuildPrograms(t)
	c := proctest.Start(t, proctest.Options{})
	leader := c.Leader()
	follower := c.Followers()[0]
	wait := StartWorkflows(t, c, "--docs", "600", "--collection", "stopped")
	WaitDocuments(t, leader, "stopped", 200)
	follower.Signal(syscall.SIGSTOP)
	WaitDocuments(t, leader, "stopped", 450)
	follower.Signal(syscall.SIGCONT)
	CheckWorkflows(t, c, wait())
}

// rssCap is the memory that a node with the profile "small" may use: 128 MiB for RocksDB, 64 MiB for bodies,
// 64 MiB for writes in flight, and the Go heap, which doubles before it is collected.
const rssCap = 512 << 20

// watchedRoutes must answer even if the node refuses writes.
var watchedRoutes = []string{
	"/livez", "/readyz", "/metrics", "/v1/cluster/status", "/v1/cluster/members", "/v1/cluster/limits",
}

// watcher calls the watched routes of all nodes in a loop.
type watcher struct {
	stop    chan struct{}
	wg      sync.WaitGroup
	mu      sync.Mutex // guards what follows
	slowest map[string]time.Duration
	asked   int
	rss     map[string]float64
	errs    []error
}

func watch(c *proctest.Cluster) *watcher {
	w := &watcher{stop: make(chan struct{}), slowest: map[string]time.Duration{}, rss: map[string]float64{}}
	for _, n := range c.Nodes {
		w.wg.Go(func() {
			for {
				for _, path := range watchedRoutes {
					select {
					case <-w.stop:
						return
					default:
						w.ask(n, path)
					}
				}
			}
		})
	}
	return w
}

func (w *watcher) ask(n *proctest.Node, path string) {
	start := time.Now()
	answer, err := n.Do(context.Background(), http.MethodGet, path, nil)
	took := time.Since(start)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.asked++
	w.slowest[path] = max(w.slowest[path], took)
	switch {
	case err != nil:
		w.errs = append(w.errs, fmt.Errorf("%s at %s: %w", path, n.ID, err))
	case answer.Status != http.StatusOK:
		w.errs = append(w.errs, fmt.Errorf("%s at %s: status %d: %.300s", path, n.ID, answer.Status, answer.Body))
	case path == "/metrics":
		w.rss[n.ID] = max(w.rss[n.ID], answer.Metric("process_resident_memory_bytes"))
	}
}

func (w *watcher) end(t *testing.T) {
	t.Helper()
	close(w.stop)
	w.wg.Wait()
	t.Logf("%d requests during the overload, the slowest: %v", w.asked, w.slowest)
	for _, err := range w.errs[:min(5, len(w.errs))] {
		t.Errorf("during the overload: %v", err)
	}
	for id, rss := range w.rss {
		if rss > rssCap {
			t.Errorf("%s used %.0f MiB, more than %d", id, rss/(1<<20), rssCap>>20)
		}
	}
}

// Clients send more concurrent writes than a node admits. It refuses some with a clear error, stores each one that it
// accepts, and still serves status, metrics and admin requests.
func TestOverload(t *testing.T) {
	BuildPrograms(t)
	const inFlight = 8
	c := proctest.Start(t, proctest.Options{Args: append([]string{
		"--max-in-flight", strconv.Itoa(inFlight), "--memory-limit", "1GiB",
	}, Steady...)})
	leader := c.Leader()
	over := NewFlood(leader)
	w := watch(c)
	stop := over.Start("over", 16*inFlight)
	overloaded := func(refusals int) {
		t.Helper()
		proctest.Eventually(t, "the node accepts writes and refuses others", func() error {
			if accepted, refused := over.Counts(); accepted < 100 || refused < refusals {
				return fmt.Errorf("%d accepted, %d refused", accepted, refused)
			}
			return nil
		})
	}
	overloaded(100)
	if err := setLimits(leader, nil); err != nil {
		t.Errorf("the limits could not be set during the overload: %v", err)
	}
	_, refused := over.Counts()
	overloaded(refused + 100) // the overload has lasted until now
	stop()
	w.end(t)
	over.Report(t, "overload")
	Put(leader, "afterwards", "x")
	verifyAccepted(t, c, over.Accepted)
}

// verifyAccepted checks that each accepted document is listed once by every node.
func verifyAccepted(t *testing.T, c *proctest.Cluster, accepted map[string]bool) {
	t.Helper()
	for _, n := range c.Nodes {
		have := listIDs(t, n)
		lost := 0
		for id := range accepted {
			if have[id] != 1 {
				lost++
			}
		}
		if lost > 0 {
			t.Errorf("%s: %d of %d accepted documents are missing or listed twice", n.ID, lost, len(accepted))
		}
	}
}

// listIDs lists all documents of a node, and returns how often each id occurs.
func listIDs(t *testing.T, n *proctest.Node) map[string]int {
	t.Helper()
	ids := map[string]int{}
	query := "?limit=1000&consistency=linearizable"
	for {
		var page struct {
			Items      []struct{ ID string }
			NextCursor string `json:"next_cursor"`
		}
		n.Must(http.StatusOK, http.MethodGet, Docs+query, nil, &page)
		for _, item := range page.Items {
			ids[item.ID]++
		}
		if page.NextCursor == "" {
			return ids
		}
		query = "?limit=1000&consistency=linearizable&cursor=" + page.NextCursor
	}
}

// setLimits replaces the rate limits of the cluster.
func setLimits(n *proctest.Node, limits []wire.RateLimit) error {
	if limits == nil {
		limits = []wire.RateLimit{}
	}
	answer, err := n.Do(context.Background(), http.MethodPut, "/v1/cluster/limits", wire.Limits{RateLimits: limits})
	if err == nil && answer.Status != http.StatusOK {
		err = fmt.Errorf("status %d: %.300s", answer.Status, answer.Body)
	}
	return err
}

// A rate limit applies to writes through any node, also after a change of the leader.
func TestRateLimits(t *testing.T) {
	BuildPrograms(t)
	c := proctest.Start(t, proctest.Options{Args: Steady}) // another leader would allow another burst
	Put(c.Nodes[0], "before", "x")
	follower := c.Followers()[0]
	limits := []wire.RateLimit{{Scope: "collection", Name: "e2e", WritesPerSecond: 0.01, Burst: 5}}
	if err := setLimits(follower, limits); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		proctest.Eventually(t, n.ID+" knows the limits", func() error {
			var got wire.Limits
			n.Must(http.StatusOK, http.MethodGet, "/v1/cluster/limits", nil, &got)
			if len(got.RateLimits) != 1 || got.RateLimits[0] != limits[0] {
				return fmt.Errorf("%+v", got)
			}
			return nil
		})
	}
	limited(t, c, "first", 5)
	// Another collection has no limit, and reads have none.
	body := map[string]any{"content": "x"}
	c.Nodes[1].Must(http.StatusCreated, http.MethodPut, "/v1/collections/other/docs/x", body, nil)
	if err := ReadBack(follower, Document{ID: "before", Content: "x"}, "consistency=linearizable"); err != nil {
		t.Error(err)
	}
	// The new leader has the same limits, with a full burst.
	makeLeader(t, follower)
	limited(t, c, "second", 5)
	if err := setLimits(c.Nodes[0], nil); err != nil {
		t.Fatal(err)
	}
	proctest.Eventually(t, "the limits are lifted", func() error {
		answer, err := TryPut(c.Nodes[0], "lifted", "x")
		if err == nil && answer.Status >= 300 {
			err = fmt.Errorf("status %d: %.300s", answer.Status, answer.Body)
		}
		return err
	})
}

// limited writes 30 documents through all nodes in turn. Only the burst may be accepted; the others
// must be refused with 429 rate_limited.
func limited(t *testing.T, c *proctest.Cluster, prefix string, burst int) {
	t.Helper()
	var accepted, refused atomic.Int64
	proctest.InParallel(t, 4, 30, func(i int) error {
		n, id := c.Nodes[i%len(c.Nodes)], fmt.Sprintf("%s-%d", prefix, i)
		answer, err := TryPut(n, id, "x")
		// After a change of the leader, a node may not know the new one at once. Such a write was not applied.
		for end := time.Now().Add(proctest.Timeout); err == nil && answer.Problem().Code == wire.CodeNoLeader &&
			time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
			answer, err = TryPut(n, id, "x")
		}
		if err != nil {
			return err
		}
		p := answer.Problem()
		switch {
		case answer.Status == http.StatusCreated:
			accepted.Add(1)
			return nil
		case answer.Status != http.StatusTooManyRequests || p.Code != wire.CodeRateLimited || p.Reason != "rate_limited":
			return fmt.Errorf("status %d: %.300s", answer.Status, answer.Body)
		}
		refused.Add(1)
		if fault := BadRefusal(answer); fault != "" {
			return errors.New(fault)
		}
		return nil
	})
	if accepted.Load() != int64(burst) || refused.Load() != int64(30-burst) {
		t.Errorf("%s: %d accepted and %d refused; the burst is %d", prefix, accepted.Load(), refused.Load(), burst)
	}
}

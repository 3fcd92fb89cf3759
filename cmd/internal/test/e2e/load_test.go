package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

var workflowFlags = []string{
	"bench", "embed-workflows", "--quiet", "-o", "json", "--docs", "600",
	"--snippets", "10", "--snippet-bytes", "1024", "--dim", "256", "--think", "50ms",
}

// startWorkflows runs `snipctl bench embed-workflows` against the cluster. The returned function
// waits for its result.
func startWorkflows(t *testing.T, c *proctest.Cluster, more ...string) func() *bench.WorkflowResult {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	t.Cleanup(cancel)
	args := append([]string{"--endpoints", strings.Join(proctest.URLs(c.Nodes), ",")}, workflowFlags...)
	cmd := exec.CommandContext(ctx, proctest.Binary(t, "snipctl"), append(args, more...)...)
	var out, errOut bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &errOut
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	return func() *bench.WorkflowResult {
		t.Helper()
		err := <-done
		var report struct{ Runs []*bench.WorkflowResult }
		if jsonErr := json.Unmarshal(out.Bytes(), &report); jsonErr != nil || len(report.Runs) != 1 {
			t.Fatalf("snipctl bench: %v, %v\n%s\n%s", err, jsonErr, out.String(), errOut.String())
		}
		if err != nil {
			t.Errorf("snipctl bench ended with %v: %s", err, errOut.String())
		}
		return report.Runs[0]
	}
}

// checkWorkflows checks that every workflow was completed, and that every node has each document once.
func checkWorkflows(t *testing.T, c *proctest.Cluster, r *bench.WorkflowResult) {
	t.Helper()
	w := r.Workflow
	t.Logf("%d workflows, %.0f/s; p99 of create %.0f ms, of embed %.0f ms; retries %v; %d replayed",
		w.Count, w.PerSecond, r.Create.P99, r.Embed.P99, r.Retries, r.Replayed)
	if w.Failed != 0 || w.Count != r.Jobs {
		t.Errorf("%d of %d workflows failed: %v %q", w.Failed, r.Jobs, r.Errors, r.Examples)
	}
	if len(r.Nodes) != len(c.Nodes) {
		t.Fatalf("the verification is %+v", r.Nodes)
	}
	for _, n := range r.Nodes {
		if n.Documents != w.Count || !n.OK() {
			t.Errorf("%s: %d documents of %d, %d lost, %d wrong, %d duplicated: %q",
				n.ID, n.Documents, w.Count, n.Lost, n.Wrong, n.Duplicated, n.Examples)
		}
	}
}

func TestWorkflowsWhileTheLeaderIsKilled(t *testing.T) {
	skipIfShort(t)
	c := proctest.Start(t, proctest.Options{TLS: true})
	_, token := c.Nodes[0].Credentials()
	wait := startWorkflows(t, c, "--docs", "800", "--collection", "killed", "--certs-dir", c.CertsDir(), "--token", token)
	waitDocuments(t, c.Nodes[0], "killed", 200)
	leader := c.Leader()
	leader.Kill()
	c.Leader()
	leader.Start()
	leader.WaitReady()
	checkWorkflows(t, c, wait())
}

// A follower hangs, with its connections open. Clients and nodes don't wait for it for long.
func TestWorkflowsWhileAFollowerHangs(t *testing.T) {
	skipIfShort(t)
	c := proctest.Start(t, proctest.Options{})
	leader := c.Leader()
	follower := c.Followers()[0]
	wait := startWorkflows(t, c, "--docs", "600", "--collection", "stopped")
	waitDocuments(t, leader, "stopped", 200)
	follower.Signal(syscall.SIGSTOP)
	waitDocuments(t, leader, "stopped", 450)
	follower.Signal(syscall.SIGCONT)
	checkWorkflows(t, c, wait())
}

// waitDocuments waits until a collection has so many documents.
func waitDocuments(t *testing.T, n *proctest.Node, collection string, want int) {
	t.Helper()
	proctest.Eventually(t, fmt.Sprintf("%s has %d documents", n.ID, want), func() error {
		answer, err := n.Do(context.Background(), http.MethodGet, "/v1/collections/"+collection, nil)
		if err != nil {
			return err
		}
		var c wire.Collection
		if err := answer.JSON(&c); err != nil {
			return err
		}
		if int(c.Documents) < want {
			return fmt.Errorf("status %d, %d documents", answer.Status, c.Documents)
		}
		return nil
	})
}

// flood writes documents from several clients at once, and checks how an overloaded node refuses them.
type flood struct {
	node  *proctest.Node
	bytes int // of each document

	mu       sync.Mutex // guards what follows
	accepted map[string]bool
	refused  map[string]int // by status, code and reason
	wrong    []string
}

func newFlood(n *proctest.Node) *flood {
	return &flood{node: n, bytes: 1 << 10, accepted: map[string]bool{}, refused: map[string]int{}}
}

// start writes as fast as possible until stop is called.
func (f *flood) start(prefix string, clients int) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var load sync.WaitGroup
	load.Go(func() {
		load := bench.Load{Workers: clients, Duration: proctest.Timeout}
		load.Run(ctx, func(_ context.Context, _ int, n int64, _ time.Time) {
			f.write(context.Background(), fmt.Sprintf("%s-%d", prefix, n), bench.Text(1, n, 0, f.bytes))
		}, nil)
	})
	return func() {
		cancel()
		load.Wait()
	}
}

// counts returns how many writes were accepted and refused.
func (f *flood) counts() (accepted, refused int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, n := range f.refused {
		refused += n
	}
	return len(f.accepted), refused
}

func (f *flood) write(ctx context.Context, id, content string) {
	answer, err := f.node.Do(ctx, http.MethodPut, docs+"/"+id, map[string]any{"content": content})
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case err != nil:
		f.complain("%s: %v", id, err)
	case answer.Status == http.StatusCreated:
		f.accepted[id] = true
	default:
		p := answer.Problem()
		f.refused[fmt.Sprintf("%d %s %s", answer.Status, p.Code, p.Reason)]++
		if fault := badRefusal(answer); fault != "" {
			f.complain("%s: %s: %.300s", id, fault, answer.Body)
		}
	}
}

func (f *flood) complain(format string, args ...any) {
	if len(f.wrong) < 10 {
		f.wrong = append(f.wrong, fmt.Sprintf(format, args...))
	}
}

// badRefusal returns what is wrong with the answer of a node that refuses a write because of
// overload, "" if nothing is.
func badRefusal(answer *proctest.Answer) string {
	p := answer.Problem()
	after, err := strconv.Atoi(answer.Header.Get("Retry-After"))
	switch {
	case answer.Status != http.StatusTooManyRequests && answer.Status != http.StatusServiceUnavailable:
		return fmt.Sprintf("status %d", answer.Status)
	case err != nil || after < 1:
		return fmt.Sprintf("Retry-After is %q", answer.Header.Get("Retry-After"))
	case p.Outcome != "not_applied":
		return fmt.Sprintf("the outcome is %q", p.Outcome)
	case p.Reason == "" || p.Status != answer.Status:
		return "there is no reason"
	}
	return ""
}

func (f *flood) report(t *testing.T, what string) {
	t.Helper()
	accepted, refused := f.counts()
	t.Logf("%s: %d accepted, %d refused %v", what, accepted, refused, f.refused)
	for _, text := range f.wrong {
		t.Errorf("%s: %s", what, text)
	}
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
	skipIfShort(t)
	const inFlight = 8
	c := proctest.Start(t, proctest.Options{Args: append([]string{
		"--max-in-flight", strconv.Itoa(inFlight), "--memory-limit", "1GiB",
	}, steady...)})
	leader := c.Leader()
	over := newFlood(leader)
	w := watch(c)
	stop := over.start("over", 16*inFlight)
	overloaded := func(refusals int) {
		t.Helper()
		proctest.Eventually(t, "the node accepts writes and refuses others", func() error {
			if accepted, refused := over.counts(); accepted < 100 || refused < refusals {
				return fmt.Errorf("%d accepted, %d refused", accepted, refused)
			}
			return nil
		})
	}
	overloaded(100)
	if err := setLimits(leader, nil); err != nil {
		t.Errorf("the limits could not be set during the overload: %v", err)
	}
	_, refused := over.counts()
	overloaded(refused + 100) // the overload has lasted until now
	stop()
	w.end(t)
	over.report(t, "overload")
	put(leader, "afterwards", "x")
	verifyAccepted(t, c, over.accepted)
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
		n.Must(http.StatusOK, http.MethodGet, docs+query, nil, &page)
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
	skipIfShort(t)
	c := proctest.Start(t, proctest.Options{Args: steady}) // another leader would allow another burst
	put(c.Nodes[0], "before", "x")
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
	if err := readBack(follower, document{"before", "x", 0}, "consistency=linearizable"); err != nil {
		t.Error(err)
	}
	// The new leader has the same limits, with a full burst.
	makeLeader(t, follower)
	limited(t, c, "second", 5)
	if err := setLimits(c.Nodes[0], nil); err != nil {
		t.Fatal(err)
	}
	proctest.Eventually(t, "the limits are lifted", func() error {
		answer, err := tryPut(c.Nodes[0], "lifted", "x")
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
		answer, err := tryPut(n, id, "x")
		// After a change of the leader, a node may not know the new one at once. Such a write was not applied.
		for end := time.Now().Add(proctest.Timeout); err == nil && answer.Problem().Code == wire.CodeNoLeader &&
			time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
			answer, err = tryPut(n, id, "x")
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
		if fault := badRefusal(answer); fault != "" {
			return errors.New(fault)
		}
		return nil
	})
	if accepted.Load() != int64(burst) || refused.Load() != int64(30-burst) {
		t.Errorf("%s: %d accepted and %d refused; the burst is %d", prefix, accepted.Load(), refused.Load(), burst)
	}
}

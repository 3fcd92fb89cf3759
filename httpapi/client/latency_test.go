package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// illness is how a node of a timedCluster behaves.
type illness struct {
	distance  time.Duration // delays every response
	lag       time.Duration // delays requests that name a consistency
	work      time.Duration // delays everything but probes
	old       bool          // /readyz takes no parameters
	forgotten bool          // calls hang until the idle connections are closed
	serial    bool          // probes hang during a call, as with a limit of one connection
	unready   bool          // everything is refused
}

// timedCluster is an HTTP transport that simulates the nodes a, b and c, using the fake clock of synctest.
type timedCluster struct {
	mu     sync.Mutex
	nodes  map[string]illness
	calls  map[string]int // by node
	keys   map[string]bool
	probes int
	latest *http.Request // the latest call
}

func withTimedCluster(t *testing.T, test func(*testing.T, *timedCluster, *Client)) {
	synctest.Test(t, func(t *testing.T) {
		c := &timedCluster{nodes: map[string]illness{}}
		c.set("", illness{})
		test(t, c, mustNew(t, []string{"a", "b", "c"}, Options{HTTPClient: &http.Client{Transport: c}}))
	})
}

// set gives an illness to the named nodes ("ab" means a and b), and resets the request counts.
func (c *timedCluster) set(nodes string, ill illness) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, node := range nodes {
		c.nodes[string(node)] = ill
	}
	c.calls = map[string]int{}
	c.keys = map[string]bool{}
}

func (c *timedCluster) CloseIdleConnections() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for node, ill := range c.nodes {
		ill.forgotten = false
		c.nodes[node] = ill
	}
}

func (c *timedCluster) RoundTrip(r *http.Request) (*http.Response, error) {
	httptrace.ContextClientTrace(r.Context()).WroteHeaders()
	isProbe := r.URL.Path == "/readyz"
	c.mu.Lock()
	ill := c.nodes[r.URL.Host]
	wait := ill.distance
	if isProbe {
		c.probes++
		if ill.serial && c.latest.URL.Host == r.URL.Host && c.latest.Context().Err() == nil {
			wait = time.Hour
		}
	} else {
		c.latest = r
		c.calls[r.URL.Host]++
		c.keys[r.Header.Get(wire.HeaderIdempotencyKey)] = true
		wait += ill.work
	}
	c.mu.Unlock()
	w := httptest.NewRecorder()
	timeout, _ := time.ParseDuration(r.Header.Get(wire.HeaderTimeout))
	switch {
	case ill.unready:
		writeProblem(w, wire.CodeNotReady, "", 0, "")
	case ill.forgotten && !isProbe:
		wait = time.Hour
	case !r.URL.Query().Has(wire.ParamConsistency):
	case ill.old && isProbe:
		w.WriteHeader(http.StatusBadRequest)
	case ill.lag > timeout:
		wait += timeout
		writeProblem(w, wire.CodeBehind, "", 0, "")
	default:
		wait += ill.lag
	}
	if !sleep(r.Context(), wait) {
		return nil, context.Cause(r.Context())
	}
	if w.Code == http.StatusOK {
		_, _ = io.WriteString(w, `{"id":"d","line":1,"status":200}`+"\n")
	}
	return w.Result(), nil
}

// timeReads makes default reads, 100 ms apart, and returns the sum of their times.
func timeReads(t *testing.T, cl *Client, count int) (sum time.Duration) {
	t.Helper()
	for range count {
		begun := time.Now()
		if _, _, err := cl.GetDocument(t.Context(), "c", "d"); err != nil {
			t.Fatal(err)
		}
		sum += time.Since(begun)
		time.Sleep(100 * time.Millisecond) // on the clock of the test
	}
	return sum
}

func TestReadsAvoidAnIllNodeUntilItRecovers(t *testing.T) {
	for name, test := range map[string]struct {
		illness
		cost time.Duration
	}{
		"frozen":             {illness{distance: time.Hour}, 2200 * time.Millisecond},
		"frozen and old":     {illness{distance: time.Hour, old: true}, 2200 * time.Millisecond},
		"far":                {illness{distance: 80 * time.Millisecond}, 160 * time.Millisecond},
		"far and old":        {illness{distance: 80 * time.Millisecond, old: true}, 160 * time.Millisecond},
		"a little behind":    {illness{lag: 300 * time.Millisecond}, 600 * time.Millisecond},
		"far behind":         {illness{lag: time.Hour}, 2200 * time.Millisecond},
		"far behind and old": {illness{lag: time.Hour, old: true}, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withTimedCluster(t, func(t *testing.T, c *timedCluster, cl *Client) {
				c.set("a", test.illness)
				if took := timeReads(t, cl, 290); took > test.cost || min(c.calls["b"], c.calls["c"]) < 140 {
					t.Errorf("the reads took %v, and went to %v", took, c.calls)
				}
				c.set("a", illness{})
				timeReads(t, cl, 60)
				if c.calls["a"] < 10 {
					t.Errorf("after the recovery, the reads went to %v", c.calls)
				}
			})
		})
	}
}

func TestEqualNodesShareReadsAndAreNotLeft(t *testing.T) {
	for name, ill := range map[string]illness{
		"healthy":       {distance: time.Millisecond},
		"far":           {distance: 300 * time.Millisecond},
		"busy":          {distance: 4 * time.Second},
		"long searches": {work: 8 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withTimedCluster(t, func(t *testing.T, c *timedCluster, cl *Client) {
				c.set("abc", ill)
				took := timeReads(t, cl, 90)
				if took != 90*(ill.distance+ill.work) || min(c.calls["a"], c.calls["b"], c.calls["c"]) < 25 {
					t.Errorf("the reads took %v, and went to %v", took, c.calls)
				}
				if name == "healthy" && c.probes > 0 {
					t.Errorf("%d probes were sent", c.probes)
				}
			})
		})
	}
}

func TestOnlyRepeatableWritesLeaveASilentLeader(t *testing.T) {
	withTimedCluster(t, func(t *testing.T, c *timedCluster, cl *Client) {
		freezeLeader := func() time.Time {
			c.set("abc", illness{})
			if _, err := put(cl); err != nil {
				t.Fatal(err)
			}
			c.set(strings.TrimPrefix(cl.Leader(), "http://"), illness{distance: time.Hour})
			return time.Now()
		}
		begun := freezeLeader()
		if _, err := put(cl); err != nil || time.Since(begun) > 3*time.Second || len(c.keys) != 1 {
			t.Errorf("a put took %v, with the keys %v: %v", time.Since(begun), c.keys, err)
		}
		begun = freezeLeader()
		_, err := cl.Import(t.Context(), "c", strings.NewReader(`{"id":"d"}`), ImportOptions{})
		if err != nil || time.Since(begun) > 3*time.Second {
			t.Errorf("an import took %v: %v", time.Since(begun), err)
		}
		begun = freezeLeader()
		_, _, err = cl.PutDocument(t.Context(), "c", "d", content("x"), WithoutIdempotencyKey())
		if !OutcomeUnknown(err) || time.Since(begun) != DefaultTimeout/3 || len(c.calls) != 1 {
			t.Errorf("a put without a key took %v, and went to %v: %v", time.Since(begun), c.calls, err)
		}
	})
}

func TestCallsWithShortDeadlinesFindAFrozenNode(t *testing.T) {
	withTimedCluster(t, func(t *testing.T, c *timedCluster, cl *Client) {
		c.set("a", illness{distance: time.Hour})
		for range 300 {
			ctx, cancel := context.WithTimeout(t.Context(), 400*time.Millisecond)
			_, _, _ = cl.GetDocument(ctx, "c", "d")
			cancel()
		}
		if c.calls["a"] > 5 {
			t.Errorf("the reads went to %v", c.calls)
		}
	})
}

func TestForgottenConnectionsCostOneRetry(t *testing.T) {
	withTimedCluster(t, func(t *testing.T, c *timedCluster, cl *Client) {
		c.set("abc", illness{forgotten: true})
		if took := timeReads(t, cl, 10); took != DefaultTimeout/3 {
			t.Errorf("the reads took %v", took)
		}
	})
}

func TestASearchThatBlocksProbesStillEnds(t *testing.T) {
	for _, maxAttempts := range []int{1, DefaultMaxAttempts} {
		withTimedCluster(t, func(t *testing.T, c *timedCluster, cl *Client) {
			cl.core.opts.MaxAttempts = maxAttempts
			c.set("abc", illness{work: 8 * time.Second, serial: true})
			timeReads(t, cl, 3)
		})
	}
}

func TestABusyNodeIsTriedIfTheOthersKeepRefusing(t *testing.T) {
	withTimedCluster(t, func(t *testing.T, c *timedCluster, cl *Client) {
		c.set("a", illness{unready: true})
		c.set("bc", illness{distance: 3 * time.Second})
		timeReads(t, cl, 5)
	})
}

// slowImporter is a cluster whose nodes send one result of an import each second, and fail their probes meanwhile.
type slowImporter struct {
	*timedCluster
	imports int
}

func (c *slowImporter) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path == "/readyz" {
		return c.timedCluster.RoundTrip(r)
	}
	c.imports++
	c.set(r.URL.Host, illness{distance: time.Hour})
	body, _ := io.ReadAll(r.Body)
	results, w := io.Pipe()
	go func() {
		for line := 1; line <= strings.Count(string(body), "\n") && sleep(r.Context(), time.Second); line++ {
			_, _ = fmt.Fprintf(w, `{"id":"d","line":%d,"status":200}`+"\n", line)
		}
		w.CloseWithError(context.Cause(r.Context()))
	}()
	return &http.Response{StatusCode: http.StatusOK, Body: results}, nil
}

func TestAnImportThatGetsResultsStaysAtItsNode(t *testing.T) {
	withTimedCluster(t, func(t *testing.T, c *timedCluster, cl *Client) {
		nodes := &slowImporter{timedCluster: c}
		cl.core.http.Transport = nodes
		input := strings.NewReader(strings.Repeat(`{"id":"d"}`+"\n", 8))
		if _, err := cl.Import(t.Context(), "c", input, ImportOptions{}); err != nil || nodes.imports != 1 {
			t.Errorf("the import took %d requests: %v", nodes.imports, err)
		}
	})
}

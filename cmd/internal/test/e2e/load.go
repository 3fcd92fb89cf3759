package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
	"github.com/snipdb/snipdb/httpapi/wire"
)

var workflowFlags = []string{
	"bench", "embed-workflows", "--quiet", "-o", "json", "--docs", "600",
	"--snippets", "10", "--snippet-bytes", "1024", "--dim", "256", "--think", "50ms",
}

// StartWorkflows runs `snipctl bench embed-workflows` against the cluster. The returned function
// waits for its result.
func StartWorkflows(t *testing.T, c *proctest.Cluster, more ...string) func() *bench.WorkflowResult {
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

// CheckWorkflows checks that every workflow was completed, and that every node has each document once.
func CheckWorkflows(t *testing.T, c *proctest.Cluster, r *bench.WorkflowResult) {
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

// WaitDocuments waits until a collection has so many documents.
func WaitDocuments(t *testing.T, n *proctest.Node, collection string, want int) {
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
	Bytes int // of each document

	Mu       sync.Mutex // guards what follows
	Accepted map[string]bool
	Refused  map[string]int // by status, code and reason
	wrong    []string
}

func NewFlood(n *proctest.Node) *flood {
	return &flood{node: n, Bytes: 1 << 10, Accepted: map[string]bool{}, Refused: map[string]int{}}
}

// Start writes as fast as possible until stop is called.
func (f *flood) Start(prefix string, clients int) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var load sync.WaitGroup
	load.Go(func() {
		load := bench.Load{Workers: clients, Duration: proctest.Timeout}
		load.Run(ctx, func(_ context.Context, _ int, n int64, _ time.Time) {
			f.write(context.Background(), fmt.Sprintf("%s-%d", prefix, n), bench.Text(1, n, 0, f.Bytes))
		}, nil)
	})
	return func() {
		cancel()
		load.Wait()
	}
}

// Counts returns how many writes were accepted and refused.
func (f *flood) Counts() (accepted, refused int) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	for _, n := range f.Refused {
		refused += n
	}
	return len(f.Accepted), refused
}

func (f *flood) write(ctx context.Context, id, content string) {
	answer, err := f.node.Do(ctx, http.MethodPut, Docs+"/"+id, map[string]any{"content": content})
	f.Mu.Lock()
	defer f.Mu.Unlock()
	switch {
	case err != nil:
		f.complain("%s: %v", id, err)
	case answer.Status == http.StatusCreated:
		f.Accepted[id] = true
	default:
		p := answer.Problem()
		f.Refused[fmt.Sprintf("%d %s %s", answer.Status, p.Code, p.Reason)]++
		if fault := BadRefusal(answer); fault != "" {
			f.complain("%s: %s: %.300s", id, fault, answer.Body)
		}
	}
}

func (f *flood) complain(format string, args ...any) {
	if len(f.wrong) < 10 {
		f.wrong = append(f.wrong, fmt.Sprintf(format, args...))
	}
}

// BadRefusal returns what is wrong with the answer of a node that refuses a write because of
// overload, "" if nothing is.
func BadRefusal(answer *proctest.Answer) string {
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

func (f *flood) Report(t *testing.T, what string) {
	t.Helper()
	accepted, refused := f.Counts()
	t.Logf("%s: %d accepted, %d refused %v", what, accepted, refused, f.Refused)
	for _, text := range f.wrong {
		t.Errorf("%s: %s", what, text)
	}
}

// StartLoad starts clients that make calls of all kinds.
func StartLoad(t *testing.T, c *proctest.Cluster) *workload.Workload {
	t.Helper()
	load := workload.New(t, c.Nodes, workload.Options{})
	load.Start()
	return load
}

// EndLoad stops the clients and checks everything that they saw.
func EndLoad(t *testing.T, c *proctest.Cluster, load *workload.Workload) {
	t.Helper()
	load.Finish(30 * time.Second)
	verdict := load.Verify(c.Nodes...)
	for _, check := range verdict.Checks {
		t.Logf("%s: %d, violations %d", check.What, check.Looked, check.Wrong)
	}
	const most = 10
	for _, v := range verdict.Violations[:min(most, len(verdict.Violations))] {
		t.Error(v)
	}
}

// WriteUnderLoad returns the body of a write's response. Under load, a write may be shed or meet an election, so it is
// retried with its idempotency key.
func WriteUnderLoad(t *testing.T, n *proctest.Node, method, path string, in any, key string, wantStatus int) string {
	t.Helper()
	var body string
	proctest.Eventually(t, n.ID+" answers "+method+" "+path, func() error {
		answer, err := n.Do(t.Context(), method, path, in, wire.HeaderIdempotencyKey, key)
		if err != nil {
			return err
		}
		if answer.Status == http.StatusServiceUnavailable || answer.Status == http.StatusGatewayTimeout {
			return fmt.Errorf("status %d: %s", answer.Status, answer.Body)
		}
		if answer.Status != wantStatus {
			t.Fatalf("%s %s at %s: status %d, want %d: %.500s",
				method, path, n.ID, answer.Status, wantStatus, answer.Body)
		}
		body = string(answer.Body)
		return nil
	})
	return body
}

package bench

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

func workflows() Workflows {
	return Workflows{
		Workers: 8, Jobs: 40, Snippets: 3, SnippetBytes: 100, Dimension: 8,
		Seed: 7, Verify: true, VerifyWait: 2 * time.Second,
	}
}

func TestWorkflows(t *testing.T) {
	n := newNode(t)
	// Refuse the first write of every fifth document. If every fifth write was refused, a document could
	// be refused until its client gives up.
	refused := map[string]bool{}
	n.refuse = func(id string, _ int) int {
		if last := id[len(id)-1]; (last == '0' || last == '5') && !refused[id] {
			refused[id] = true
			return 503
		}
		return 0
	}
	result, err := workflows().Run(t.Context(), n.env(t))
	if err != nil {
		t.Fatal(err)
	}
	if !result.OK() || result.Workflow.Count != 40 || result.Workflow.Failed != 0 ||
		result.Create.Count != 40 || result.Embed.Count != 40 {
		t.Errorf("got %+v", result)
	}
	if result.Retries["503 overloaded"] != int64(len(refused)) || len(refused) == 0 {
		t.Errorf("counted %v, there were %d refusals", result.Retries, len(refused))
	}
	if len(result.Nodes) != 1 || result.Nodes[0].Documents != 40 {
		t.Errorf("verification %+v", result.Nodes)
	}
}

func TestWorkflowsInACollectionWithIDsPerOwner(t *testing.T) {
	n := newNode(t)
	n.collection = &wire.Collection{Name: "memory", IDs: wire.IDsPerOwner}
	w := workflows()
	w.Collection = "memory"
	result, err := w.Run(t.Context(), n.env(t))
	if err != nil {
		t.Fatal(err)
	}
	if !result.OK() || len(result.Nodes) != 1 || result.Nodes[0].Documents != 40 {
		t.Errorf("%d workflows failed, verification %+v", result.Workflow.Failed, result.Nodes)
	}
}

func TestFailedWorkflows(t *testing.T) {
	n := newNode(t)
	n.refuse = func(id string, _ int) int {
		if strings.HasSuffix(id, "-0000003") {
			return 422
		}
		return 0
	}
	result, err := workflows().Run(t.Context(), n.env(t))
	if err != nil {
		t.Fatal(err)
	}
	if result.OK() || result.Workflow.Failed != 1 || result.Workflow.Count != 39 ||
		len(result.Examples) != 1 || result.Errors["422 invalid_field"] != 1 {
		t.Errorf("got %+v", result)
	}
	if !result.Nodes[0].OK() {
		t.Errorf("the verification failed: %+v", result.Nodes)
	}
}

func TestVerificationFindsFaults(t *testing.T) {
	third := func(change func(*wire.Document)) func(*node) {
		return func(n *node) {
			n.spoilDoc = func(d *wire.Document) {
				if strings.HasSuffix(d.ID, "-0000003") {
					change(d)
				}
			}
		}
	}
	for name, c := range map[string]struct {
		spoil                   func(*node)
		lost, wrong, duplicated int64
	}{
		"a lost document":    {spoil: third(func(d *wire.Document) { d.ID = "" }), lost: 1},
		"a changed text":     {spoil: third(func(d *wire.Document) { d.Snippets[1].Content += "x" }), wrong: 1},
		"a changed hash":     {spoil: third(func(d *wire.Document) { d.Snippets[1].ContentHash = "00" }), wrong: 1},
		"a lost snippet":     {spoil: third(func(d *wire.Document) { d.Snippets = d.Snippets[:2] }), wrong: 1},
		"snippets swapped":   {spoil: third(func(d *wire.Document) { d.Snippets[0], d.Snippets[1] = d.Snippets[1], d.Snippets[0] }), wrong: 1},
		"a lost embedding":   {spoil: third(func(d *wire.Document) { d.Snippets[2].Embedded = false }), wrong: 1},
		"a foreign vector":   {spoil: third(func(d *wire.Document) { d.Snippets[2].VectorBase64 = d.Snippets[1].VectorBase64 }), wrong: 1},
		"another revision":   {spoil: third(func(d *wire.Document) { d.Revision++ }), wrong: 1},
		"missing in listing": {spoil: func(n *node) { n.spoilList = func(l *wire.DocumentList) { l.Items = l.Items[1:] } }, lost: 1},
		"twice in listing": {spoil: func(n *node) {
			n.spoilList = func(l *wire.DocumentList) { l.Items = append(l.Items, l.Items[0]) }
		}, duplicated: 1},
		"unknown in listing": {spoil: func(n *node) {
			n.spoilList = func(l *wire.DocumentList) { l.Items = append(l.Items, wire.Document{ID: "other"}) }
		}, wrong: 1},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			c.spoil(n)
			result, err := workflows().Run(t.Context(), n.env(t))
			if err != nil {
				t.Fatal(err)
			}
			got := result.Nodes[0]
			if result.OK() || len(got.Examples) == 0 {
				t.Errorf("the fault was not reported: %+v", got)
			}
			if got.Lost != c.lost || got.Wrong != c.wrong || got.Duplicated != c.duplicated {
				t.Errorf("got %+v", got)
			}
		})
	}
}

func TestKV(t *testing.T) {
	n := newNode(t)
	k := KV{Workers: 4, Jobs: 200, WriteShare: 0.5, Keys: 20, ValueBytes: 64, Consistency: client.AtIndex(0)}
	result, err := k.Run(t.Context(), n.env(t))
	if err != nil {
		t.Fatal(err)
	}
	if len(result.Errors) > 0 || result.Put.Count+result.Get.Count != 200 ||
		result.Put.Count == 0 || result.Nodes["n1"].Count != result.Get.Count {
		t.Errorf("got %+v", result)
	}
}

func TestOverload_Timed(t *testing.T) {
	testenv.Timed(t)
	n := newNode(t)
	n.refuse = func(_ string, write int) int {
		if write%10 == 9 {
			return 503
		}
		return 0
	}
	// So are some reads, which is no other error either.
	reads := 0
	n.spoilDoc = func(d *wire.Document) {
		if reads++; reads%5 == 0 {
			d.ID = "refused"
		}
	}
	o := Overload{
		PeakClients: []int{1, 2}, PeakTime: 100 * time.Millisecond, Factor: 2, Time: 300 * time.Millisecond, Clients: 16,
		Settle: 300 * time.Millisecond, Timeout: 5 * time.Second, ValueBytes: 64, Keys: 10,
	}
	result, err := o.Run(t.Context(), n.env(t))
	if err != nil {
		t.Fatal(err)
	}
	if result.Peak.Count == 0 || result.Accepted.Count == 0 || len(result.Errors) > 0 ||
		result.Retries["503 overloaded"] == 0 {
		t.Errorf("got %+v", result)
	}
	// This node never recovers, and its Retry-After is 0.
	misses := fmt.Sprint(result.Misses(0.01, time.Second))
	if result.Recovered || result.WithoutRetryAfter == 0 || strings.Count(misses, ";") != 1 {
		t.Errorf("got %+v, misses %s", result, misses)
	}
	if len(result.Memory) != 1 || result.Memory[0].Before != 1<<20 {
		t.Errorf("memory %+v", result.Memory)
	}
	for key, times := range n.keys {
		if times > 1 {
			t.Errorf("%d writes with the key %q: only the first would be applied", times, key)
		}
	}
}

func TestCollectionOfOthersIsNotChanged(t *testing.T) {
	n := newNode(t)
	for _, c := range []wire.Collection{{Name: "notes", Embedder: "local"}, {Name: "notes", Dimension: 3}} {
		n.collection = &c
		w := Workflows{Jobs: 1, Collection: "notes", Snippets: 1, Dimension: 4}
		if _, err := w.Run(t.Context(), n.env(t)); err == nil || n.collection != &c || len(n.docs) > 0 {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestOverloadSaysWhyNothingWasAccepted_Timed(t *testing.T) {
	testenv.Timed(t)
	n := newNode(t)
	n.refuse = func(_ string, write int) int {
		if write > 10 { // the documents that are read
			return 503
		}
		return 0
	}
	o := Overload{PeakClients: []int{1}, PeakTime: 50 * time.Millisecond, Clients: 1, Timeout: time.Second, ValueBytes: 8, Keys: 10}
	if _, err := o.Run(t.Context(), n.env(t)); err == nil || !strings.Contains(err.Error(), "503 overloaded") {
		t.Error(err)
	}
}

func TestSenderKeepsTheKnownLeader(t *testing.T) {
	looks := 0
	found := ""
	s := &sender{find: func(context.Context) string { looks++; return found }}
	if _, err := s.address(t.Context()); err == nil {
		t.Error("no error without a node")
	}
	for i, next := range []string{"a:1", ""} {
		found, s.looked = next, time.Time{}
		for range 3 {
			if leader, err := s.address(t.Context()); err != nil || leader != "a:1" || looks != i+2 {
				t.Errorf("looked %d times, want %d; the leader is %q, %v", looks, i+2, leader, err)
			}
		}
	}
}

// If a server hangs for a while, the latency of all jobs that were due in that time must show it, not only
// that of the jobs that were running.
func TestOpenLoopLatencyIncludesWaiting(t *testing.T) {
	var once sync.Once
	rec := NewRecorder()
	const pause = 400 * time.Millisecond
	load := Load{Workers: 2, Jobs: 200, Rate: 400}
	started, _ := load.Run(t.Context(), func(ctx context.Context, _ int, n int64, due time.Time) {
		if n >= 20 {
			once.Do(func() { sleep(ctx, pause) })
		}
		if n == 21 { // the other worker hangs too
			sleep(ctx, pause)
		}
		rec.Done(time.Since(due))
	}, nil)
	s := rec.Summary(time.Second)
	if started != 200 || s.Count != 200 {
		t.Fatalf("started %d, recorded %d", started, s.Count)
	}
	// Only two jobs hang, but about 160 start late.
	if s.P50 < 10 {
		t.Errorf("p50 is %.1f ms: it does not include the waiting time", s.P50)
	}
}

func TestLoadIsBounded(t *testing.T) {
	t.Run("by count", func(t *testing.T) {
		var n atomic.Int64
		started, _ := Load{Workers: 7, Jobs: 100}.Run(t.Context(), func(context.Context, int, int64, time.Time) {
			n.Add(1)
		}, nil)
		if started != 100 || n.Load() != 100 {
			t.Errorf("started %d, ran %d", started, n.Load())
		}
	})
	t.Run("by time", func(t *testing.T) {
		_, took := Load{Workers: 3, Duration: 50 * time.Millisecond}.Run(
			t.Context(), func(ctx context.Context, _ int, _ int64, _ time.Time) { sleep(ctx, time.Millisecond) },
			nil,
		)
		if took < 50*time.Millisecond || took > 5*time.Second {
			t.Errorf("took %s", took)
		}
	})
	t.Run("by the context", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		started, _ := Load{Workers: 1, Rate: 10, Jobs: 1000}.Run(ctx, func(context.Context, int, int64, time.Time) {
			cancel()
		}, nil)
		if started != 1 {
			t.Errorf("started %d", started)
		}
	})
}

func TestDataIsReproducible(t *testing.T) {
	first, again := Text(1, 2, 3, 500), Text(1, 2, 3, 500)
	if first != again || len(first) != 500 {
		t.Error("the same arguments give another text")
	}
	if Text(1, 2, 3, 50) == Text(1, 2, 4, 50) || Text(1, 2, 3, 50) == Text(1, 3, 3, 50) ||
		Text(1, 2, 3, 50) == Text(2, 2, 3, 50) {
		t.Error("different arguments give the same text")
	}
	v := Vector("a text", 64)
	if err := v.Validate(); err != nil || !sameVector(v, v.Normalize()) || sameVector(v, Vector("another", 64)) {
		t.Errorf("vector: %v", err)
	}
}

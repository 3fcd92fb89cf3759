package shards

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// startTwoShards returns the addresses of a node of the default shard and one of shard b, which know each other.
func startTwoShards(t *testing.T) [2]string {
	t.Helper()
	first := startShard(t, io.Discard, "n1")
	second := startShard(t, io.Discard, "n2", "--shard", "b", "--bootstrap-expect", "1", "--join", first)
	both := [2]string{first, second}
	for _, node := range both {
		proctest.Eventually(t, "the node knows both shards", func() error {
			if s := statusAt(t, node); len(s.Shards) != 2 || s.Shards[1].Slots == 0 {
				return ErrNotYet
			}
			return nil
		})
	}
	return both
}

func statusAt(t *testing.T, node string) (s wire.Status) {
	t.Helper()
	response, err := sendTo(t, node, "", shardRequest{http.MethodGet, "/v1/cluster/status", nil})
	if err == nil {
		err = response.JSON(&s)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// The top-level fields of a node's status describe the node's own shard, as in a cluster without shards. The status
// also lists all shards.
func TestStatusOfShards(t *testing.T) {
	t.Parallel()
	both := startTwoShards(t)
	for i, want := range []struct{ node, shard string }{{"n1", "default"}, {"n2", "b"}} {
		s := statusAt(t, both[i])
		if s.Leader != want.node || len(s.Nodes) != 1 || s.Nodes[0].ID != want.node || s.Shard != want.shard {
			t.Errorf("%s: %+v", want.node, s)
		}
		for at, id := range []string{"n1", "n2"} {
			got := s.Shards[at]
			if got.Leader != id || got.Error != "" || !got.Nodes[0].Reachable || got.Nodes[0].ID != id {
				t.Errorf("%s says of the shard of %s: %+v", want.node, id, got)
			}
		}
		metrics := string(nodetest.Request(t, http.MethodGet, both[i]+"/metrics", ""))
		if !strings.Contains(metrics, fmt.Sprintf("snipdb_cluster_is_leader{group=%q} 1", want.shard)) {
			t.Errorf("the metrics of %s don't name the shard %s", want.node, want.shard)
		}
	}
	if a, b := statusAt(t, both[0]), statusAt(t, both[1]); a.ClusterID != b.ClusterID {
		t.Errorf("the nodes say that they belong to clusters %s and %s", a.ClusterID, b.ClusterID)
	}
	learner := startShard(t, io.Discard, "n3", "--learner", "--join", both[0])
	WantText(t, string(nodetest.Request(t, http.MethodGet, learner+"/readyz", "")), `"role":"learner"`)
	for path, want := range map[string]string{
		"/v1/cluster/members/n2":   "node n2 is a member of shard b",
		"/v1/cluster/members/none": "not a member",
	} {
		response, err := sendTo(t, both[0], "", shardRequest{http.MethodDelete, path, nil})
		if err != nil || response.Status < 400 || !strings.Contains(string(response.Body), want) {
			t.Errorf("DELETE %s: %v, %+v", path, err, response)
		}
	}
}

// A node that was started for the wrong shard exits, and says what to do.
func TestWrongShard(t *testing.T) {
	t.Parallel()
	fails := func(want string, args ...string) {
		t.Helper()
		config, _, err := nodetest.LoadConfig(t, "", nil, append([]string{"--node-id", "n9", "--http-addr", "127.0.0.1:0",
			"--raft-addr", "127.0.0.1:0", "--profile", "small"}, args...)...)
		if err == nil {
			ctx, cancel := context.WithTimeout(t.Context(), proctest.Timeout)
			defer cancel()
			err = nodetest.Run(ctx, config, io.Discard)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v, want %q", args, err, want)
		}
	}
	dir := t.TempDir()
	config, _, err := nodetest.LoadConfig(t, "", nil, "--node-id", "n9", "--data-dir", dir, "--http-addr", "127.0.0.1:0",
		"--raft-addr", "127.0.0.1:0", "--profile", "small")
	if err != nil {
		t.Fatal(err)
	}
	_, stop := nodetest.Start(t, config, io.Discard)
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	first := startTwoShards(t)[0]
	for _, advice := range []string{"start the node with --shard default", "restore shard b"} {
		fails(advice, "--data-dir", dir, "--shard", "b", "--join", first)
	}
	for _, dir := range slices.Repeat([]string{t.TempDir()}, 2) { // systemd starts it again
		fails("there is no shard bb, only default, b", "--data-dir", dir, "--shard", "bb", "--join", first)
	}
	for id, shard := range map[string]string{"n1": "default", "n2": "b"} {
		fails("shard "+shard+" has a node "+id+" already", "--data-dir", t.TempDir(), "--node-id", id,
			"--shard", "c", "--bootstrap-expect", "1", "--join", first)
	}
	fails("--shard b needs --join", "--data-dir", t.TempDir(), "--shard", "b")
	fails("--shard may only have letters", "--data-dir", t.TempDir(), "--shard", "b c", "--join", first)
}

// A rate limit applies to the sum of the writes to all shards.
func TestRateLimitOverShards(t *testing.T) {
	t.Parallel()
	both := startTwoShards(t)
	const burst = 400
	limits := wire.Limits{RateLimits: []wire.RateLimit{
		{Scope: "collection", Name: "e2e", WritesPerSecond: 0.001, Burst: burst},
	}}
	response, err := sendTo(t, both[1], "", shardRequest{http.MethodPut, "/v1/cluster/limits", limits})
	if err != nil || response.Status != http.StatusOK {
		t.Fatalf("%v, %+v", err, response)
	}
	ownerIn := func(parity byte) wire.Owner { // two new shards get the even and the odd slots
		for i := 0; ; i++ {
			owner := snippet.Owner{Type: "agent", ID: fmt.Sprint("a", i)}
			if command.Slot("e2e", command.OwnerKey(owner))%2 == parity {
				return wire.Owner(owner)
			}
		}
	}
	var operations []any
	for i := range burst {
		operations = append(operations, map[string]any{
			"op": "put_doc", "id": fmt.Sprint("x", i), "doc": map[string]any{"content": "x", "owner": ownerIn(0)},
		})
	}
	response, err = sendTo(t, both[0], "", shardRequest{
		http.MethodPost, "/v1/collections/e2e/batch", map[string]any{"operations": operations},
	})
	if err != nil || response.Status != http.StatusOK {
		t.Fatalf("%v, %+v", err, response)
	}
	written := 0
	for response.Status != http.StatusTooManyRequests {
		response, err = sendTo(t, both[1], "", shardRequest{http.MethodPost, Docs, map[string]any{
			"content": "x", "owner": ownerIn(1),
		}})
		if err != nil {
			t.Fatal(err)
		}
		written++
	}
	if written >= burst {
		t.Errorf("the other shard took %d writes more", written)
	}
}

// All data of a drained shard moves to the other one.
func TestDrainAShard(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	both := startTwoShards(t)
	drain := func(shard string, want int) {
		t.Helper()
		path := "/v1/cluster/shards/" + shard + "/drain"
		response, err := sendTo(t, both[0], "", shardRequest{http.MethodPost, path, nil})
		if err != nil || response.Status != want {
			t.Errorf("POST %s: %v, %+v, want %d", path, err, response, want)
		}
	}
	const documents = 20
	for i := range documents {
		nodetest.Request(t, http.MethodPut, fmt.Sprintf("%s%s/d%d", both[i%2], Docs, i), `{"content":"x"}`)
	}
	drain("none", http.StatusNotFound)
	drain("default", http.StatusConflict)
	drain("b", http.StatusNoContent)
	proctest.Eventually(t, "shard b is drained", func() error {
		s := statusAt(t, both[0]).Shards
		if s[1].State != wire.ShardDrained || s[0].Documents != documents || s[1].Documents != 0 {
			return fmt.Errorf("%w: %+v", ErrNotYet, s)
		}
		return nil
	})
	proctest.Eventually(t, "load balancers send nothing to its node", func() error {
		response, err := sendTo(t, both[1], "", shardRequest{http.MethodGet, "/readyz", nil})
		if err == nil && !strings.Contains(string(response.Body), "was drained") {
			err = fmt.Errorf("%d %s", response.Status, response.Body)
		}
		return err
	})
	WantText(t, string(nodetest.Request(t, http.MethodGet, both[0]+"/metrics", "")), `snipdb_cluster_ready{group="default"} 1`)
	WantText(t, string(nodetest.Request(t, http.MethodGet, both[1]+"/metrics", "")), `snipdb_cluster_ready{group="b"} 0`)

	// A drained node never gets ready again. That holds up `snipctl wait` only if the node is one of its endpoints.
	remaining, drained := &proctest.Node{URL: both[0]}, &proctest.Node{URL: both[1]}
	if code, out := Snipctl(t, []*proctest.Node{remaining}, "wait"); code != 0 {
		t.Errorf("wait at the remaining shard: exit code %d: %s", code, out)
	}
	code, out := Snipctl(t, []*proctest.Node{remaining, drained}, "wait", "--timeout", "3s")
	if code != 5 {
		t.Errorf("wait at both shards: exit code %d, want 5", code)
	}
	WantText(t, out, "its shard b was drained, so the node can be stopped")
}

// The responses and metrics of a cluster with a single shard don't mention shards.
func TestNoShards(t *testing.T) {
	t.Parallel()
	node := startShard(t, io.Discard, "n1")
	for path, unknown := range map[string]string{
		"/v1/cluster/status": `"shard`, "/v1/cluster/identity": `"shard`, "/metrics": "snipdb_backup_scheduled{",
	} {
		if text := string(nodetest.Request(t, http.MethodGet, node+path, "")); strings.Contains(text, unknown) {
			t.Errorf("GET %s has %s", path, unknown)
		}
	}
	response, err := sendTo(t, node, "", shardRequest{http.MethodPost, "/v1/cluster/shards/b/drain", nil})
	if err != nil || response.Status != http.StatusNotFound {
		t.Errorf("draining a shard: %v, %+v", err, response)
	}
}

// A node that is started with bootstrap flags for a shard that exists must not bootstrap the shard again: it would
// acknowledge writes that the cluster never sees. Nor may a node join with the id of a node in another shard.
func TestNodesThatMayNotTakePart(t *testing.T) {
	t.Parallel()
	both := startTwoShards(t)
	waits := func(why string, args ...string) string {
		t.Helper()
		config, _, err := nodetest.LoadConfig(t, "", nil, append(args, "--data-dir", t.TempDir(), "--http-addr", "127.0.0.1:0",
			"--raft-addr", "127.0.0.1:0", "--profile", "small")...)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), proctest.Timeout)
		defer cancel()
		log := &cancelAt{text: why, cancel: cancel}
		if err := nodetest.Run(ctx, config, log); err != nil || !errors.Is(ctx.Err(), context.Canceled) {
			t.Errorf("%v: %v, %v:\n%s", args, err, ctx.Err(), &log.all)
		}
		return log.all.String()
	}
	log := waits("waiting for a member of a cluster",
		"--node-id", "n3", "--shard", "b", "--bootstrap-expect", "1", "--join", both[0])
	WantText(t, log, "the shard is there already")
	waits("start this node with --shard b", "--node-id", "n3", "--bootstrap-expect", "1", "--join", both[1])
	waits("shard b has a node n2 already", "--node-id", "n2", "--join", both[0])
}

// cancelAt is a log that stops its node when a line contains the text.
type cancelAt struct {
	mu     sync.Mutex
	all    strings.Builder
	text   string
	cancel func()
}

func (c *cancelAt) Write(p []byte) (int, error) {
	if strings.Contains(string(p), c.text) {
		c.cancel()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.all.Write(p)
}

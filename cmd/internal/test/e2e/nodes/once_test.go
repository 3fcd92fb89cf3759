package nodes

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"syscall"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// keyedWrite is a write with an idempotency key, and the first answer to it.
type keyedWrite struct {
	method, path, key string
	body              any
	header            []string

	status int
	answer []byte
}

func (k *keyedWrite) send(n *proctest.Node) (*proctest.Answer, error) {
	header := append([]string{wire.HeaderIdempotencyKey, k.key}, k.header...)
	return n.Do(context.Background(), k.method, k.path, k.body, header...)
}

// replay sends the write again. The node must give the first answer, byte for byte.
func (k *keyedWrite) replay(n *proctest.Node) error {
	answer, err := k.send(n)
	switch {
	case err != nil:
		return err
	case answer.Status != k.status || !bytes.Equal(answer.Body, k.answer):
		return fmt.Errorf("%s %s with key %s at %s: first\n%d %s\nnow\n%d %s",
			k.method, k.path, k.key, n.ID, k.status, k.answer, answer.Status, answer.Body)
	case answer.Header.Get(wire.HeaderReplayed) != "true":
		return fmt.Errorf("%s %s with key %s at %s is not marked as a replay", k.method, k.path, k.key, n.ID)
	}
	return nil
}

// keyedWrites does one write of each kind: some succeed, some are refused.
func keyedWrites(t *testing.T, n *proctest.Node) []*keyedWrite {
	t.Helper()
	Put(n, "once-there", "x")
	type object = map[string]any
	embedding := object{"index": 0, "vector": []float64{1, 2, 3}}
	operations := []object{
		{"op": "put_doc", "id": "batched", "doc": object{"content": "x"}},
		{"op": "delete_doc", "id": "once-there"},
	}
	const once = Docs + "/once"
	writes := []*keyedWrite{
		{key: "post", method: "POST", path: Docs, body: object{"content": "a", "metadata": object{"n": 1}}, status: 201},
		{key: "put", method: "PUT", path: once, body: object{"content": []string{"a", "b"}}, status: 201},
		{key: "put-again", method: "PUT", path: once, body: object{"content": "c"}, status: 200},
		{key: "patch", method: "PATCH", path: once, body: object{"title": "T"}, status: 200},
		{key: "append", method: "PUT", path: once + "/snippets/1", body: object{"content": "d"}, status: 201},
		{key: "embed", method: "PUT", path: once + "/embeddings",
			body: object{"model": "m", "embeddings": []object{embedding}}, status: 200},
		{key: "batch", method: "POST", path: "/v1/collections/e2e/batch", body: object{"operations": operations}, status: 200},
		{key: "delete", method: "DELETE", path: Docs + "/batched", status: 204},
		{key: "stale", method: "PUT", path: once, body: object{"content": "e"},
			header: []string{"If-Match", `"1"`}, status: 412},
		{key: "exists", method: "PUT", path: once, body: object{"content": "e"},
			header: []string{"If-None-Match", "*"}, status: 412},
		{key: "not-found", method: "DELETE", path: Docs + "/never", status: 404},
		{key: "gap", method: "PUT", path: once + "/snippets/9", body: object{"content": "e"}, status: 422},
	}
	for _, k := range writes {
		answer, err := k.send(n)
		if err != nil {
			t.Fatal(err)
		}
		if answer.Status != k.status || answer.Header.Get(wire.HeaderReplayed) != "" {
			t.Fatalf("%s %s: status %d, want %d, replayed %q: %s",
				k.method, k.path, answer.Status, k.status, answer.Header.Get(wire.HeaderReplayed), answer.Body)
		}
		k.answer = answer.Body
	}
	return writes
}

// replayAll sends all writes again to each node, and checks that the answers are the first ones and that
// nothing has changed.
func replayAll(t *testing.T, when string, writes []*keyedWrite, nodes []*proctest.Node) {
	t.Helper()
	before := listIDs(t, nodes[0])
	for _, n := range nodes {
		for _, k := range writes {
			if err := k.replay(n); err != nil {
				t.Errorf("%s: %v", when, err)
			}
		}
		other := *writes[0]
		other.body = map[string]any{"content": "something else"}
		answer, err := other.send(n)
		if err != nil {
			t.Fatal(err)
		}
		p := answer.Problem()
		if answer.Status != http.StatusUnprocessableEntity || p.Code != wire.CodeKeyReused || p.Outcome != "not_applied" {
			t.Errorf("%s: a used key with another body at %s: %d %s", when, n.ID, answer.Status, answer.Body)
		}
	}
	if after := listIDs(t, nodes[0]); fmt.Sprint(before) != fmt.Sprint(after) {
		t.Errorf("%s: the replays changed %v to %v", when, before, after)
	}
}

// A repeated write gets its first answer and changes nothing, also after crashes and on a node whose
// state comes from a snapshot.
func TestRepeatedWritesGetTheFirstAnswer(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Args: SmallLog})
	writes := keyedWrites(t, c.Nodes[0])
	replayAll(t, "at once", writes, c.Nodes)

	leader := c.Leader()
	leader.Kill()
	WaitWritable(t, c, time.Now())
	replayAll(t, "after the leader was killed", writes, c.Others(leader))
	leader.Start()
	leader.WaitReady()

	for _, n := range c.Nodes {
		n.Signal(syscall.SIGKILL)
	}
	for _, n := range c.Nodes {
		_ = n.Wait()
		n.Start()
	}
	c.WaitReady()
	WaitWritable(t, c, time.Now())
	replayAll(t, "after all were killed", writes, c.Nodes)

	written := Fill(t, c.Nodes, "filler", 300)
	WaitTruncated(t, c.Leader(), written[0].Index)
	follower := c.Followers()[0]
	follower.Kill()
	follower.Wipe()
	follower.Start()
	follower.WaitReady()
	ReadAll(t, follower, written[len(written)-1:])
	self, err := follower.Self()
	if err != nil || self.SnapshotIndex == 0 {
		t.Fatalf("the wiped node has no snapshot: %+v, %v", self, err)
	}
	makeLeader(t, follower)
	replayAll(t, "with a leader whose state comes from a snapshot", writes, c.Nodes)
}

// Many clients send the same write to all nodes at the same time. It is applied once, and all get the
// same answer.
func TestConcurrentDuplicatesAreAppliedOnce(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Args: Steady})
	const rounds, duplicates = 30, 12
	for round := range rounds {
		write := &keyedWrite{
			method: "POST",
			path:   Docs,
			key:    fmt.Sprintf("same-%d", round),
			body:   map[string]any{"content": "x", "title": fmt.Sprint(round)},
		}
		answers := make([]*proctest.Answer, duplicates)
		proctest.InParallel(t, duplicates, duplicates, func(i int) (err error) {
			answers[i], err = write.send(c.Nodes[i%len(c.Nodes)])
			return err
		})
		first := 0
		for _, a := range answers {
			if a.Status != http.StatusCreated || !bytes.Equal(a.Body, answers[0].Body) {
				t.Fatalf("round %d: %d %s; another got %d %s", round, a.Status, a.Body, answers[0].Status, answers[0].Body)
			}
			if a.Header.Get(wire.HeaderReplayed) == "" {
				first++
			}
		}
		if first != 1 {
			t.Errorf("round %d: %d of %d answers are not marked as replays, want 1", round, first, duplicates)
		}
	}
	for _, n := range c.Nodes {
		if ids := listIDs(t, n); len(ids) != rounds {
			t.Errorf("%s has %d documents of %d writes", n.ID, len(ids), rounds)
		}
	}
}

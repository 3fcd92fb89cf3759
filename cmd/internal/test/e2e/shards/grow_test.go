package shards

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A cluster gets a second shard while clients write, read and search, and later loses it again. An operator starts
// three new nodes, and drains them in the end.
func TestAClusterGetsASecondShardAndLosesItAgain(t *testing.T) {
	BuildPrograms(t)
	c := proctest.Start(t, proctest.Options{})
	first := c.Nodes[:3:3]
	clients := newGrowClients(first)
	for i := range 300 {
		if err := clients.write(t.Context(), i); err != nil {
			t.Fatal(err)
		}
	}
	stop := clients.start(t)

	var second []*proctest.Node
	for _, id := range []string{"n4", "n5", "n6"} {
		second = append(second, c.LoneNode(id))
	}
	join := strings.Join(proctest.URLs(c.Nodes), ",")
	for _, n := range second {
		n.Start("--shard", "b", "--bootstrap-expect", "3", "--join", join)
	}
	WaitShard(t, first[0], "b", wire.ShardActive)
	for _, n := range second {
		n.WaitReady()
	}
	clients.serve(c.Nodes)
	stop()
	clients.check(t, c.Nodes)
	for _, shard := range ShardsOf(t, second[0]) {
		if all := uint64(clients.written.Load()); shard.Slots != 128 || shard.Documents < all/4 {
			t.Errorf("shard %s has %d slots and %d of %d documents", shard.Name, shard.Slots, shard.Documents, all)
		}
	}

	stop = clients.start(t)
	second[1].Must(http.StatusNoContent, http.MethodPost, "/v1/cluster/shards/b/drain", nil, nil)
	WaitShard(t, first[0], "b", wire.ShardDrained)
	clients.serve(first)
	stop()
	for _, n := range second {
		n.Stop()
	}
	clients.check(t, first)
	if err := clients.write(t.Context(), int(clients.written.Load())); err != nil {
		t.Error(err)
	}
}

// growClients write documents with ids of their own, and read them at any node. Each owner has every tenth document.
type growClients struct {
	written atomic.Int64 // documents 0 to written-1 are acknowledged

	mu    sync.Mutex // guards nodes
	nodes []*proctest.Node
}

func newGrowClients(nodes []*proctest.Node) *growClients { return &growClients{nodes: nodes} }

// serve sets the nodes that the clients use.
func (g *growClients) serve(nodes []*proctest.Node) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.nodes = nodes
}

func (g *growClients) node() *proctest.Node {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.nodes[rand.IntN(len(g.nodes))]
}

func growID(i int) string { return fmt.Sprintf("doc-%04d", i) }

// request retries a request at random nodes until one can serve it.
func (g *growClients) request(
	ctx context.Context, method, path string, body any, header ...string,
) (*proctest.Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	for {
		n := g.node()
		response, err := n.Do(ctx, method, path, body, header...)
		retryable := []int{http.StatusServiceUnavailable, http.StatusGatewayTimeout, http.StatusTooManyRequests}
		if err == nil && !slices.Contains(retryable, response.Status) {
			return response, nil
		}
		select {
		case <-ctx.Done():
			if err == nil {
				err = fmt.Errorf("%d %s", response.Status, response.Body)
			}
			return nil, fmt.Errorf("%s %s at %s: %w", method, path, n.ID, err)
		case <-time.After(10 * time.Millisecond): // between two attempts
		}
	}
}

func (g *growClients) write(ctx context.Context, i int) error {
	body := map[string]any{"content": fmt.Sprint("text number", i)}
	if i%2 == 0 {
		body["owner"] = map[string]any{"type": "agent", "id": fmt.Sprint("a", i%10)}
	}
	response, err := g.request(ctx, http.MethodPut, Docs+"/"+growID(i), body, "Idempotency-Key", "key-"+growID(i))
	if err == nil && response.Status != http.StatusCreated {
		err = fmt.Errorf("write %d: %d %s", i, response.Status, response.Body)
	}
	if err == nil {
		g.written.Store(int64(i) + 1)
	}
	return err
}

// read reads a random document, and searches for it, within its owner if it has one.
func (g *growClients) read(ctx context.Context) error {
	i := rand.IntN(int(g.written.Load()))
	response, err := g.request(ctx, http.MethodGet, Docs+"/"+growID(i)+"?consistency=linearizable", nil)
	if err != nil {
		return err
	}
	text := fmt.Sprint("text number", i)
	if response.Status != http.StatusOK || !strings.Contains(string(response.Body), `"`+text+`"`) {
		return fmt.Errorf("read %s: %d %s", growID(i), response.Status, response.Body)
	}
	query := map[string]any{"text": fmt.Sprint("number", i), "limit": 5}
	if i%2 == 0 {
		query["owners"] = []any{map[string]any{"type": "agent", "id": fmt.Sprint("a", i%10)}}
	}
	search := strings.TrimSuffix(Docs, "/docs") + "/search?consistency=linearizable"
	response, err = g.request(ctx, http.MethodPost, search, query)
	if err != nil {
		return err
	}
	if response.Status != http.StatusOK || !strings.Contains(string(response.Body), `"`+text+`"`) {
		return fmt.Errorf("search for %s: %d %.1000s", text, response.Status, response.Body)
	}
	return nil
}

// start lets clients write and read until the returned function is called, which fails the test if one has got a wrong
// response.
func (g *growClients) start(t *testing.T) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	errs := make(chan error, 3)
	loop := func(f func() error) {
		for ctx.Err() == nil {
			if err := f(); err != nil && ctx.Err() == nil {
				errs <- err
				return
			}
		}
		errs <- nil
	}
	go loop(func() error { return g.write(context.WithoutCancel(ctx), int(g.written.Load())) })
	for range 2 {
		go loop(func() error { return g.read(ctx) })
	}
	return func() {
		t.Helper()
		cancel()
		if err := errors.Join(<-errs, <-errs, <-errs); err != nil {
			t.Fatal(err)
		}
	}
}

// check reads all documents, each at one node, and counts them at all nodes.
func (g *growClients) check(t *testing.T, nodes []*proctest.Node) {
	t.Helper()
	g.serve(nodes)
	all := int(g.written.Load())
	for i := range all {
		path := Docs + "/" + growID(i) + "?consistency=linearizable"
		response, err := nodes[i%len(nodes)].Do(t.Context(), http.MethodGet, path, nil)
		if err != nil || response.Status != http.StatusOK {
			t.Fatalf("%s at %s: %v, %+v", growID(i), nodes[i%len(nodes)].ID, err, response)
		}
	}
	for _, n := range nodes {
		var coll wire.Collection
		n.Must(http.StatusOK, http.MethodGet, strings.TrimSuffix(Docs, "/docs")+"?consistency=linearizable", nil, &coll)
		if int(coll.Documents) != all {
			t.Errorf("%s counts %d documents, %d were written", n.ID, coll.Documents, all)
		}
	}
}

// A cluster that is low on disk space refuses new data. What frees space is exempt from admission control: deletes, and
// moving slots to a new shard.
func TestDeletesAndShardMovesAreAdmittedOnALowDisk(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	n := StartNodeOf(t, "n1", "default", "")
	n.WaitReady()
	const each = 10
	for i := range 4 * each {
		doc := OwnedBy(i, "x")
		doc["metadata"] = map[string]int{"part": i / each}
		n.Must(http.StatusCreated, http.MethodPut, fmt.Sprintf("%s/d%d", Docs, i), doc, nil)
	}
	var disk unix.Statfs_t
	if err := unix.Statfs(n.Dir, &disk); err != nil {
		t.Fatal(err)
	}
	n.Stop()
	n.Start("--disk-low-bytes", fmt.Sprint(3*disk.Bavail*uint64(disk.Bsize)/2))
	n.WaitReady()
	n.Must(http.StatusServiceUnavailable, http.MethodPut, Docs+"/new", OwnedBy(0, "x"), nil)
	deletePart := func(part int) {
		t.Helper()
		filter := url.QueryEscape(fmt.Sprintf(`{"part":%d}`, part))
		n.Must(http.StatusOK, http.MethodDelete, Docs+"?filter="+filter, nil, nil)
		if got := len(AllDocuments(t, n)); got != (3-part)*each {
			t.Fatalf("%d documents are left after part %d", got, part)
		}
	}
	deletePart(0)
	m := StartNodeOf(t, "m1", "b", "", "--bootstrap-expect", "1", "--join", n.URL)
	WaitSlots(t, []*proctest.Node{n, m})
	deletePart(1)
	for i := 2 * each; i < 3*each; i++ {
		m.Must(http.StatusNoContent, http.MethodDelete, fmt.Sprintf("%s/d%d", Docs, i), nil, nil)
	}
	m.Must(http.StatusNoContent, http.MethodDelete, "/v1/collections/e2e", nil, nil)
}

package chaos

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// clusterNetwork is a Network that knows the processes of a cluster, and so which node opened a connection.
type clusterNetwork struct {
	*Network
	tb testing.TB

	mu    sync.Mutex       // guards what follows
	nodes []*proctest.Node // every node that has a proxy
}

// newClusterNetwork returns a network that is closed when the test ends.
func newClusterNetwork(tb testing.TB) *clusterNetwork {
	w := &clusterNetwork{tb: tb}
	w.Network = NewNetwork((&dialers{processes: w.processes}).dialer)
	tb.Cleanup(w.Close)
	return w
}

// advertise starts the proxies of a node, and returns the flags that make it advertise them.
func (w *clusterNetwork) advertise(n *proctest.Node) []string {
	raft, err := w.Proxy(n.ID, n.RaftAddr)
	if err != nil {
		w.tb.Fatal(err)
	}
	api, err := w.Proxy(n.ID, n.HTTPAddr)
	if err != nil {
		w.tb.Fatal(err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nodes = append(w.nodes, n)
	return []string{"--raft-advertise", raft, "--http-advertise", strings.Replace(n.URL, n.HTTPAddr, api, 1)}
}

// processes returns the running nodes, by pid.
func (w *clusterNetwork) processes() map[int]string {
	w.mu.Lock()
	defer w.mu.Unlock()
	running := map[int]string{}
	for _, n := range w.nodes {
		if n.Running() {
			running[n.Pid()] = n.ID
		}
	}
	return running
}

// isolate partitions the given nodes from all others, until Heal.
func (w *clusterNetwork) isolate(some ...*proctest.Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, other := range w.nodes {
		if slices.Contains(some, other) {
			continue
		}
		for _, n := range some {
			w.Set(n.ID, other.ID, blackhole)
			w.Set(other.ID, n.ID, blackhole)
		}
	}
}

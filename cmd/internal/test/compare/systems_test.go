package compare

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/chaos"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// system is what BenchmarkIllNode needs of a database. Its nodes have their default settings.
type system interface {
	name() string
	// startVoters starts that many voters, and returns the leader first.
	startVoters(tb testing.TB, count int) []member
	// startWithLearner starts one voter, and a learner at the other end of a link.
	startWithLearner(tb testing.TB, link farLink) (leader, learner member)
	put(at member, key string, limit time.Duration) error
	// read reads a key with the system's default consistency, which is linearizable in both.
	read(at member, key string, limit time.Duration) error
	// readLocally returns an error unless a node's own state has a key.
	readLocally(at member, key string) error
}

// member is a running node of a system.
type member struct {
	url   string
	pid   int
	syncs *proctest.Syncs // nil if the node's fsyncs can't be delayed
}

func (m member) signal(tb testing.TB, s syscall.Signal) {
	if err := syscall.Kill(m.pid, s); err != nil {
		tb.Fatal(err)
	}
}

// send makes one request, with a body in JSON unless that is nil. Any status but 2xx is an error.
func (m member) send(method, path string, body any, limit time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var encoded bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&encoded).Encode(body); err != nil {
			return nil, err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, m.url+path, &encoded)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", wire.TypeJSON)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode/100 != 2 {
		return nil, fmt.Errorf("%s: %s", response.Status, text)
	}
	return text, err
}

// noteText is the value of every key.
const noteText = "a note"

func newKey() string { return rand.Text() }

// farLink is the simulated network link between the two nodes of a cluster. A delay or an outage always applies to both
// directions, so farLink doesn't need to know which node has opened a connection.
type farLink struct{ network *chaos.Network }

func newFarLink(tb testing.TB) farLink {
	network := chaos.NewNetwork(func(_, _ net.Addr) string { return "dialer" })
	tb.Cleanup(network.Close)
	return farLink{network}
}

// proxy returns an address that forwards to target over the link.
func (l farLink) proxy(tb testing.TB, target string) string {
	addr, err := l.network.Proxy("listener", target)
	if err != nil {
		tb.Fatal(err)
	}
	return addr
}

func (l farLink) set(mode chaos.Mode) {
	l.network.Set("dialer", "listener", mode)
	l.network.Set("listener", "dialer", mode)
}

type snipdbSystem struct{}

func (snipdbSystem) name() string { return "snipdb" }

func snipdbMember(n *proctest.Node) member { return member{url: n.URL, pid: n.Pid(), syncs: n.Syncs} }

func (snipdbSystem) startVoters(tb testing.TB, count int) []member {
	c := proctest.Start(tb, proctest.Options{Nodes: count, Production: true, NodeArgs: func(n *proctest.Node) []string {
		n.Syncs = proctest.NewSyncs(tb)
		return nil
	}})
	leader := c.Leader()
	voters := []member{snipdbMember(leader)}
	for _, follower := range c.Others(leader) {
		voters = append(voters, snipdbMember(follower))
	}
	return voters
}

func (snipdbSystem) startWithLearner(tb testing.TB, link farLink) (leader, learner member) {
	c := proctest.Start(tb, proctest.Options{Nodes: 1, Production: true, NodeArgs: func(n *proctest.Node) []string {
		return []string{"--raft-advertise", link.proxy(tb, n.RaftAddr)}
	}})
	far := c.AddNode("l1", "--learner")
	far.Start()
	far.WaitReady()
	return snipdbMember(c.Nodes[0]), snipdbMember(far)
}

func (snipdbSystem) put(at member, key string, limit time.Duration) error {
	_, err := at.send(http.MethodPut, "/v1/collections/bench/docs/"+key, map[string]any{"content": noteText}, limit)
	return err
}

func (snipdbSystem) read(at member, key string, limit time.Duration) error {
	_, err := at.send(http.MethodGet, "/v1/collections/bench/docs/"+key, nil, limit)
	return err
}

func (snipdbSystem) readLocally(at member, key string) error {
	_, err := at.send(http.MethodGet, "/v1/collections/bench/docs/"+key+"?consistency=local", nil, attemptLimit)
	return err
}

// etcdSystem talks to etcd through its JSON gateway.
type etcdSystem struct{ path string }

func (etcdSystem) name() string { return "etcd" }

func (e etcdSystem) startVoters(tb testing.TB, count int) []member {
	return startEtcdVoters(tb, e.path, count, true)
}

func (e etcdSystem) startWithLearner(tb testing.TB, link farLink) (leader, learner member) {
	peers := newEtcdPeers(tb, 2)
	for i := range peers {
		peers[i].advertised = link.proxy(tb, peers[i].listens)
	}
	leader = startEtcdNode(tb, e.path, peers[0], peers[:1], true)
	proctest.Eventually(tb, "etcd adds the learner", func() error {
		added := map[string]any{"peerURLs": []string{"http://" + peers[1].advertised}, "isLearner": true}
		_, err := leader.send(http.MethodPost, "/v3/cluster/member/add", added, attemptLimit)
		return err
	})
	return leader, startEtcdNode(tb, e.path, peers[1], peers, true, "--initial-cluster-state", "existing")
}

func (etcdSystem) put(at member, key string, limit time.Duration) error {
	pair := map[string]any{"key": []byte(key), "value": []byte(noteText)}
	_, err := at.send(http.MethodPost, "/v3/kv/put", pair, limit)
	return err
}

func (etcdSystem) read(at member, key string, limit time.Duration) error {
	_, err := at.send(http.MethodPost, "/v3/kv/range", map[string]any{"key": []byte(key)}, limit)
	return err
}

func (etcdSystem) readLocally(at member, key string) error {
	query := map[string]any{"key": []byte(key), "serializable": true}
	found, err := at.send(http.MethodPost, "/v3/kv/range", query, attemptLimit)
	if err == nil && !bytes.Contains(found, []byte(`"kvs"`)) {
		return errors.New("the key is missing")
	}
	return err
}

package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/raftlog"
	"github.com/snipdb/snipdb/cluster/status"
	"github.com/snipdb/snipdb/fsm/command"
)

// waitLimit is the maximum of every wait. It is long, because other packages may be tested at
// the same time, with the race detector.
const waitLimit = 30 * time.Second

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// proxy forwards connections to one node. It learns from the handshake which node dials, so that
// each direction between two nodes can be cut.
type proxy struct {
	node     string
	net      *network
	listener net.Listener
	mu       sync.Mutex
	target   string
	conns    map[net.Conn]string // to the id of the node that dialled
	wg       sync.WaitGroup
}

// network connects the nodes.
type network struct {
	mu    sync.Mutex
	cut   map[string]bool // "from>to"
	nodes map[string]*proxy
	// Connections pass no more than most bytes to the node that was dialled, until pass is closed.
	most int64
	pass chan struct{}
}

// hold lets that many bytes through new connections, and the rest after a call of pass.
func (w *network) hold(t *testing.T, most int64) (pass func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	held := make(chan struct{})
	w.most, w.pass = most, held
	pass = sync.OnceFunc(func() { close(held) })
	t.Cleanup(pass) // else the nodes of a test that has failed could not stop
	return pass
}

func (w *network) copy(to io.Writer, from io.Reader) {
	w.mu.Lock()
	most, pass := w.most, w.pass
	w.mu.Unlock()
	if pass != nil {
		if _, err := io.CopyN(to, from, most); err != nil {
			return
		}
		<-pass
	}
	_, _ = io.Copy(to, from)
}

func (w *network) isCut(from, to string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cut[from+">"+to]
}

// isolate cuts a node off in both directions, or connects it again.
func (w *network) isolate(id string, off bool) {
	w.mu.Lock()
	for other := range w.nodes {
		if other != id {
			w.cut[id+">"+other], w.cut[other+">"+id] = off, off
		}
	}
	proxies := slices.Collect(maps.Values(w.nodes))
	w.mu.Unlock()
	for _, p := range proxies {
		p.hangUp(func(from string) bool { return w.isCut(from, p.node) })
	}
}

func (p *proxy) hangUp(which func(from string) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c, from := range p.conns {
		if which(from) {
			_ = c.Close()
		}
	}
}

func newProxy(t testing.TB, w *network, node string) *proxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	p := &proxy{node: node, net: w, listener: l, conns: map[net.Conn]string{}}
	p.wg.Go(p.accept)
	w.mu.Lock()
	w.nodes[node] = p
	w.mu.Unlock()
	return p
}

func (p *proxy) accept() {
	for {
		c, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.wg.Go(func() { p.pass(c) })
	}
}

func (p *proxy) close() {
	_ = p.listener.Close()
	p.setTarget("")
	p.hangUp(func(string) bool { return true })
	p.wg.Wait()
}

func (p *proxy) setTarget(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.target = addr
}

// pass reads the caller's hello, and then copies bytes in both directions until one side closes.
func (p *proxy) pass(in net.Conn) {
	defer in.Close()
	_ = in.SetReadDeadline(time.Now().Add(5 * time.Second))
	hello, from, err := readHello(in)
	_ = in.SetReadDeadline(time.Time{})
	if err != nil || p.net.isCut(from, p.node) {
		return
	}
	p.mu.Lock()
	target := p.target
	if target == "" {
		p.mu.Unlock()
		return
	}
	p.conns[in] = from
	p.mu.Unlock()
	defer func() {
		p.mu.Lock()
		delete(p.conns, in)
		p.mu.Unlock()
	}()
	out, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer out.Close()
	if _, err := out.Write(hello); err != nil {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { p.net.copy(out, in); _ = out.Close() })
	_, _ = io.Copy(in, out)
	_ = in.Close()
	wg.Wait()
}

// readHello reads the first frame of a handshake. The third name in it is the sender's.
func readHello(r io.Reader) (frame []byte, from string, err error) {
	frame = make([]byte, 8)
	if _, err := io.ReadFull(r, frame); err != nil {
		return nil, "", err
	}
	body := make([]byte, binary.BigEndian.Uint16(frame[6:]))
	if _, err := io.ReadFull(r, body); err != nil {
		return nil, "", err
	}
	frame = append(frame, body...)
	for range 3 {
		n := int(body[0])
		from, body = string(body[1:1+n]), body[1+n:]
	}
	return frame, from, nil
}

// testNode is a node, with what would survive the end of its process.
type testNode struct {
	id    string
	dir   string
	sm    *machine
	proxy *proxy
	host  *Host
	*Group
}

// readAt returns why a read of that level is refused, or nil.
func (n *testNode) readAt(ctx context.Context, level contract.Level) error {
	_, err := n.ReadIndex(ctx, contract.Consistency{Level: level, MaxStaleness: time.Hour})
	return err
}

// mustRead fails the test if the node refuses a read.
func (n *testNode) mustRead(t testing.TB, c contract.Consistency) {
	t.Helper()
	if _, err := n.ReadIndex(t.Context(), c); err != nil {
		t.Fatalf("node %s: a %s read: %v", n.id, c.Level, err)
	}
}

// wantTitle checks the title of the document d in the node's state.
func (n *testNode) wantTitle(t testing.TB, want string) {
	t.Helper()
	if got := n.sm.title("d"); got != want {
		t.Errorf("node %s has the title %q, want %q", n.id, got, want)
	}
}

// waitTitle waits until the node's state has the title.
func (n *testNode) waitTitle(t testing.TB, want string) {
	t.Helper()
	waitFor(t, n.id+" has the title "+want, func() bool { return n.sm.title("d") == want })
}

// waitForAddresses waits until the members' addresses are recorded. Until then, a test that holds the next write in
// flight could catch one of those commands instead.
func (n *testNode) waitForAddresses(t testing.TB) {
	t.Helper()
	waitFor(t, "all addresses are recorded", func() bool { return len(n.sm.Members()) == len(n.replica.servers()) })
}

// holdClientWrites blocks a leader's state machine, so that the next write stays in flight.
func (n *testNode) holdClientWrites(t testing.TB) (release func()) {
	t.Helper()
	n.waitForAddresses(t)
	return n.sm.setHold()
}

// waitRefusal waits until the node is not ready, for a reason that contains the text.
func (n *testNode) waitRefusal(t testing.TB, text string) {
	t.Helper()
	eventually(t, n.id+" is not ready: "+text, func() error {
		if err := n.Ready(); err == nil || !strings.Contains(err.Error(), text) {
			return fmt.Errorf("ready: %v", err)
		}
		return nil
	})
}

func (n *testNode) close(ctx context.Context) error {
	return errors.Join(n.Group.Close(ctx), n.host.Close())
}

// nodeOptions are the options of a node with one group.
type nodeOptions struct {
	HostOptions
	Options
}

func openNode(ctx context.Context, o nodeOptions, p Parts) (*Host, *Group, error) {
	host, err := NewHost(o.HostOptions)
	if err != nil {
		return nil, nil, errors.Join(err, p.Log.Close())
	}
	group, err := host.OpenGroup(ctx, o.Options, p)
	if err != nil {
		return nil, nil, errors.Join(err, host.Close())
	}
	return host, group, nil
}

// testCluster is a network of nodes in this process.
type testCluster struct {
	t     testing.TB
	root  string
	net   *network
	nodes map[string]*testNode
	mu    sync.Mutex // guards running, which Discover reads
	up    map[string]*testNode
	opts  func(id string, o *nodeOptions)
	parts func(id string, p *Parts)
}

// parallelTests has the tests for which runInParallel has called t.Parallel.
var parallelTests sync.Map

// runInParallel calls t.Parallel, unless it has done so for this test before.
func runInParallel(tb testing.TB) {
	if t, ok := tb.(*testing.T); ok {
		if _, done := parallelTests.LoadOrStore(t, true); !done {
			t.Parallel()
		}
	}
}

// newTestCluster returns a cluster without nodes. It makes the test a parallel one, because these tests spend most of
// their time waiting for Raft's timers.
func newTestCluster(t testing.TB) *testCluster {
	t.Helper()
	runInParallel(t)
	root := t.TempDir() // first: cleanups run backwards, and nodes must stop before it is removed
	c := &testCluster{t: t, root: root, net: &network{cut: map[string]bool{}, nodes: map[string]*proxy{}},
		nodes: map[string]*testNode{}, up: map[string]*testNode{}}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			c.stop(n.id)
			n.proxy.close()
		}
	})
	return c
}

// testLog shows the nodes' logs if CLUSTER_LOG is set.
func testLog(t testing.TB) *slog.Logger {
	if os.Getenv("CLUSTER_LOG") == "" {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelDebug}))
}

func testOptions(id, dir string) nodeOptions {
	o := nodeOptions{Options: DefaultOptions()}
	o.NodeID, o.DataDir, o.RaftAddr, o.HTTPAdvertise, o.Version = id, dir, "127.0.0.1:0", "http://"+id, "test"
	o.OutOfSpace, o.Now, o.Logger = func() bool { return false }, time.Now, slog.New(slog.DiscardHandler)
	o.Fatal = func(err error) { panic(err) }
	o.Admission.MaxCommands = 4096
	o.HeartbeatTimeout, o.ElectionTimeout = 600*time.Millisecond, 600*time.Millisecond
	o.tuning.commitTimeout = 10 * time.Millisecond
	o.tuning.pollInterval = 50 * time.Millisecond
	o.tuning.joinPollInterval = 100 * time.Millisecond
	o.PromoteAfter = 200 * time.Millisecond
	return o
}

// useDefaultTimers is for tests that fail if the leader steps down. With the short timers of testOptions, it does that
// when a busy machine stalls it for half a second.
func (o *nodeOptions) useDefaultTimers() {
	o.HeartbeatTimeout = DefaultOptions().HeartbeatTimeout
	o.ElectionTimeout = DefaultOptions().ElectionTimeout
}

// start starts a node. expect and join are its flags.
func (c *testCluster) start(id string, expect int, join ...string) *testNode {
	c.t.Helper()
	n, err := c.open(id, expect, join...)
	if err != nil {
		c.t.Fatalf("open %s: %v", id, err)
	}
	return n
}

func (c *testCluster) open(id string, expect int, join ...string) (*testNode, error) {
	c.t.Helper()
	tn := c.nodes[id]
	if tn == nil {
		tn = &testNode{id: id, dir: filepath.Join(c.root, id), sm: newMachine(), proxy: newProxy(c.t, c.net, id)}
		c.nodes[id] = tn
		must(c.t, os.Mkdir(tn.dir, 0o700))
	}
	o := testOptions(id, tn.dir)
	o.RaftAdvertise, o.BootstrapExpect, o.Logger = tn.proxy.listener.Addr().String(), expect, testLog(c.t).With("node", id)
	for _, j := range join {
		o.Join = append(o.Join, "test://"+j)
	}
	o.Fatal = func(err error) { c.t.Errorf("node %s: fatal: %v", id, err) }
	if c.opts != nil {
		c.opts(id, &o)
	}
	host, group, err := openNode(c.t.Context(), o, c.partsOf(tn))
	if err != nil {
		return nil, err
	}
	tn.host, tn.Group = host, group
	tn.proxy.setTarget(host.port.ListenAddr().String())
	c.mu.Lock()
	c.up[id] = tn
	c.mu.Unlock()
	return tn, nil
}

// partsOf opens the log and the snapshots of a stopped node.
func (c *testCluster) partsOf(tn *testNode) Parts {
	c.t.Helper()
	snaps, err := raft.NewFileSnapshotStoreWithLogger(tn.dir, 1, hclog.NewNullLogger())
	must(c.t, err)
	p := Parts{StateMachine: tn.sm, Snapshots: snaps, Log: openTestLog(c.t, tn.dir),
		Discover: c.discover, StateHash: tn.sm.stateHash, VerifyState: noScan}
	if c.parts != nil {
		c.parts(tn.id, &p)
	}
	return p
}

// openTestLog opens the Raft log in a node's directory. It isn't synced.
func openTestLog(tb testing.TB, dir string) *raftlog.Files {
	tb.Helper()
	log, err := raftlog.OpenFiles(filepath.Join(dir, "log"), raftlog.FilesOptions{NoSync: true})
	must(tb, err)
	return log
}

func noScan(context.Context, int64, func(rows, bytes int64)) (status.Verification, error) {
	return status.Verification{}, errors.New("there is no scan here")
}

// stop stops a node, and keeps its directory and its state machine.
func (c *testCluster) stop(id string) {
	c.t.Helper()
	c.mu.Lock()
	node := c.up[id]
	delete(c.up, id)
	c.mu.Unlock()
	if node == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()
	if err := node.close(ctx); err != nil {
		c.t.Errorf("close %s: %v", id, err)
	}
	c.nodes[id].proxy.setTarget("")
}

// wipe empties a stopped node's directory and state.
func (c *testCluster) wipe(id string) {
	c.t.Helper()
	tn := c.nodes[id]
	must(c.t, os.RemoveAll(tn.dir))
	must(c.t, os.Mkdir(tn.dir, 0o700))
	tn.sm = newMachine()
}

func (c *testCluster) discover(_ context.Context, url string) (status.Identity, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	node := c.up[url[len("test://"):]]
	if node == nil {
		return status.Identity{}, fmt.Errorf("%s does not answer", url)
	}
	return node.Identity(), nil
}

// three starts the nodes n1, n2 and n3 with the same flags, and waits until all are ready.
func (c *testCluster) three() {
	c.t.Helper()
	c.startOfThree("n1", "n2", "n3")
	c.allReady()
}

// startOfThree starts some of the nodes n1, n2 and n3 with the flags that all have.
func (c *testCluster) startOfThree(ids ...string) {
	c.t.Helper()
	for _, id := range ids {
		c.start(id, 3, "n1", "n2", "n3")
	}
}

func (c *testCluster) running() []*testNode {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []*testNode
	for _, id := range slices.Sorted(maps.Keys(c.up)) {
		out = append(out, c.nodes[id])
	}
	return out
}

func (c *testCluster) allReady() {
	c.t.Helper()
	for _, n := range c.running() {
		eventually(c.t, n.id+" is ready", func() error { return n.Ready() })
	}
}

// leader waits for a ready leader that is none of the given nodes.
func (c *testCluster) leader(not ...string) *testNode {
	c.t.Helper()
	var leader *testNode
	eventually(c.t, "a leader", func() error {
		for _, n := range c.running() {
			if n.Leader().Self && n.Ready() == nil && !slices.Contains(not, n.id) {
				leader = n
				return nil
			}
		}
		return errors.New("no leader")
	})
	return leader
}

func (c *testCluster) follower() *testNode {
	c.t.Helper()
	leader := c.leader()
	for _, n := range c.running() {
		if n.id != leader.id {
			return n
		}
	}
	c.t.Fatal("no follower")
	return nil
}

// eventually polls until f returns nil.
func eventually(t testing.TB, what string, f func() error) {
	t.Helper()
	deadline := time.Now().Add(waitLimit)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: not within %v: %v", what, waitLimit, err)
		}
		<-tick.C
	}
}

// waitFor polls until the condition holds.
func waitFor(t testing.TB, what string, ok func() bool) {
	t.Helper()
	eventually(t, what, func() error {
		if !ok() {
			return errors.New("not yet")
		}
		return nil
	})
}

// remove removes a member, also if there is an election meanwhile.
func (c *testCluster) remove(id string) {
	c.t.Helper()
	eventually(c.t, "remove "+id, func() error {
		if err := c.leader().RemoveMember(c.t.Context(), id, false); !isNotFound(err) {
			return err
		}
		return nil
	})
}

// write repeats a write until it is applied, also if there is an election meanwhile.
func (c *testCluster) write(id, title string) *command.Result {
	c.t.Helper()
	var res *command.Result
	eventually(c.t, "write "+id, func() (err error) {
		res, err = c.leader().Propose(c.t.Context(), put(id, title))
		return err
	})
	return res
}

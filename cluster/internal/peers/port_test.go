package peers

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/snipdb/snipdb/cluster/certs"
	"github.com/snipdb/snipdb/cluster/contract"
)

// member is a Membership for tests.
type member struct {
	cluster atomic.Value // string
	admit   func(id string) error
}

func (m *member) ClusterID() string                         { return m.cluster.Load().(string) }
func (m *member) Lineage() contract.Lineage                 { return nil }
func (m *member) Met(string, contract.Lineage)              {}
func (m *member) AddressOf(_, known string) (string, error) { return known, nil }
func (m *member) AdmitCluster(id string) error {
	if m.admit == nil {
		return nil
	}
	return m.admit(id)
}

// start opens a port with one group, and closes it with the test.
func start(t *testing.T, node, cluster string, change ...func(*Options, *member)) *Endpoint {
	t.Helper()
	o := Options{Bind: "127.0.0.1:0", NodeID: node, limits: defaultLimits}
	m := &member{}
	m.cluster.Store(cluster)
	for _, f := range change {
		f(&o, m)
	}
	port, err := Listen(o)
	must(t, err)
	t.Cleanup(func() {
		if err := port.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return openGroup(t, port, "g", m)
}

func openGroup(t *testing.T, port *Port, group string, m Membership) *Endpoint {
	t.Helper()
	e := port.NewEndpoint(group)
	must(t, e.Open(m))
	return e
}

// acceptRequests accepts connections for requests, without a server.
func acceptRequests(e *Endpoint) net.Listener {
	e.requests.opened.Store(true)
	return e.requests
}

func dialRequest(ctx context.Context, from *Endpoint, addr, node string) (net.Conn, error) {
	c, err := from.dial(ctx, addr, hello{Kind: kindRequest, To: node})
	if err != nil {
		return nil, err
	}
	return c, nil
}

// echo answers every connection with what it reads, until the listener closes.
func echo(t *testing.T, l net.Listener) {
	t.Helper()
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			})
		}
	})
	t.Cleanup(wg.Wait)
	t.Cleanup(func() { _ = l.Close() })
}

func roundTrip(t *testing.T, c net.Conn, text string) {
	t.Helper()
	must(t, tryRoundTrip(c, text))
}

func tryRoundTrip(c net.Conn, text string) error {
	_ = c.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := c.Write([]byte(text)); err != nil {
		return err
	}
	got := make([]byte, len(text))
	if _, err := io.ReadFull(c, got); err != nil {
		return err
	}
	if string(got) != text {
		return errors.New("sent " + text + ", got " + string(got))
	}
	return nil
}

// within polls until the condition holds.
func within(t *testing.T, what string, ok func() bool) {
	t.Helper()
	deadline := time.Now().Add(10 * time.Second)
	for !ok() {
		if time.Now().After(deadline) {
			t.Fatalf("not within 10 s: %s", what)
		}
		time.Sleep(2 * time.Millisecond)
	}
}

func TestRaftAndRequestsShareThePort(t *testing.T) {
	a, b := start(t, "n1", "c1"), start(t, "n2", "c1")
	layer := b.AcceptStreams()
	go func() {
		c, err := layer.Accept()
		if err == nil {
			_, _ = c.Write([]byte("raft"))
			_ = c.Close()
		}
	}()
	echo(t, acceptRequests(b))
	c, err := a.DialStream(t.Context(), b.Addr(), "")
	must(t, err)
	if got, err := io.ReadAll(c); string(got) != "raft" {
		t.Errorf("the Raft side says %q, %v", got, err)
	}
	_ = c.Close()
	p, err := dialRequest(t.Context(), a, b.Addr(), "n2")
	must(t, err)
	defer p.Close()
	roundTrip(t, p, "peer")
	if from := p.(*conn); from.node != "n2" || from.cluster != "c1" {
		t.Errorf("the other side is %+v", from)
	}
}

func TestHandshakeRefusesOtherClustersAndNodes(t *testing.T) {
	no := errors.New("not this one")
	for name, c := range map[string]struct {
		caller, callee string // cluster ids
		from, to       string
		kind           kind
		acceptCluster  func(string) error
		notOpen        bool
		want           error
		text           string
		wantCode       refusal
	}{
		"members of one cluster":    {caller: "c1", callee: "c1", kind: kindRaft},
		"two new nodes":             {kind: kindRequest},
		"a new node asks a member":  {callee: "c1", kind: kindRequest},
		"a member calls a new node": {caller: "c1", kind: kindRaft},
		"a new node refuses a cluster": {caller: "c1", kind: kindRaft,
			acceptCluster: func(string) error { return no }, want: ErrForeignCluster, text: no.Error(),
			wantCode: refuseCluster},
		"a member refuses Raft of a node without a cluster": {callee: "c1", kind: kindRaft,
			want: ErrForeignCluster, text: "is not a member", wantCode: refuseCluster},
		"a foreign cluster": {caller: "c1", callee: "c2", kind: kindRaft,
			want: ErrForeignCluster, text: "node n2 belongs to cluster c2, the caller n1 to cluster c1",
			wantCode: refuseCluster},
		"a foreign cluster's peer RPC": {caller: "c1", callee: "c2", kind: kindRequest,
			want: ErrForeignCluster, text: "belongs to cluster c2", wantCode: refuseCluster},
		"another node than expected": {caller: "c1", callee: "c1", to: "n3",
			kind: kindRequest, want: ErrWrongNode, text: "this is node n2, not n3", wantCode: refuseNode},
		"a second node of the same id": {caller: "c1", callee: "c1", from: "n2",
			kind: kindRaft, want: ErrWrongNode, text: "has this node's id", wantCode: refuseNode},
		"before Raft runs": {caller: "c1", callee: "c1", kind: kindRaft,
			notOpen: true, want: ErrNotReady, text: "does not run Raft", wantCode: refuseNotReady},
		"an unknown kind": {caller: "c1", callee: "c1", kind: 9,
			text: "kind 9 is unknown", wantCode: refuseKind},
	} {
		t.Run(name, func(t *testing.T) {
			a := start(t, cmp.Or(c.from, "n1"), c.caller)
			b := start(t, "n2", c.callee, func(_ *Options, m *member) { m.admit = c.acceptCluster })
			if !c.notOpen {
				echo(t, b.AcceptStreams())
				echo(t, acceptRequests(b))
			}
			conn, err := a.dial(t.Context(), b.Addr(), hello{Kind: c.kind, To: c.to})
			if c.wantCode == welcome {
				must(t, err)
				roundTrip(t, conn, "hello")
				_ = conn.Close()
				return
			}
			var refused *refusedError
			if !errors.As(err, &refused) || refused.Code != c.wantCode || (c.want != nil && !errors.Is(err, c.want)) ||
				!strings.Contains(err.Error(), c.text) {
				t.Fatalf("error is %v; want code %d and %q", err, c.wantCode, c.text)
			}
			if refused.Node != "n2" || refused.Addr != b.Addr() {
				t.Errorf("refused by %q at %q", refused.Node, refused.Addr)
			}
			within(t, "the other side counts it", func() bool {
				return testutil.ToFloat64(b.port.metrics.refused.WithLabelValues(refusalLabels[c.wantCode])) == 1
			})
		})
	}
}

func TestOtherProtocolsGetAnAnswer(t *testing.T) {
	m := start(t, "n1", "c1")
	for name, c := range map[string]struct {
		send string
		code refusal
	}{
		"HTTP":             {"GET / HTTP/1.1\r\n\r\n", refuseFrame},
		"the next version": {"snpd\x02\x01\x00\x00", refuseVersion},
		"a huge frame":     {"snpd\x01\x01\xff\xff", refuseFrame},
	} {
		conn, err := net.Dial("tcp", m.Addr())
		must(t, err)
		_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
		if _, err := conn.Write([]byte(c.send)); err != nil {
			t.Fatal(err)
		}
		a, err := readAnswer(conn)
		if err != nil || a.Code != c.code || a.Node != "n1" {
			t.Errorf("%s: answer %+v, %v; want code %d", name, a, err, c.code)
		}
		_ = conn.Close()
	}
}

// There are more silent connections than may wait at once. Another node must still get in.
func TestSilentConnectionsKeepNobodyOut(t *testing.T) {
	b := start(t, "n2", "c1", func(o *Options, _ *member) { o.limits.handshake = time.Minute })
	echo(t, acceptRequests(b))
	a := start(t, "n1", "c1")
	var silent []net.Conn
	for range 2 * maxPendingHandshakes {
		c, err := net.Dial("tcp", b.Addr())
		must(t, err)
		defer c.Close()
		_, _ = c.Write([]byte("s")) // the first byte of a hello
		silent = append(silent, c)
	}
	c, err := dialRequest(t.Context(), a, b.Addr(), "n2")
	must(t, err)
	defer c.Close()
	roundTrip(t, c, "still there")
	_ = silent[0].SetReadDeadline(time.Now().Add(10 * time.Second))
	if _, err := silent[0].Read(make([]byte, 1)); err == nil || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the oldest silent connection reads %v", err)
	}
	if n := testutil.ToFloat64(b.port.metrics.refused.WithLabelValues("evicted")); n < maxPendingHandshakes {
		t.Errorf("%v connections evicted; want at least %d", n, maxPendingHandshakes)
	}
}

func TestHandshakeHasADeadline(t *testing.T) {
	m := start(t, "n1", "c1", func(o *Options, _ *member) { o.limits.handshake = 50 * time.Millisecond })
	conn, err := net.Dial("tcp", m.Addr())
	must(t, err)
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("a silent connection reads %v; want EOF", err)
	}
}

func TestDialHasADeadline(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // accepts by the kernel, never answers
	must(t, err)
	defer silent.Close()
	m := start(t, "n1", "c1")
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := dialRequest(ctx, m, silent.Addr().String(), ""); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("error is %v", err)
	}
	ctx, cancel = context.WithCancel(t.Context())
	time.AfterFunc(20*time.Millisecond, cancel)
	if _, err := dialRequest(ctx, m, silent.Addr().String(), ""); !errors.Is(err, context.Canceled) {
		t.Errorf("error is %v", err)
	}
}

func TestTheNumberOfConnectionsIsLimited(t *testing.T) {
	b := start(t, "n2", "c1", func(o *Options, _ *member) { o.limits.conns = 2 })
	echo(t, acceptRequests(b))
	a := start(t, "n1", "c1")
	var open []net.Conn
	for range 2 {
		c, err := dialRequest(t.Context(), a, b.Addr(), "")
		must(t, err)
		roundTrip(t, c, "x")
		open = append(open, c)
	}
	if _, err := dialRequest(t.Context(), a, b.Addr(), ""); err == nil {
		t.Fatal("a third connection got in")
	}
	_ = open[0].Close()
	within(t, "a place is free again", func() bool {
		c, err := dialRequest(t.Context(), a, b.Addr(), "")
		if err == nil {
			_ = c.Close()
		}
		return err == nil
	})
	_ = open[1].Close()
}

func TestIdleRaftConnectionIsClosed(t *testing.T) {
	b := start(t, "n2", "c1", func(o *Options, _ *member) { o.limits.idle = 50 * time.Millisecond })
	echo(t, b.AcceptStreams())
	a := start(t, "n1", "c1")
	c, err := a.dial(t.Context(), b.Addr(), hello{Kind: kindRaft})
	must(t, err)
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("an idle connection reads %v; want EOF", err)
	}
}

// Otherwise a request for a vote could fail because the other side closed an idle connection.
func TestAClosedIdleConnectionIsReplaced(t *testing.T) {
	b := start(t, "n2", "c1", func(o *Options, _ *member) { o.limits.idle = 30 * time.Millisecond })
	echo(t, b.AcceptStreams())
	a := start(t, "n1", "c1")
	c, err := a.DialStream(t.Context(), b.Addr(), "n2")
	must(t, err)
	defer c.Close()
	roundTrip(t, c, "first")
	pooled := c.(*stream)
	before := pooled.current()
	within(t, "the other side closes the idle connection", func() bool { return !before.alive() })
	must(t, before.SetDeadline(time.Now().Add(time.Second)))
	roundTrip(t, c, "second")
	if pooled.current() == before {
		t.Error("the dead connection was used again")
	}
}

func TestAConnectionIsNotReplacedDuringARequest(t *testing.T) {
	b := start(t, "n2", "c1")
	echo(t, b.AcceptStreams())
	a := start(t, "n1", "c1")
	c, err := a.DialStream(t.Context(), b.Addr(), "")
	must(t, err)
	defer c.Close()
	roundTrip(t, c, "first")
	if _, err := c.Write([]byte("half a request")); err != nil {
		t.Fatal(err)
	}
	pooled := c.(*stream)
	before := pooled.current()
	_ = before.Conn.Close()
	if _, err := c.Write([]byte("the other half")); err == nil {
		t.Error("the other half was sent")
	}
	if pooled.current() != before {
		t.Error("the request was split over two connections")
	}
}

func TestCloseEndsAllCalls(t *testing.T) {
	b := start(t, "n2", "c1")
	l := acceptRequests(b)
	layer := b.AcceptStreams()
	a := start(t, "n1", "c1")
	pending, err := net.Dial("tcp", b.Addr())
	must(t, err)
	defer pending.Close()
	got := make(chan error, 2)
	for _, accept := range []func() (net.Conn, error){l.Accept, layer.Accept} {
		go func() {
			c, err := accept()
			if err == nil {
				_, err = c.Read(make([]byte, 1))
			}
			got <- err
		}()
	}
	c, err := dialRequest(t.Context(), a, b.Addr(), "")
	must(t, err)
	defer c.Close()
	must(t, b.port.Close())
	for range 2 {
		select {
		case err := <-got:
			if err == nil {
				t.Error("a read went on after the close")
			}
		case <-time.After(10 * time.Second):
			t.Fatal("a read or an Accept still waits after the close")
		}
	}
	if _, err := dialRequest(t.Context(), b, a.Addr(), ""); err == nil {
		t.Error("a closed port can dial")
	}
}

func TestCloseForeignKeepsTheOwnCluster(t *testing.T) {
	m := &member{}
	b := start(t, "n2", "", func(_ *Options, own *member) { m = own })
	echo(t, b.AcceptStreams())
	var conns []*conn
	for _, cluster := range []string{"c1", "c2"} {
		c, err := start(t, "n1", cluster).dial(t.Context(), b.Addr(), hello{Kind: kindRaft})
		must(t, err)
		defer c.Close()
		roundTrip(t, c, "x")
		conns = append(conns, c)
	}
	m.cluster.Store("c1")
	b.CloseForeign()
	roundTrip(t, conns[0], "own cluster")
	if err := tryRoundTrip(conns[1], "foreign"); err == nil {
		t.Error("the connection of the foreign cluster is still open")
	}
}

func TestInvalidOptionsAreRefused(t *testing.T) {
	for name, o := range map[string]Options{
		"no node id":                     {Bind: "127.0.0.1:0"},
		"a node id with a newline":       {Bind: "127.0.0.1:0", NodeID: "a\nb"},
		"an address nobody can dial":     {Bind: "0.0.0.0:0", NodeID: "n1"},
		"an address that is not ours":    {Bind: "192.0.2.1:1", NodeID: "n1"},
		"an address that is not address": {Bind: "nonsense", NodeID: "n1"},
	} {
		if port, err := Listen(o); err == nil {
			_ = port.Close()
			t.Errorf("%s: no error", name)
		}
	}
	m := start(t, "n1", "", func(o *Options, _ *member) { o.Bind, o.Advertise = "0.0.0.0:0", "db.example:7001" })
	if m.Addr() != "db.example:7001" || m.AcceptStreams().Addr().String() != "db.example:7001" {
		t.Errorf("advertised %s and %s", m.Addr(), m.AcceptStreams().Addr())
	}
}

// certificates creates a CA, and returns a function that creates a node's configuration.
func certificates(t *testing.T) func(node string) func() *tls.Config {
	t.Helper()
	dir := t.TempDir()
	key := filepath.Join(dir, "ca.key")
	must(t, certs.CreateCA(dir, key, time.Hour))
	return func(node string) func() *tls.Config {
		_ = os.Remove(filepath.Join(dir, "node.crt"))
		if _, err := certs.CreateNode(dir, key, node, []string{"127.0.0.1"}, time.Hour); err != nil {
			t.Fatal(err)
		}
		files, err := certs.OpenNode(dir, node, nil, slog.New(slog.DiscardHandler))
		must(t, err)
		config := files.Config()
		return func() *tls.Config { return config }
	}
}

func TestHandshakeInsideMutualTLS(t *testing.T) {
	certificate := certificates(t)
	with := func(config func() *tls.Config) func(*Options, *member) {
		return func(o *Options, _ *member) { o.TLS = config }
	}
	b := start(t, "n2", "c1", with(certificate("n2")),
		func(o *Options, _ *member) { o.limits.idle = 50 * time.Millisecond })
	echo(t, b.AcceptStreams())
	a := start(t, "n1", "c1", with(certificate("n1")))
	c, err := a.DialStream(t.Context(), b.Addr(), "")
	must(t, err)
	defer c.Close()
	roundTrip(t, c, "first")
	if !c.(*stream).current().alive() {
		t.Error("a new TLS connection isn't reported as alive")
	}
	within(t, "the idle connection is closed", func() bool { return !c.(*stream).current().alive() })
	roundTrip(t, c, "second")

	clear := start(t, "n3", "c1", func(o *Options, _ *member) { o.limits.handshake = 200 * time.Millisecond })
	echo(t, acceptRequests(clear))
	echo(t, acceptRequests(b))
	// This node claims to be n1, with the certificate of n3.
	thief := start(t, "n1", "c1", with(certificate("n3")))
	echo(t, acceptRequests(thief))
	foreign := certificates(t)("n4")().Clone()
	foreign.RootCAs = certificate("n4")().RootCAs
	stranger := start(t, "n4", "c1", with(func() *tls.Config { return foreign }))
	for _, test := range []struct {
		name     string
		from, to *Endpoint
		want     string
	}{
		{"a node without TLS", clear, b, ""},
		{"a node with TLS to one without", a, clear, ""},
		{"a certificate of another CA", stranger, b, "unknown certificate authority"},
		{"another node's certificate", thief, b, "the certificate is not that of node n1"},
		{"to another node's certificate", b, thief, "the certificate is not that of node n1"},
	} {
		conn, err := dialRequest(t.Context(), test.from, test.to.Addr(), "")
		if err == nil {
			_ = conn.Close()
			t.Errorf("%s: accepted", test.name)
		} else if !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v", test.name, err)
		}
	}
}

func TestEndpointsShareThePort(t *testing.T) {
	a, b := start(t, "n1", "c1"), start(t, "n2", "c1")
	other := &member{}
	other.cluster.Store("c2")
	if err := b.port.NewEndpoint("g").Open(other); err == nil {
		t.Error("two endpoints were opened for the same group")
	}
	b2 := openGroup(t, b.port, "g2", other)
	for _, e := range []*Endpoint{b, b2} {
		routes := http.NewServeMux()
		Handle(routes, "group", func(context.Context, *echoRequest) (*echoResponse, error) {
			return &echoResponse{Text: e.group}, nil
		})
		e.Serve(routes)
		t.Cleanup(func() { _ = e.Shutdown(context.Background()) })
	}
	a2 := openGroup(t, a.port, "g2", other)
	for _, from := range []*Endpoint{a, a2} {
		var resp echoResponse
		if err := from.Call(t.Context(), b.Addr(), "n2", "group", echoRequest{}, &resp); err != nil ||
			resp.Text != from.group {
			t.Errorf("group %s is answered by %q: %v", from.group, resp.Text, err)
		}
		from.Close() // the server waits for idle connections
	}
	a3 := openGroup(t, a.port, "g3", other)
	if err := a3.Call(t.Context(), b.Addr(), "", "group", echoRequest{}, &echoResponse{}); !errors.Is(err, ErrNotReady) {
		t.Errorf("a group that does not run there: %v", err)
	}
}

package peers

import (
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/snipdb/snipdb/cluster/certs"
	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/localuser"
)

const (
	// maxPendingHandshakes bounds the connections that have not said who they
	// are. A peer is done in milliseconds, so when there are more, the oldest
	// is the one that doesn't mean to finish.
	maxPendingHandshakes = 32
	// logRefusalEvery keeps a peer that tries again and again out of the log.
	logRefusalEvery = 10 * time.Second
)

// limits are changed by tests only.
type limits struct {
	// handshake is the time from the first packet to the answer, TLS included.
	handshake time.Duration
	// idle closes an accepted Raft stream from which nothing was read for that
	// long. A leader's heartbeats come several times a second.
	idle time.Duration
	// conns bounds the accepted connections of all endpoints. A member opens
	// about 20 to another one.
	conns int
}

var defaultLimits = limits{handshake: 5 * time.Second, idle: 60 * time.Second, conns: 1024}

// Options configure the port.
type Options struct {
	// Bind is the address to listen on, host:port; port 0 picks one.
	Bind string
	// Advertise is the address that other nodes dial. Empty: the address bound.
	Advertise string
	NodeID    string
	// TLS returns the configuration for a new connection, in both directions; nil: in
	// clear. The certificates must name the nodes (see package certs).
	TLS func() *tls.Config
	// Users says which of this machine's users may connect; nil: all.
	Users      *localuser.Guard
	Logger     *slog.Logger
	Registerer prometheus.Registerer

	limits limits
}

// Port is the process's listener for connections from other nodes.
type Port struct {
	nodeID    string
	advertise string
	tls       func() *tls.Config
	users     *localuser.Guard
	limits    limits
	log       *slog.Logger
	metrics   *metrics
	listener  *net.TCPListener

	// ctx ends with Close, and with it every wait.
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup // the accept loop and the handshakes

	mu        sync.Mutex // guards what follows; not held over I/O
	closed    bool
	endpoints map[string]*Endpoint // by group
	pending   *list.List           // of net.Conn without a finished handshake, oldest first
	conns     map[*conn]struct{}
	accepted  int // of conns
	logged    map[refusal]time.Time
}

// Listen opens the port. Connections are refused as "not ready" until their
// group has an endpoint.
func Listen(o Options) (*Port, error) {
	if o.NodeID == "" {
		return nil, errors.New("peers: open port: no node id")
	}
	if err := checkName(o.NodeID); err != nil {
		return nil, err
	}
	if o.limits == (limits{}) {
		o.limits = defaultLimits
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	listener, err := net.Listen("tcp", o.Bind)
	if err != nil {
		return nil, fmt.Errorf("peers: open port %s: %w", o.Bind, err)
	}
	bound := listener.Addr().(*net.TCPAddr)
	if o.Advertise == "" && bound.IP.IsUnspecified() {
		_ = listener.Close()
		return nil, fmt.Errorf("peers: open port %s: other nodes can't dial this address: set the "+
			"address to advertise", o.Bind)
	}
	if o.Advertise == "" {
		o.Advertise = bound.String()
	}
	p := &Port{
		nodeID:    o.NodeID,
		advertise: o.Advertise,
		tls:       o.TLS,
		users:     o.Users,
		limits:    o.limits,
		log:       o.Logger,
		metrics:   newMetrics(o.Registerer),
		listener:  listener.(*net.TCPListener),
		endpoints: map[string]*Endpoint{},
		pending:   list.New(),
		conns:     map[*conn]struct{}{},
		logged:    map[refusal]time.Time{},
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.wg.Go(p.accept)
	return p, nil
}

// Addr is the address that other nodes dial.
func (p *Port) Addr() string { return p.advertise }

// ListenAddr is the address that was bound.
func (p *Port) ListenAddr() net.Addr { return p.listener.Addr() }

// Close closes the port and all its connections, and waits for its goroutines.
// It may be called twice.
func (p *Port) Close() error {
	p.mu.Lock()
	first := !p.closed
	p.closed = true
	for e := p.pending.Front(); e != nil; e = e.Next() {
		_ = e.Value.(net.Conn).Close()
	}
	endpoints := p.endpoints
	p.endpoints = map[string]*Endpoint{}
	p.mu.Unlock()
	p.cancel()
	var err error
	if first {
		err = p.listener.Close()
	}
	for _, e := range endpoints {
		e.raft.close()
		e.requests.close()
	}
	p.closeConns(func(*conn) bool { return true })
	p.wg.Wait()
	return err
}

// closeConns closes the connections that match.
func (p *Port) closeConns(match func(*conn) bool) {
	var matching []*conn
	p.mu.Lock()
	for c := range p.conns {
		if match(c) {
			matching = append(matching, c)
		}
	}
	p.mu.Unlock()
	for _, c := range matching {
		_ = c.Close()
	}
}

// accept runs until the listener is closed.
func (p *Port) accept() {
	const firstDelay, maxDelay = 5 * time.Millisecond, time.Second
	delay := firstDelay
	for {
		raw, err := p.listener.Accept()
		if err == nil {
			delay = firstDelay
			p.admit(raw)
			continue
		}
		if p.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
			return
		}
		// Most often too many open files: waiting lets others close theirs.
		p.log.Error("peer port: accept failed", "error", err, "retry_ms", delay.Milliseconds())
		if !contract.Pause(p.ctx, delay) {
			return
		}
		delay = min(2*delay, maxDelay)
	}
}

// admit starts the handshake of a new connection, or closes it.
func (p *Port) admit(raw net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		_ = raw.Close()
		return
	}
	if p.accepted >= p.limits.conns {
		p.metrics.refused.WithLabelValues("busy").Inc()
		p.logRefusalLocked(welcome, "peer port: too many connections", "max", p.limits.conns)
		_ = raw.Close()
		return
	}
	if p.pending.Len() >= maxPendingHandshakes {
		p.metrics.refused.WithLabelValues("evicted").Inc()
		oldest := p.pending.Front()
		p.pending.Remove(oldest)
		_ = oldest.Value.(net.Conn).Close()
	}
	element := p.pending.PushBack(raw)
	p.wg.Go(func() { p.serve(raw, element) })
}

// serve runs the handshake of an accepted connection and hands it over.
func (p *Port) serve(raw net.Conn, element *list.Element) {
	_ = raw.SetDeadline(time.Now().Add(p.limits.handshake))
	stream, h, endpoint, err := p.greet(raw)
	p.mu.Lock()
	p.pending.Remove(element)
	p.mu.Unlock()
	if err != nil {
		_ = raw.Close()
		return
	}
	c := p.register(&conn{
		Conn:     stream,
		port:     p,
		kind:     h.Kind,
		group:    h.Group,
		node:     h.From,
		cluster:  h.Cluster,
		accepted: true,
	})
	if c == nil {
		_ = raw.Close()
		return
	}
	_ = stream.SetDeadline(time.Time{})
	if !endpoint.acceptor(h.Kind).deliver(c, p.limits.handshake) {
		p.logRefusal(refuseNotReady, "peer port: nobody takes the connection",
			"kind", h.Kind.String(), "peer", h.From)
		_ = c.Close()
	}
}

// greet reads the hello and answers it.
func (p *Port) greet(raw net.Conn) (net.Conn, hello, *Endpoint, error) {
	if err := tune(raw); err != nil {
		p.log.Debug("peer port: set socket options", "error", err)
	}
	otherUser := p.users.Check(raw)
	stream := raw
	if p.tls != nil {
		stream = tls.Server(raw, p.tls())
	}
	var endpoint *Endpoint
	var verdict answer
	h, err := readHello(stream)
	var version *versionError
	var untrusted *tls.CertificateVerificationError
	var notTLS tls.RecordHeaderError
	switch {
	case err == nil && otherUser != nil:
		verdict = refuse(refuseCertificate, "without TLS, %v; run all nodes as one user, or give them certificates",
			otherUser)
	case err == nil && !provesNode(stream, h.From):
		verdict = refuse(refuseCertificate, "the certificate is not that of node %s", h.From)
	case err == nil:
		endpoint, verdict = p.judge(h)
	case errors.As(err, &version):
		verdict = answer{Code: refuseVersion, Text: err.Error()}
	case errors.Is(err, errBadHandshake):
		verdict = answer{Code: refuseFrame, Text: err.Error()}
	case errors.As(err, &untrusted), errors.As(err, &notTLS):
		// An answer can't be sent without TLS.
		p.refused(raw, h, answer{Code: refuseCertificate, Text: err.Error()})
		return nil, h, nil, err
	default:
		// Nobody is there to read an answer: closed, timed out or evicted.
		p.metrics.refused.WithLabelValues("broken").Inc()
		p.log.Debug("peer port: handshake failed", "remote", raw.RemoteAddr().String(), "error", err)
		return nil, h, nil, err
	}
	verdict.Node = p.nodeID
	if endpoint != nil {
		verdict.Cluster = endpoint.membership.ClusterID()
		verdict.Lineage = endpoint.membership.Lineage()
	}
	out, err := verdict.encode()
	if err != nil {
		return nil, h, nil, err
	}
	_, err = stream.Write(out)
	if verdict.Code != welcome {
		p.refused(raw, h, verdict)
		return nil, h, nil, &refusedError{Addr: raw.RemoteAddr().String(), answer: verdict}
	}
	return stream, h, endpoint, err
}

// refused counts and logs a refusal.
func (p *Port) refused(raw net.Conn, h hello, a answer) {
	p.metrics.refused.WithLabelValues(refusalLabels[a.Code]).Inc()
	p.logRefusal(a.Code, "peer port: connection refused", "remote", raw.RemoteAddr().String(),
		"peer", h.From, "reason", refusalLabels[a.Code], "detail", a.Text)
}

// provesNode says whether the other side may speak for the node. In clear, anybody may.
func provesNode(stream net.Conn, node string) bool {
	secure, ok := stream.(*tls.Conn)
	return !ok || certs.NodeID(secure.ConnectionState().PeerCertificates[0]) == node
}

func refuse(code refusal, format string, args ...any) answer {
	return answer{Code: code, Text: fmt.Sprintf(format, args...)}
}

// judge decides on a hello. Identity and cluster are checked before readiness,
// so that a misconfigured node learns of its mistake at once.
func (p *Port) judge(h hello) (*Endpoint, answer) {
	p.mu.Lock()
	endpoint := p.endpoints[h.Group]
	p.mu.Unlock()
	if endpoint != nil {
		endpoint.membership.Met(h.From, h.Lineage)
	}
	switch {
	case h.Kind != kindRaft && h.Kind != kindRequest:
		return endpoint, refuse(refuseKind, "connection kind %d is unknown to this release", byte(h.Kind))
	case h.To != "" && h.To != p.nodeID:
		return endpoint, refuse(refuseNode, "this is node %s, not %s: check the addresses of both", p.nodeID, h.To)
	case h.Kind == kindRaft && h.From == p.nodeID:
		return endpoint, refuse(refuseNode, "the caller has this node's id, %s: every node needs an id "+
			"of its own", p.nodeID)
	case endpoint == nil:
		return nil, refuse(refuseNotReady, "node %s does not run group %q now", p.nodeID, h.Group)
	}
	return endpoint, endpoint.judge(h)
}

// register adds a connection; nil if the port is closed.
func (p *Port) register(c *conn) *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil
	}
	p.conns[c] = struct{}{}
	if c.accepted {
		p.accepted++
	}
	p.metrics.conns.WithLabelValues(c.kind.String(), c.direction()).Inc()
	return c
}

func (p *Port) forget(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, ok := p.conns[c]; !ok {
		return
	}
	delete(p.conns, c)
	if c.accepted {
		p.accepted--
	}
	p.metrics.conns.WithLabelValues(c.kind.String(), c.direction()).Dec()
}

func (p *Port) logRefusal(code refusal, msg string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.logRefusalLocked(code, msg, args...)
}

// logRefusalLocked logs one refusal of each code in logRefusalEvery. "Not
// ready" is normal while a node starts or joins, and a caller that is refused
// for long says so itself.
func (p *Port) logRefusalLocked(code refusal, msg string, args ...any) {
	if code == refuseNotReady {
		p.log.Debug(msg, args...)
		return
	}
	if now := time.Now(); now.Sub(p.logged[code]) >= logRefusalEvery {
		p.logged[code] = now
		p.log.Warn(msg, args...)
	}
}

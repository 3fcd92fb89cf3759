package peers

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// Membership is what an endpoint asks its group. All methods are called from
// handshakes and must not wait.
type Membership interface {
	// ClusterID is empty while this node is not a member of a cluster.
	ClusterID() string
	// Lineage is the newest one that this node knows of.
	Lineage() contract.Lineage
	// Met is told the lineage of every node, before its connection is judged.
	Met(node string, lineage contract.Lineage)
	// AdmitCluster decides on a connection from a member of a cluster while
	// this node is not a member of one.
	AdmitCluster(id string) error
	// AddressOf returns a node's current address, given its last known one. It fails if the node must not be dialled.
	AddressOf(node, known string) (string, error)
}

// Endpoint is one group's part of the port.
type Endpoint struct {
	port       *Port
	group      string
	membership Membership
	raft       *acceptor
	requests   *acceptor
	client     *http.Client
	server     *http.Server
	served     chan struct{} // closed when server has ended; nil before Serve
	log        *slog.Logger
}

// NewEndpoint returns the part of a group. Nothing is let in before Open.
func (p *Port) NewEndpoint(group string) *Endpoint {
	e := &Endpoint{
		port:     p,
		group:    group,
		raft:     newAcceptor(p.advertise),
		requests: newAcceptor(p.advertise),
		log:      p.log.With("group", group),
	}
	e.client = e.newClient()
	return e
}

// Open adds the group to the port. Its connections are refused as "not ready"
// until AcceptStreams and Serve. Dialling needs Open as well.
func (e *Endpoint) Open(m Membership) error {
	if err := checkName(e.group); err != nil {
		return err
	}
	e.membership = m
	e.port.mu.Lock()
	defer e.port.mu.Unlock()
	if e.port.closed {
		return fmt.Errorf("peers: group %q: %w", e.group, net.ErrClosed)
	}
	if e.port.endpoints[e.group] != nil {
		return fmt.Errorf("peers: group %q runs in this process already", e.group)
	}
	e.port.endpoints[e.group] = e
	return nil
}

// Addr is the address that other nodes dial.
func (e *Endpoint) Addr() string { return e.port.advertise }

// AcceptStreams lets Raft connections in and returns where they arrive.
func (e *Endpoint) AcceptStreams() net.Listener {
	e.raft.opened.Store(true)
	return raftListener{e.raft, e}
}

// raftListener also closes what it accepted: raft doesn't.
type raftListener struct {
	*acceptor
	endpoint *Endpoint
}

func (l raftListener) Close() error {
	l.close()
	l.endpoint.port.closeConns(func(c *conn) bool {
		return c.group == l.endpoint.group && c.accepted && c.kind == kindRaft
	})
	return nil
}

// Close closes the group's connections and removes the group from the port.
func (e *Endpoint) Close() {
	e.client.CloseIdleConnections()
	e.raft.close()
	e.requests.close()
	e.port.mu.Lock()
	if e.port.endpoints[e.group] == e {
		delete(e.port.endpoints, e.group)
	}
	e.port.mu.Unlock()
	e.port.closeConns(func(c *conn) bool { return c.group == e.group })
}

// CloseForeign closes the connections of other clusters. Call it when this node
// becomes a member: until then it may have let several clusters in.
func (e *Endpoint) CloseForeign() {
	own := e.membership.ClusterID()
	e.port.closeConns(func(c *conn) bool {
		return c.group == e.group && c.cluster != "" && c.cluster != own
	})
}

func (e *Endpoint) acceptor(k kind) *acceptor {
	if k == kindRaft {
		return e.raft
	}
	return e.requests
}

// judge decides whether a node may talk to this group.
//
// An empty cluster id means "not a member yet", not "a stranger": such a node
// may ask to join, but it takes no part in Raft.
func (e *Endpoint) judge(h hello) answer {
	own := e.membership.ClusterID()
	switch {
	case own == h.Cluster:
	case own == "":
		if err := e.membership.AdmitCluster(h.Cluster); err != nil {
			return refuse(refuseCluster, "%v", err)
		}
	case h.Cluster == "":
		if h.Kind == kindRaft {
			return refuse(refuseCluster, "node %s is not a member of a cluster", h.From)
		}
	case e.membership.Lineage().Replaces(h.Cluster):
		return refuse(refuseCluster, "cluster %s of node %s was replaced by %s: move the data directory "+
			"of that node away and start it again; it then joins",
			h.Cluster, h.From, own)
	default:
		return refuse(refuseCluster, "node %s belongs to cluster %s, the caller %s to cluster %s: check "+
			"the addresses, or empty the data directory of the node that should change cluster",
			e.port.nodeID, own, h.From, h.Cluster)
	}
	if !e.acceptor(h.Kind).isOpen() {
		if h.Kind == kindRaft {
			return refuse(refuseNotReady, "node %s does not run Raft now", e.port.nodeID)
		}
		return refuse(refuseNotReady, "node %s is starting or stopping", e.port.nodeID)
	}
	return answer{}
}

// DialStream opens a Raft stream to a node. Without an id it is any node at that address.
func (e *Endpoint) DialStream(ctx context.Context, addr, node string) (net.Conn, error) {
	dial := func(ctx context.Context) (*conn, error) {
		return e.dial(ctx, addr, hello{Kind: kindRaft, To: node})
	}
	c, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	return &stream{dial: dial, timeout: e.port.limits.handshake, conn: c}, nil
}

// Ping returns nil if a node answers the handshake of a new connection, even with a refusal.
func (e *Endpoint) Ping(ctx context.Context, addr, node string) error {
	c, err := e.dial(ctx, addr, hello{Kind: kindRequest, To: node})
	if refused, ok := errors.AsType[*refusedError](err); ok && refused.Node == node {
		return nil
	}
	if err == nil {
		_ = c.Close()
	}
	return err
}

// dial connects and runs the handshake, within the context and the time limit
// of a handshake.
func (e *Endpoint) dial(ctx context.Context, addr string, h hello) (*conn, error) {
	p := e.port
	if h.To != "" {
		var err error
		addr, err = e.membership.AddressOf(h.To, addr)
		if err != nil {
			return nil, fmt.Errorf("peers: dial: %w", err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, p.limits.handshake)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	var dialer net.Dialer
	raw, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("peers: dial: %w", err)
	}
	// A deadline in the past ends a read or write in progress.
	stop := context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })
	c, err := e.introduce(ctx, raw, addr, h)
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err == nil && p.register(c) == nil {
		err = net.ErrClosed
	}
	if err == nil {
		return c, nil
	}
	_ = raw.Close()
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return nil, fmt.Errorf("peers: dial %s: %w", addr, err)
}

// introduce is the dialling side of the handshake.
func (e *Endpoint) introduce(ctx context.Context, raw net.Conn, addr string, h hello) (*conn, error) {
	p := e.port
	if err := tune(raw); err != nil {
		p.log.Debug("dial peer: set socket options", "error", err)
	}
	stream := raw
	if p.tls != nil {
		config := p.tls().Clone()
		config.ServerName, _, _ = net.SplitHostPort(addr)
		secure := tls.Client(raw, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			return nil, err
		}
		stream = secure
	}
	h.Group = e.group
	h.From = p.nodeID
	h.Cluster = e.membership.ClusterID()
	h.Lineage = e.membership.Lineage()
	out, err := h.encode()
	if err != nil {
		return nil, err
	}
	if _, err := stream.Write(out); err != nil {
		return nil, err
	}
	a, err := readAnswer(stream)
	if err != nil {
		return nil, err
	}
	if !provesNode(stream, a.Node) {
		return nil, fmt.Errorf("the certificate is not that of node %s", a.Node)
	}
	e.membership.Met(a.Node, a.Lineage)
	if a.Code != welcome {
		return nil, &refusedError{Addr: addr, answer: a}
	}
	// The other side has checked the same, but this side must not rely on it.
	if h.To != "" && a.Node != h.To {
		a.Code = refuseNode
		a.Text = fmt.Sprintf("the node at this address is %s, not %s", a.Node, h.To)
		return nil, &refusedError{Addr: addr, answer: a}
	}
	return &conn{Conn: stream, port: p, kind: h.Kind, group: e.group, node: a.Node, cluster: a.Cluster}, nil
}

// Serve answers requests until Shutdown.
func (e *Endpoint) Serve(routes *http.ServeMux) {
	e.requests.opened.Store(true)
	e.server = newServer(routes, e.log)
	e.served = make(chan struct{})
	go func() {
		defer close(e.served)
		err := e.server.Serve(e.requests)
		if err != nil && !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			e.log.Error("requests between nodes: serve", "error", err)
		}
	}()
}

// Shutdown takes no more requests, waits for those in progress, and cuts them
// off when the context ends.
func (e *Endpoint) Shutdown(ctx context.Context) error {
	if e.server == nil {
		return nil
	}
	err := e.server.Shutdown(ctx)
	if err != nil {
		err = errors.Join(fmt.Errorf("peers: stop serving: %w", err), e.server.Close())
	}
	<-e.served
	return err
}

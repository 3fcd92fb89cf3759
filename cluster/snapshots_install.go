package cluster

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/status"
)

// installStallTimeout is how long the transfer of a snapshot may make no progress before the leader starts over. It
// must cover the time between the last byte and the restore, in which the follower syncs the files and applies
// pending entries.
const installStallTimeout = time.Minute

// InstallSnapshot sends a snapshot, and returns when the node has installed it or refused it.
//
// Over a slow link that may take hours, so no fixed deadline fits, but a fixed deadline is all that the library
// offers. The snapshot therefore gets its own transport without a deadline, and a watchdog closes the connection when
// the install stalls: no more bytes are sent, and the follower isn't restoring either. If this node loses the
// leadership meanwhile, the next leader continues from whatever state the follower has by then.
func (t *transport) InstallSnapshot(
	id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	if err := t.checkTerm(args.Term); err != nil {
		return err
	}
	ctx, cut := context.WithCancelCause(t.ctx)
	link := &installLink{StreamLayer: t.streams, ctx: ctx, timeout: t.o.Timeout, closed: make(chan struct{})}
	sender := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Logger:                  newRaftLogger(t.o.Logger).Named("transport"),
		Stream:                  link,
		MsgpackUseNewTimeFormat: true,
	})
	defer func() { _ = sender.Close() }()
	sent := &countingReader{Reader: data}
	var watch sync.WaitGroup
	watch.Go(func() { cut(t.awaitStall(ctx, id, target, sent)) })
	defer watch.Wait()
	defer cut(nil)

	t.installing.Store(id, true) // the follower serves no other RPC meanwhile
	defer t.installing.Delete(id)
	err := sender.InstallSnapshot(id, target, args, resp, sent)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// awaitStall returns when a snapshot has made no progress for too long, or when the context ends.
func (t *transport) awaitStall(
	ctx context.Context, id raft.ServerID, target raft.ServerAddress, sent *countingReader,
) error {
	last := sent.count.Load()
	progressedAt := time.Now()
	for contract.Pause(ctx, t.o.InstallStallTimeout/60) {
		// After the last byte the follower restores the snapshot, which may take long and counts as progress.
		if now := sent.count.Load(); now != last || t.o.Restoring(ctx, id, target) {
			last = now
			progressedAt = time.Now()
		}
		if time.Since(progressedAt) > t.o.InstallStallTimeout {
			return fmt.Errorf("cluster: node %s has got %d bytes of the snapshot, and no more for %v", id, last,
				t.o.InstallStallTimeout)
		}
	}
	return ctx.Err()
}

type countingReader struct {
	io.Reader
	count atomic.Int64
}

func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.count.Add(int64(n))
	return n, err
}

// installLink is the raft.StreamLayer for one snapshot. The connection that it dials is closed when ctx ends. It
// accepts no connections.
type installLink struct {
	raft.StreamLayer
	ctx     context.Context
	timeout time.Duration
	closed  chan struct{}
}

func (l *installLink) Dial(address raft.ServerAddress, _ time.Duration) (net.Conn, error) {
	conn, err := l.StreamLayer.Dial(address, l.timeout)
	if err == nil {
		context.AfterFunc(l.ctx, func() { _ = conn.Close() })
	}
	return conn, err
}

func (l *installLink) Accept() (net.Conn, error) {
	<-l.closed
	return nil, net.ErrClosed
}

func (l *installLink) Close() error {
	close(l.closed)
	return nil
}

// install tracks a snapshot that this node is receiving from a leader. Raft does nothing else until the snapshot is
// installed.
type install struct {
	countingReader
	size int64
}

// receiveSnapshot has Raft install a leader's snapshot, unless this node already has the snapshot's last entry.
//
// A leader sends such a needless snapshot if it has missed the response to an append. The library would install it,
// keep the later entries of the log, and forget the membership changes among them (hashicorp/raft #760). So Raft first
// gets an append without entries, whose consistency check shows whether the log contains the snapshot's last entry.
//
// A heartbeat precedes that append, so that a candidate steps down and a follower's timer starts again. The library's
// install leaves a candidate as it is, which would then count its votes against the former membership (#782, #784). A
// candidate that TimeoutNow has made ignores the heartbeat, but it has already asked the voters that it will count.
//
// receiveSnapshot returns only after Raft has responded, so that requestFilter judges the next request by the state
// after the install.
func (b *inbox) receiveSnapshot(ctx context.Context, rpc raft.RPC, request *raft.InstallSnapshotRequest) {
	b.silence.setDeaf(true)
	defer b.silence.setDeaf(false)
	b.call(ctx, &raft.AppendEntriesRequest{RPCHeader: request.RPCHeader, Term: request.Term}, nil)
	probe := &raft.AppendEntriesRequest{
		RPCHeader:    request.RPCHeader,
		Term:         request.Term,
		PrevLogEntry: request.LastLogIndex,
		PrevLogTerm:  request.LastLogTerm,
	}
	b.joinToSnapshot(probe)
	if checked, _ := b.call(ctx, probe, nil).Response.(*raft.AppendEntriesResponse); checked != nil && checked.Success {
		// The leader reads the response only after it has sent the whole snapshot. Its heartbeats must pass meanwhile.
		go func() {
			_, err := io.Copy(io.Discard, rpc.Reader)
			rpc.Respond(&raft.InstallSnapshotResponse{Term: checked.Term, Success: true}, err)
		}()
		return
	}

	snapshot := &install{size: request.Size}
	snapshot.Reader = rpc.Reader
	b.install.Store(snapshot)
	defer b.install.Store(nil)
	if b.installBegins != nil {
		b.installBegins()
	}
	rpc.RespChan <- b.call(ctx, request, snapshot)
}

// call gives Raft a request and waits for the response. data is the content of a snapshot, or nil.
func (b *inbox) call(ctx context.Context, request any, data io.Reader) raft.RPCResponse {
	responses := make(chan raft.RPCResponse, 1)
	select {
	case b.requests <- raft.RPC{Command: request, Reader: data, RespChan: responses}:
	case <-ctx.Done():
	}
	select {
	case response := <-responses:
		return response
	case <-ctx.Done():
		return raft.RPCResponse{Error: raft.ErrRaftShutdown}
	}
}

// install returns the progress of the snapshot that this node is receiving, or nil if there is none.
func (r *replica) install() *status.Install {
	b := r.inbox.Load()
	if b == nil {
		return nil
	}
	i := b.install.Load()
	if i == nil {
		return nil
	}
	return &status.Install{ReceivedBytes: uint64(i.count.Load()), Bytes: uint64(i.size)}
}

// installing returns an error while this node receives or restores a snapshot: its state is outdated, and Raft does
// nothing else.
func (r *replica) installing(state StateMachine) error {
	const mb = 1e6
	i := r.install()
	switch {
	case i != nil && i.ReceivedBytes < i.Bytes:
		return fmt.Errorf("%w: it receives a snapshot from the leader: %.1f of %.1f MB are here", contract.ErrNotReady,
			float64(i.ReceivedBytes)/mb, float64(i.Bytes)/mb)
	case i != nil, state.Restoring():
		return fmt.Errorf("%w: it installs a snapshot from the leader", contract.ErrNotReady)
	}
	return nil
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// slowReader returns its bytes in parts, with a pause before each.
type slowReader struct {
	left, part int
	pause      time.Duration
}

func (r *slowReader) Read(p []byte) (int, error) {
	if r.left == 0 {
		return 0, io.EOF
	}
	time.Sleep(r.pause)
	n := min(r.left, r.part, len(p))
	r.left -= n
	return n, nil
}

// An install fails only if it stalls, however long the transfer and the restore take.
func TestASnapshotTakesAsLongAsItMakesProgress(t *testing.T) {
	const size = 64 << 10
	o := testTransport()
	o.Timeout, o.InstallStallTimeout = 400*time.Millisecond, 600*time.Millisecond
	var asked atomic.Int64
	var restoring atomic.Bool
	o.Restoring = func(context.Context, raft.ServerID, raft.ServerAddress) bool {
		asked.Add(1)
		return restoring.Load()
	}
	b := startStreams(t, "n2", "c1", "127.0.0.1:0")
	receiver := newTransport(b, testTransport())
	t.Cleanup(func() { _ = receiver.Close() })
	sender := newTransport(startStreams(t, "n1", "c1", "127.0.0.1:0"), o)
	t.Cleanup(func() { _ = sender.Close() })
	send := func() chan error {
		result := make(chan error, 1)
		go func() {
			data := &slowReader{left: size, part: size / 32, pause: o.Timeout / 20} // 1.6 timeouts
			result <- sender.InstallSnapshot("n2", raft.ServerAddress(b.endpoint.Addr()),
				&raft.InstallSnapshotRequest{Term: 1, Size: size}, &raft.InstallSnapshotResponse{}, data)
		}()
		return result
	}
	receive := func() raft.RPC {
		rpc := <-receiver.Consumer()
		if n, err := io.Copy(io.Discard, rpc.Reader); n != size || err != nil {
			t.Errorf("received %d of %d bytes: %v", n, size, err)
		}
		return rpc
	}

	result := send()
	rpc := receive()
	restoring.Store(true)
	for begin := asked.Load(); asked.Load() < begin+90; { // the leader polls 60 times per stall timeout
		time.Sleep(time.Millisecond)
	}
	rpc.Respond(&raft.InstallSnapshotResponse{Success: true}, nil)
	if err := <-result; err != nil {
		t.Errorf("a slow install: %v", err)
	}

	restoring.Store(false)
	result = send()
	rpc = receive()
	if err := <-result; err == nil || !strings.Contains(err.Error(), "no more for") {
		t.Errorf("when the node does nothing: %v", err)
	}
	rpc.Respond(&raft.InstallSnapshotResponse{}, nil)

	result = send()
	rpc = receive()
	sender.stopWaiting()
	if err := <-result; !errors.Is(err, context.Canceled) {
		t.Errorf("when the leader stops: %v", err)
	}
	rpc.Respond(&raft.InstallSnapshotResponse{}, nil)
}

// A node with an empty disk gets the log from the beginning, where it still had a vote.
func TestANodeDoesNotKnowThatItLostItsVote(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	for i := range 60 { // the leader sends a few entries at first
		c.write(fmt.Sprint("s", i), "x")
	}
	for i := range 16 { // more than promoteGap, or a slow run would let the leader promote the node too early
		c.write(fmt.Sprint("d", i), strings.Repeat("x", 400<<10))
	}
	leader := c.leader()
	follower := c.follower()
	id := follower.id
	// If the follower lagged, the leader would begin with the large entries, and use up what the network lets through.
	last := c.write("last", "x").GetIndex()
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	must(t, follower.sm.WaitApplied(ctx, last))
	c.stop(id)
	c.wipe(id)
	pass := c.net.hold(t, 1<<20)
	n := c.start(id, 0, leader.id)
	waitFor(t, "the beginning of the log", func() bool { return n.LocalStatus().Voter })
	status, err := leader.Status(t.Context())
	must(t, err)
	for _, s := range status.Nodes {
		if s.Voter == (s.ID == id) || s.AwaitsVote != (s.ID == id) {
			t.Errorf("the leader says %+v", s)
		}
	}
	pass()
	c.voters("n1,n2,n3", "")
}

// The snapshot of a joining node stops halfway, as over a slow link.
func TestANodeSaysThatItReceivesASnapshot(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { o.TrailingBytes = 1 }
	n1 := c.start("n1", 0)
	for i := range 8 {
		c.write(fmt.Sprint("d", i), strings.Repeat("x", 400<<10))
	}
	_, err := n1.Snapshot(t.Context())
	must(t, err)
	c.write("d", "x")

	pass := c.net.hold(t, 1<<20)
	n2 := c.start("n2", 0, "n1")
	waitFor(t, "the first bytes of the snapshot", func() bool {
		i := n2.LocalStatus().Install
		return i != nil && i.ReceivedBytes > 0
	})
	n2.waitRefusal(t, "it receives a snapshot from the leader")
	status, err := n1.Status(t.Context())
	must(t, err)
	s := status.Nodes[1]
	if i := s.Install; i == nil || i.ReceivedBytes == 0 || i.ReceivedBytes >= i.Bytes || i.Bytes < 3<<20 || !s.AwaitsVote {
		t.Errorf("the status is %+v, %+v", s, i)
	}
	pass()
	c.voters("n1,n2", "")
	c.allReady()
	n2.wantTitle(t, "x")
	if s := n2.LocalStatus(); s.Install != nil {
		t.Errorf("at the end it says %+v", s.Install)
	}
}

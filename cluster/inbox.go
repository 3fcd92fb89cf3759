package cluster

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// commitEvery is how often Raft learns which entries are committed while new ones come in. The state
// machine then applies many at once, which takes less than half the CPU time.
const commitEvery = 25 * time.Millisecond

// askCommitAfter is how long a follower waits for the leader's next request before it asks for the commit index
// itself, if it has uncommitted entries and consumers of the change feed are waiting. After the last write, the leader
// would tell it only after one or two times CommitTimeout.
const askCommitAfter = 10 * time.Millisecond

// inbox is the transport from which Raft gets its requests. It drops those that are not for Raft,
// and adds some of this node's own.
type inbox struct {
	*transport
	requests chan raft.RPC
	// admit returns false if it has answered a request that is not for Raft.
	admit func(raft.RPC) bool
	// joinToSnapshot is requestFilter.joinToSnapshot.
	joinToSnapshot func(*raft.AppendEntriesRequest)
	// commits has the newest commit index from the leader, until run takes it.
	commits chan namedCommit
	// install is the snapshot that Raft is installing, or nil.
	install atomic.Pointer[install]
	// askCommit starts a read round if consumers of the change feed are waiting, and reports whether they are. It may
	// be nil.
	askCommit func() bool
	// installBegins is called when Raft gets a snapshot. It may be nil.
	installBegins func()
	window        *applyWindow
	silence       *leaderSilence
	// leaderCommit is the commit index of the leader's last request, before the window has lowered it.
	leaderCommit atomic.Uint64

	// Only run uses the fields below.
	last lastAppend
	// heard is when the leader that sent last.request has last sent anything.
	heard time.Time
	// granted is the highest commit index that Raft has been told for last.request. It is below the leader's commit
	// index while the apply window is full.
	granted uint64
	// newest describes the entries that came with last.request. Raft may not have stored them yet.
	newest []entrySize
	// quiet fires when askCommitAfter has passed since a request that left entries uncommitted.
	quiet *time.Timer
	// delayed is an append that waits for the state machine, at most until overdue fires. Both are nil if none waits.
	delayed *raft.RPC
	overdue <-chan time.Time
}

func newInbox(t *transport, admit func(raft.RPC) bool, window *applyWindow) *inbox {
	return &inbox{
		transport: t,
		requests:  make(chan raft.RPC),
		admit:     admit,
		commits:   make(chan namedCommit, 1),
		window:    window,
		silence:   &window.replica.silence,
	}
}

// Consumer is where Raft takes its requests from.
func (b *inbox) Consumer() <-chan raft.RPC { return b.requests }

// tellCommit passes a commit index from the leader to Raft, without waiting. Only the goroutine of
// the read rounds may call it.
func (b *inbox) tellCommit(c namedCommit) {
	select {
	case <-b.commits: // replace an older one
	default:
	}
	b.commits <- c
}

// maxLeaderSilence is how long after the leader's last request this node still tells Raft of withheld commits. Raft
// takes each such grant for a request of the leader, so grants can delay an election by this long. It is a third of the
// heartbeat timeout, because o.Timeout is two heartbeat timeouts.
func (b *inbox) maxLeaderSilence() time.Duration { return b.o.Timeout / 6 }

// maxHeartbeatGap is half the heartbeat timeout. At that gap between heartbeats, silenceLimit has reached the lease.
func (b *inbox) maxHeartbeatGap() time.Duration { return b.o.Timeout / 4 }

// maxAppendDelay is how long an append may wait for the state machine. The rest of the request's timeout is left for
// storing the entries and answering.
func (b *inbox) maxAppendDelay() time.Duration { return b.o.Timeout / 3 }

// run passes requests to Raft until the context ends.
func (b *inbox) run(ctx context.Context) {
	b.quiet = time.NewTimer(askCommitAfter)
	defer b.quiet.Stop()
	for {
		var windowMoved <-chan struct{} // stays nil on a node that keeps up, which needn't wake for each batch
		if b.delayed != nil || b.withholdsCommit() {
			windowMoved = b.window.moved
		}
		select {
		case <-ctx.Done():
			return
		case rpc := <-b.transport.Consumer():
			b.receive(ctx, rpc)
		case <-windowMoved:
			if !b.window.isBacklogged() {
				b.passDelayed(ctx)
			}
		case <-b.overdue:
			b.passDelayed(ctx)
		case <-b.quiet.C:
			// A consumer that is between two requests may begin to wait before the leader's next request comes.
			unwatched := b.last.uncommitted() && b.askCommit != nil && !b.askCommit()
			if unwatched && time.Since(b.last.told) < 10*askCommitAfter {
				b.quiet.Reset(askCommitAfter)
			}
		case commit := <-b.commits:
			if b.last.uncommitted() {
				b.quiet.Reset(askCommitAfter)
			}
			if b.last.raiseCommit(commit) {
				b.grantCommit(ctx)
			}
		}
		// Raft takes each request as a sign of life. So if the leader has fallen silent, repeating its request would
		// put off the election.
		if b.withholdsCommit() && time.Since(b.heard) < b.maxLeaderSilence() {
			b.grantCommit(ctx)
		}
	}
}

// receive passes another node's request to Raft, but delays an append while the state machine is backlogged.
//
// The delay is backpressure: it keeps the log from running far ahead of the state. If this node were elected, it would
// have to apply that backlog first. Heartbeats and votes overtake the delayed append. The append is always passed on
// well before the leader's timeout, which is safe because the apply window alone bounds the memory.
func (b *inbox) receive(ctx context.Context, rpc raft.RPC) {
	a, isAppend := rpc.Command.(*raft.AppendEntriesRequest)
	if isAppend && a.Term >= b.last.request.Term {
		b.heard = time.Now()
		b.silence.heard(a.Term)
		if isHeartbeat(a) {
			b.silence.noteHeartbeat(a.Term, b.heard, b.maxHeartbeatGap())
		}
	}
	if isAppend && len(a.Entries) > 0 {
		// A new append means that the sender of the delayed one has given up, or is no longer the leader.
		b.passDelayed(ctx)
		if b.window.isBacklogged() {
			b.delayed = new(rpc)
			b.overdue = time.After(b.maxAppendDelay())
			return
		}
	}
	b.pass(ctx, rpc)
}

// passDelayed passes on the delayed append, if there is one.
func (b *inbox) passDelayed(ctx context.Context) {
	if b.delayed != nil {
		b.pass(ctx, *b.delayed)
		b.delayed, b.overdue = nil, nil
	}
}

// pass gives Raft a request of another node, unless it is refused.
func (b *inbox) pass(ctx context.Context, rpc raft.RPC) {
	if !b.admit(rpc) {
		return
	}
	switch request := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		b.last.pass(request)
		if !isHeartbeat(request) {
			b.leaderCommit.Store(request.LeaderCommitIndex)
			b.newest = sizesOf(request.Entries)
			b.granted = b.window.limit(request.LeaderCommitIndex, b.newest)
			request.LeaderCommitIndex = b.granted
		}
		if b.last.uncommitted() { // otherwise each heartbeat would wake an idle node twice
			b.quiet.Reset(askCommitAfter)
		}
	case *raft.InstallSnapshotRequest:
		b.receiveSnapshot(ctx, rpc, request)
		return
	}
	b.send(ctx, rpc)
}

// withholdsCommit reports whether more entries are committed than Raft was told.
func (b *inbox) withholdsCommit() bool { return b.granted < b.last.request.LeaderCommitIndex }

// grantCommit raises Raft's commit index as far as the window allows, by repeating the leader's last request. See
// lastAppend for why that is safe.
func (b *inbox) grantCommit(ctx context.Context) {
	request := b.last.request
	request.LeaderCommitIndex = b.window.limit(request.LeaderCommitIndex, b.newest)
	if request.LeaderCommitIndex <= b.granted {
		return
	}
	b.granted = request.LeaderCommitIndex
	b.send(ctx, raft.RPC{Command: &request, RespChan: make(chan raft.RPCResponse, 1)}) // nobody needs the response
}

// send waits until Raft takes a request.
func (b *inbox) send(ctx context.Context, rpc raft.RPC) {
	// The leader's heartbeats queue up behind its earlier request. A candidate's request must not end a silence.
	if _, isAppend := rpc.Command.(*raft.AppendEntriesRequest); isAppend {
		b.silence.setDeaf(true)
		defer b.silence.setDeaf(false)
	}
	select {
	case b.requests <- rpc:
	case <-ctx.Done():
	}
}

// timeoutNow makes Raft start an election now, without a pre-vote, by the request that
// the library uses for a leadership transfer.
func (b *inbox) timeoutNow(ctx context.Context, id, addr string) {
	request := timeoutNowRequest(id, addr)
	select {
	case b.requests <- raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-ctx.Done(): // Raft starts an election later by itself
	}
}

// timeoutNowRequest returns a request that makes its receiver start an election at once. id and addr name the sender.
func timeoutNowRequest(id, addr string) *raft.TimeoutNowRequest {
	return &raft.TimeoutNowRequest{
		ProtocolVersion: raft.ProtocolVersionMax,
		ID:              []byte(id),
		Addr:            []byte(addr),
	}
}

// namedCommit is a commit index that the leader of a term has named.
type namedCommit struct{ index, term uint64 }

// lastAppend tells Raft about a commit index that a read has brought.
//
// A follower learns the commit index from the leader's requests for entries. If there are no more
// writes, the next request comes after CommitTimeout, and until then a read would wait for an entry
// that this node already has. But the leader's response to a read also has its commit index. So this
// node repeats the leader's last request to its own Raft, without entries and with the newer commit
// index.
//
// This is safe because the leader could have sent that request itself: it has all entries of its
// last request, its log only grows, and the commit index is its own. Raft checks the term and the
// last entry as always.
//
// Without reads, nobody waits for an entry here, so Raft learns of commits only every commitEvery.
type lastAppend struct {
	// request is the leader's last request about entries, without them: its previous entry is the
	// last one that was sent.
	request raft.AppendEntriesRequest
	commit  namedCommit
	read    time.Time // when a read last brought a commit index
	told    time.Time // when Raft last got the leader's commit index
}

// pass remembers a request to Raft. It changes the commit index if a read has brought a newer one, or
// if it is too early for the leader's.
func (l *lastAppend) pass(a *raft.AppendEntriesRequest) {
	end, endTerm := a.PrevLogEntry, a.PrevLogTerm
	if n := len(a.Entries); n > 0 {
		end, endTerm = a.Entries[n-1].Index, a.Entries[n-1].Term
	}
	if end == 0 {
		return // a heartbeat
	}
	now := time.Now()
	if len(a.Entries) == 0 || now.Sub(l.told) >= commitEvery || now.Sub(l.read) < commitEvery {
		l.told = now
	} else {
		a.LeaderCommitIndex = min(a.LeaderCommitIndex, l.request.LeaderCommitIndex)
	}
	if a.Term == l.commit.term {
		a.LeaderCommitIndex = max(a.LeaderCommitIndex, l.commit.index)
	}
	// Raft would also commit what this node has behind the leader's entries, and the leader may have
	// something else there.
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, end)
	l.request = *a
	l.request.PrevLogEntry, l.request.PrevLogTerm, l.request.Entries = end, endTerm, nil
}

// uncommitted reports whether Raft has entries that it doesn't know to be committed.
func (l *lastAppend) uncommitted() bool { return l.request.LeaderCommitIndex < l.request.PrevLogEntry }

// raiseCommit records a commit index that a read round has fetched from the leader, and reports whether that has raised
// the commit index of l.request. If so, the caller tells Raft through inbox.grantCommit.
func (l *lastAppend) raiseCommit(c namedCommit) bool {
	l.commit = c
	l.read = time.Now()
	before := l.request.LeaderCommitIndex
	l.pass(new(l.request))
	return l.request.LeaderCommitIndex > before
}

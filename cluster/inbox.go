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
	// commits has the newest commit index from the leader, until run takes it.
	commits chan namedCommit
	// install is the snapshot that Raft is installing, or nil.
	install atomic.Pointer[install]
	// askCommit starts a read round if consumers of the change feed are waiting, and reports whether they are. It may
	// be nil.
	askCommit func() bool
	// installBegins is called when Raft gets a snapshot. It may be nil.
	installBegins func()
}

func newInbox(t *transport, admit func(raft.RPC) bool) *inbox {
	return &inbox{transport: t, requests: make(chan raft.RPC), admit: admit, commits: make(chan namedCommit, 1)}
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

// run passes requests to Raft until the context ends.
func (b *inbox) run(ctx context.Context) {
	var last lastAppend
	quiet := time.NewTimer(askCommitAfter)
	defer quiet.Stop()
	for {
		var rpc raft.RPC
		var snapshot *install
		select {
		case <-ctx.Done():
			return
		case rpc = <-b.transport.Consumer():
			if !b.admit(rpc) {
				continue
			}
			switch request := rpc.Command.(type) {
			case *raft.AppendEntriesRequest:
				last.pass(request)
				if last.uncommitted() { // otherwise each heartbeat would wake an idle node twice
					quiet.Reset(askCommitAfter)
				}
			case *raft.InstallSnapshotRequest:
				snapshot = newInstall(&rpc, request)
				if b.installBegins != nil {
					b.installBegins()
				}
			}
		case <-quiet.C:
			// A consumer that is between two requests may begin to wait before the leader's next request comes.
			if last.uncommitted() && b.askCommit != nil && !b.askCommit() && time.Since(last.told) < 10*askCommitAfter {
				quiet.Reset(askCommitAfter)
			}
			continue
		case commit := <-b.commits:
			if last.uncommitted() {
				quiet.Reset(askCommitAfter)
			}
			a := last.repeat(commit)
			if a == nil {
				continue
			}
			rpc = raft.RPC{Command: a, RespChan: make(chan raft.RPCResponse, 1)} // ignored
		}
		select {
		case b.requests <- rpc:
			b.install.Store(snapshot) // Raft handles one request at a time, so an earlier install has ended
		case <-ctx.Done():
			return
		}
	}
}

// timeoutNow makes Raft start an election now, without a pre-vote, by the request that
// the library uses for a leadership transfer.
func (b *inbox) timeoutNow(ctx context.Context, id, addr string) {
	request := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax,
		ID:              []byte(id),
		Addr:            []byte(addr),
	}}
	select {
	case b.requests <- raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-ctx.Done(): // Raft starts an election later by itself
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

// repeat returns a request with a new commit index, or nil if it wouldn't tell Raft anything new.
func (l *lastAppend) repeat(c namedCommit) *raft.AppendEntriesRequest {
	l.commit = c
	l.read = time.Now()
	before := l.request.LeaderCommitIndex
	request := l.request
	l.pass(&request)
	if request.LeaderCommitIndex == before {
		return nil
	}
	return &request
}

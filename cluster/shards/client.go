package shards

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/outbox"
	"github.com/snipdb/snipdb/fsm/command"
)

// shardClient is this node's way to any shard: to its own through the Raft group, and to each other one through a
// remoteShard. It knows nothing of slots or documents. It owns the remoteShards, and what this node has seen of the
// shards' log indexes and timestamps.
type shardClient struct {
	*localNode
	catalog *localCatalog

	// lastWriteIndex is the highest log index of a write that this node has sent to its own shard. Session reads wait
	// for that index.
	lastWriteIndex atomic.Uint64
	// maxTimestampMs is the latest timestamp in any result that this node has received. It works like a Lamport clock:
	// proposeTo sends it with each command, and the leader dates the command no earlier. Otherwise a point-in-time
	// restore could keep a command in one shard and drop its cause in another (R4).
	maxTimestampMs atomic.Uint64

	mu      sync.Mutex              // guards remotes
	remotes map[string]*remoteShard // by shard name
}

// latestMs returns the latest timestamp in any result that this node has received.
func (cl *shardClient) latestMs() int64 { return int64(cl.maxTimestampMs.Load()) }

// servingGroup returns this node's Raft group. It fails with contract.ErrNotReady before Start, and while the shard is
// excluded.
func (cl *shardClient) servingGroup() (Group, error) {
	if err := cl.catalog.excluded(); err != nil {
		return nil, err
	}
	return cl.startedGroup()
}

// remote returns the client for a shard, and creates it on first use.
func (cl *shardClient) remote(name string) *remoteShard {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	r := cl.remotes[name]
	if r == nil {
		r = &remoteShard{client: cl, name: name}
		r.outbox.Ctx = cl.ctx
		r.outbox.Run = cl.run
		r.outbox.Deliver = r.deliver
		cl.remotes[name] = r
	}
	return r
}

// proposeApplied proposes an internal command in a shard, and turns a refusal into an error.
func (cl *shardClient) proposeApplied(ctx context.Context, shard string, c *command.Command) (*command.Result, error) {
	r, err := cl.proposeTo(ctx, shard, contract.Write{Authenticated: true}, c)
	if err == nil && !r.GetOutcome().Applied() {
		err = errors.New(r.GetDetail())
	}
	return r, err
}

// proposeTo proposes a command in a shard, which may be this node's own. It sets c.ProposedMs to the lower bound for
// the command's timestamp (R4). It retries for tokenTimeout if the leader doesn't know the client's token: this node
// has authenticated the client, so the token is probably new.
func (cl *shardClient) proposeTo(
	ctx context.Context, shard string, w contract.Write, c *command.Command,
) (*command.Result, error) {
	begun := time.Now()
	c.BriefResult = c.GetIdempotency() != nil
	for {
		c.ProposedMs = cl.latestMs()
		r, err := cl.proposeOnce(ctx, shard, w, c)
		storeMax(&cl.maxTimestampMs, uint64(r.GetMs()))
		tokenMayArrive := errors.Is(err, contract.ErrToken) && time.Since(begun) <= tokenTimeout
		if !tokenMayArrive || !contract.Pause(ctx, retryPause) {
			return r, err
		}
	}
}

// proposeOnce is proposeTo without the timestamp and the retries.
func (cl *shardClient) proposeOnce(
	ctx context.Context, shard string, w contract.Write, c *command.Command,
) (*command.Result, error) {
	if shard != cl.o.Name {
		return cl.remote(shard).propose(ctx, w, c)
	}
	g, err := cl.servingGroup()
	if err != nil {
		return nil, err
	}
	result, err := g.ProposeFor(ctx, w, c)
	storeMax(&cl.lastWriteIndex, result.GetIndex())
	return result, err
}

// onPropose proposes commands from another shard's node in this shard. A follower forwards them to its leader. The
// response is one byte with the length of the leader's node id, the id, and the results as package outbox encodes them.
// The caller sends its next commands straight to that leader.
func (cl *shardClient) onPropose(ctx context.Context, body []byte) ([]byte, error) {
	g, err := cl.servingGroup()
	if err != nil {
		return nil, err
	}
	if err := cl.refuseOldCaller(ctx); err != nil {
		return nil, err
	}
	list, err := outbox.DecodeRequest(body)
	if err != nil {
		return nil, err
	}
	leads := g.Leader().Self
	if leads {
		if err := g.ProposeHere(ctx, list); err != nil {
			return nil, err
		}
	}
	var wait sync.WaitGroup
	for i := range list {
		r := &list[i]
		// A command is settled if this node has proposed it, or if it could not be decoded. Forward the others, and
		// those that this leader has refused because the leadership is changing. They then wait for the next leader.
		settled := leads || r.Err != nil
		if settled && (!leads || !contract.NeedsNextLeader(r.Err)) {
			continue
		}
		wait.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, r.Left)
			defer cancel()
			if r.Command == nil { // the caller only asks whether the leader would admit a write
				r.Err = g.CheckAdmission(ctx, r.Write)
				return
			}
			r.Result, r.Err = g.ProposeFor(ctx, r.Write, r.Command)
		})
	}
	wait.Wait()
	leader := g.Leader().ID
	return append(append([]byte{byte(len(leader))}, leader...), outbox.EncodeResponse(list)...), nil
}

// checkLockAge returns an error if a WRITE_CONFLICT comes from a lock that is older than lockTimeout.
func (cl *shardClient) checkLockAge(r *command.Result) error {
	if time.Duration(r.GetLockedMs())*time.Millisecond < cl.o.lockTimeout {
		return nil
	}
	return lockedError(r.GetDetail())
}

// knownIndex returns the highest log index of a shard that this node has seen in a response.
func (cl *shardClient) knownIndex(shard string) uint64 {
	if shard == cl.o.Name {
		return cl.lastWriteIndex.Load()
	}
	return cl.remote(shard).seenIndex.Load()
}

// localConsistency translates a client's consistency for a read of this node's shard. A client's MinIndex doesn't say
// which shard's log it refers to, so such a read becomes linearizable, which satisfies any index. Other session reads
// wait for this node's own writes.
func (cl *shardClient) localConsistency(c contract.Consistency) contract.Consistency {
	switch {
	case c.Level != contract.Session: // the other levels name no index
	case c.MinIndex > 0:
		c = contract.Consistency{Level: contract.Linearizable, Reached: c.Reached}
	default:
		c.MinIndex = cl.lastWriteIndex.Load()
	}
	return c
}

// consistencyIn translates a client's consistency for a read of any shard. Pass the index at which the shard is then
// read to observeIndex.
func (cl *shardClient) consistencyIn(shard string, c contract.Consistency) contract.Consistency {
	c = cl.localConsistency(c)
	if shard != cl.o.Name && c.Level == contract.Session {
		c.MinIndex = cl.remote(shard).seenIndex.Load()
	}
	return c
}

// observeIndex records that a client of this node has seen a shard at this log index. Later session reads through this
// node see at least that index (monotonic reads).
func (cl *shardClient) observeIndex(shard string, index uint64) {
	if shard != cl.o.Name {
		cl.remote(shard).observe(index)
	}
}

// fetchLevel asks another shard for its format level.
func (cl *shardClient) fetchLevel(ctx context.Context, shard string) (uint32, error) {
	var out nameResponse
	response, _, err := cl.remote(shard).call(ctx, routeName, []byte("{}"), true)
	if err == nil {
		err = json.Unmarshal(response, &out)
	}
	return out.Level, err
}

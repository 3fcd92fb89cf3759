package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/cluster/internal/poll"
	"github.com/snipdb/snipdb/fsm/command"
)

const (
	// pollTimeout limits an RPC to all members. A member that doesn't respond in time is unreachable.
	pollTimeout = 700 * time.Millisecond
	// minStragglerWait is the least time that the remaining members get to respond once enough of them have.
	minStragglerWait = 25 * time.Millisecond
)

var errOutdatedAddresses = fmt.Errorf("%w: it doesn't have the members' current addresses yet", contract.ErrNotReady)

// roster knows the members and how to reach them. Raft's configuration has the votes, the
// replicated state has the API addresses and versions.
//
// An address doesn't identify a node: the handshake does. When a member has moved, the leader
// updates its address in Raft's configuration. But if all members move while there is no leader,
// for example because a cloud restarts its machines, nobody can update it. So every node also
// remembers in memory where members have moved.
type roster struct {
	// self is what this node was started with.
	self contract.Member
	// process tells this process from another one with the same id and address.
	process  string
	replica  *replica
	state    StateMachine
	endpoint *peers.Endpoint
	clock    *majorityClock
	log      *slog.Logger
	// takeoverTimeout is how long a member must be silent before another node may take over its id: see
	// duplicates.go.
	takeoverTimeout time.Duration
	// duplicate is another node with this one's id, if one was seen.
	duplicate atomic.Pointer[duplicate]
	// oldMembers lists the members that watchOldMembers has last found.
	oldMembers atomic.Pointer[string]

	mu     sync.Mutex // guards moved and silent
	moved  map[string]move
	silent map[string]silence
}

// move is a new address of a member. It is valid while the configuration has the old one, from.
type move struct{ from, to string }

// members returns all members, sorted by id.
func (r *roster) members() []contract.Member {
	var out []contract.Member
	for _, s := range r.replica.servers() {
		m, ok := r.row(string(s.ID))
		if !ok && string(s.ID) == r.self.ID {
			m = r.self
		}
		m.ID, m.RaftAddr, m.Voter = string(s.ID), r.addressOf(s), s.Suffrage == raft.Voter
		out = append(out, m)
	}
	slices.SortFunc(out, func(a, b contract.Member) int { return strings.Compare(a.ID, b.ID) })
	return out
}

// row returns a member from the replicated state, without Voter.
func (r *roster) row(id string) (contract.Member, bool) {
	for _, m := range r.state.Members() {
		if m.GetNodeId() == id {
			return contract.Member{
				ID:       m.GetNodeId(),
				RaftAddr: m.GetRaftAddr(),
				HTTPAddr: m.GetHttpAddr(),
				Version:  m.GetVersion(),
				Learner:  m.GetLearner(),
			}, true
		}
	}
	return contract.Member{}, false
}

// ownRow returns the row that the state should have for this node.
func (r *roster) ownRow() contract.Member {
	own := r.self
	if row, ok := r.row(own.ID); ok && !row.Learner {
		// It was promoted. --learner only matters when a node joins.
		own.Learner = false
	}
	return own
}

func setMember(m contract.Member) *command.Command {
	row := &command.Member{NodeId: m.ID, RaftAddr: m.RaftAddr, HttpAddr: m.HTTPAddr, Version: m.Version,
		Learner: m.Learner}
	return &command.Command{Op: &command.Command_SetMember{SetMember: &command.SetMember{Member: row}}}
}

// leader returns what this node knows about the leader.
func (r *roster) leader() contract.LeaderInfo {
	id, _ := r.replica.leader()
	info := contract.LeaderInfo{ID: id, Term: r.replica.term()}
	if id == r.self.ID {
		// The id remains for a moment after the role is lost.
		info.Self = r.replica.leads()
		if !info.Self {
			info.ID = ""
			return info
		}
		info.HTTPAddr = r.self.HTTPAddr
		return info
	}
	row, _ := r.row(id)
	info.HTTPAddr = row.HTTPAddr
	return info
}

// notLeader returns the error for something that only a leader can do.
func (r *roster) notLeader() error {
	info := r.leader()
	if info.ID == "" || info.Self {
		return contract.ErrNoLeader
	}
	return &contract.NotLeaderError{Leader: info}
}

// serverAddress returns a node's address in Raft: id@host:port. The library identifies nodes by
// address, even when it remembers a vote, but machines may get each other's addresses.
func serverAddress(id, addr string) raft.ServerAddress {
	return raft.ServerAddress(id + "@" + addr)
}

func splitAddress(a raft.ServerAddress) (id, addr string) {
	id, addr, ok := strings.Cut(string(a), "@")
	if !ok {
		return "", id
	}
	return id, addr
}

// addressOf returns the last known address of a member.
func (r *roster) addressOf(s raft.Server) string {
	_, configured := splitAddress(s.Address)
	return r.currentAddress(string(s.ID), configured)
}

// currentAddress returns the last known address of a member, given the configured one.
func (r *roster) currentAddress(id, configured string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m, ok := r.moved[id]; ok && m.from == configured {
		return m.to
	}
	return configured
}

// isOutdated reports whether this node follows a leader, but still has a Raft configuration from before it joined or
// moved. Such a configuration may have addresses that the members left long ago. Dialling them is unsafe: if the
// members were moved by copying their directories, the original nodes may still run there, with the same node ids and
// cluster id.
func (r *roster) isOutdated() bool {
	if leader, _ := r.replica.otherLeader(); leader == "" {
		return false // without a leader to follow, the configuration is the only source of addresses
	}
	s, member := r.replica.server(r.self.ID)
	return !member || s.Address != serverAddress(r.self.ID, r.self.RaftAddr)
}

// dialAddress is currentAddress for a new connection. While the configuration is outdated, only the leader is
// dialled, at the address that it sends with its entries.
func (r *roster) dialAddress(id, configured string) (string, error) {
	if id == r.self.ID || !r.isOutdated() {
		return r.currentAddress(id, configured), nil
	}
	leader, at := r.replica.otherLeader()
	if id != leader {
		return "", errOutdatedAddresses
	}
	_, addr := splitAddress(at)
	return addr, nil
}

// learnAddress notes that a member has moved. It returns an error while another node may still have
// the member's id: see mayReplace.
func (r *roster) learnAddress(ctx context.Context, id, addr string) error {
	if r.isOutdated() { // this node can't check whether the member still runs at its old address
		return errOutdatedAddresses
	}
	s, known := r.replica.server(id)
	if !known || r.addressOf(s) == addr || id == r.self.ID && addr == r.self.RaftAddr {
		return nil
	}
	if err := r.mayReplace(ctx, s, addr, false); err != nil {
		return err
	}
	_, configured := splitAddress(s.Address)
	r.mu.Lock()
	r.moved[id] = move{from: configured, to: addr}
	r.mu.Unlock()
	r.log.Info("a member has moved", "peer", id, "from", configured, "to", addr)
	return nil
}

// forgetMoves removes the moves that are in the configuration.
func (r *roster) forgetMoves() {
	servers := r.replica.servers()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range servers {
		if _, addr := splitAddress(s.Address); r.moved[string(s.ID)].from != addr {
			delete(r.moved, string(s.ID))
		}
	}
}

// call sends a request to a member, by its address in Raft's configuration.
func (r *roster) call(ctx context.Context, to raft.ServerAddress, route string, request, response any) error {
	id, addr := splitAddress(to)
	return r.endpoint.Call(ctx, addr, id, route, request, response)
}

// progress asks servers for their positions, all at the same time. Those that don't answer in time
// are left out. It also notes their clocks.
func (r *roster) progress(ctx context.Context, servers []raft.Server) map[raft.ServerID]progressResponse {
	return r.progressOfSome(ctx, servers, len(servers))
}

// progressOfSome is progress for a decision that needs only some answers, such as those of a majority. It must not wait
// for a silent server. So once it has enough, the others get only as long again as that took.
func (r *roster) progressOfSome(
	ctx context.Context, servers []raft.Server, enough int,
) map[raft.ServerID]progressResponse {
	ctx, cancel := poll.WithTimeout(ctx, pollTimeout)
	defer cancel()
	// Read the commit index before asking, so that no member seems to lag because of entries committed meanwhile.
	commit := r.replica.commitIndex()
	var mu sync.Mutex
	var wg sync.WaitGroup
	answers := map[raft.ServerID]progressResponse{}
	for _, s := range servers {
		wg.Go(func() {
			var resp progressResponse
			sent := time.Now()
			if string(s.ID) == r.self.ID {
				resp.Applied, _ = r.state.Applied()
				_, resp.Level = r.state.Level()
			} else if err := r.call(ctx, s.Address, routeProgress, &progressRequest{}, &resp); err != nil {
				return
			}
			resp.roundTrip = time.Since(sent)
			r.clock.report(s.ID, resp.ClockMs)
			resp.keepsUp = r.replica.keepsUp(resp, commit)
			resp.HeavyBacklog = resp.HeavyBacklog || r.replica.isHeavy(resp.Applied, commit)
			mu.Lock()
			defer mu.Unlock()
			answers[s.ID] = resp
			if len(answers) == max(enough, 1) && len(answers) < len(servers) {
				time.AfterFunc(max(resp.roundTrip, minStragglerWait), cancel)
			}
		})
	}
	wg.Wait()
	return answers
}

// hasRoom asks a node whose disk was full whether it accepts entries again.
func (r *roster) hasRoom(ctx context.Context, id raft.ServerID, addr raft.ServerAddress) bool {
	p, ok := r.progress(ctx, []raft.Server{{ID: id, Address: addr}})[id]
	return ok && !p.DiskFull
}

// isRestoring asks a node whether it has received a snapshot and is installing it.
func (r *roster) isRestoring(ctx context.Context, id raft.ServerID, addr raft.ServerAddress) bool {
	p := r.progress(ctx, []raft.Server{{ID: id, Address: addr}})[id]
	return p.Restoring && !p.Receiving
}

// isRecorded reports whether the state has exactly this row for a member.
func (r *roster) isRecorded(m contract.Member) bool {
	row, ok := r.row(m.ID)
	return ok && row == m
}

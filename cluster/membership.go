package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/failpoint"
)

const (
	// changeTimeout limits a change whose context has no deadline.
	changeTimeout = 20 * time.Second
	// retryChange is how long a change waits before it asks for a leader again.
	retryChange = 100 * time.Millisecond
)

// membership changes who is a member and who votes. Any node accepts a change, and the leader makes
// it.
type membership struct {
	o         Options
	log       *slog.Logger
	state     StateMachine
	tasks     *tasks
	replica   *replica
	roster    *roster
	fencing   *fencingState
	proposals *proposals
	admit     func(id string) error // Parts.AdmitMember
}

// change lets the leader make the change. It tries again while there is no leader.
func (m *membership) change(ctx context.Context, req *changeRequest) error {
	if err := m.fencing.replaced(); err != nil {
		return err
	}
	ctx, cancel := withTimeout(ctx, changeTimeout)
	defer cancel()
	for {
		err := m.changeOnce(ctx, req)
		retry := errors.Is(err, contract.ErrNoLeader) || errors.Is(err, contract.ErrNotReady)
		if !retry || m.fencing.removed() != nil || m.fencing.closing.Load() || !contract.Pause(ctx, retryChange) {
			return err
		}
	}
}

func (m *membership) changeOnce(ctx context.Context, req *changeRequest) error {
	if !m.replica.running() {
		return m.fencing.notRunning()
	}
	if m.replica.leads() {
		_, err := m.onChange(ctx, req)
		return err
	}
	id, addr := m.replica.otherLeader()
	if id == "" {
		return contract.ErrNoLeader
	}
	err := m.roster.call(ctx, addr, routeChange, req, &empty{})
	switch {
	case errors.Is(err, peers.ErrNotSent):
		return fmt.Errorf("%w: %w", contract.ErrNoLeader, err)
	case err != nil && contract.Outcome(err) == contract.OutcomeUnknown:
		return &contract.OutcomeUnknownError{Cause: err}
	}
	return err
}

// ready returns nil if this leader has applied an entry of its term. Before that, the library
// refuses changes of the configuration, and the members in the state may be outdated.
func (m *membership) ready() error {
	if !m.replica.leads() {
		return m.roster.notLeader()
	}
	if m.state.TickTerm() != m.replica.term() {
		return fmt.Errorf("%w: the new leader catches up", contract.ErrNotReady)
	}
	return nil
}

// onChange makes a change on the leader.
func (m *membership) onChange(ctx context.Context, req *changeRequest) (*empty, error) {
	if !m.replica.running() {
		return nil, m.fencing.notRunning()
	}
	if err := m.ready(); err != nil {
		return nil, err
	}
	var err error
	switch req.Op {
	case opAdd:
		err = m.add(ctx, req.Member)
	case opRemove:
		err = m.remove(ctx, req)
	case opPromote:
		err = m.promote(ctx, req.ID)
	case opTransfer:
		err = m.transferWhenCaughtUp(ctx, req.ID)
	default:
		err = refused("unknown change %q", req.Op)
	}
	return &empty{}, err
}

func refused(format string, args ...any) error {
	return &contract.MembershipError{Detail: fmt.Sprintf(format, args...)}
}

func notMember(id string) error {
	return &contract.MembershipError{NotFound: true, Detail: fmt.Sprintf("node %q is not a member", id)}
}

// configure waits for a change of Raft's configuration, and translates its error. A change has no
// index if the library refused it before it wrote an entry.
func (m *membership) configure(ctx context.Context, change raft.IndexFuture) error {
	err := m.replica.wait(ctx, change)
	switch {
	case err == nil:
		failpoint.Hit(failpoint.MemberChange)
		return nil
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return &contract.OutcomeUnknownError{Cause: err} // it may still be under way
	case errors.Is(err, raft.ErrNotLeader):
		return m.roster.notLeader()
	case errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", contract.ErrNotReady, err)
	case errors.Is(err, raft.ErrRaftShutdown), change.Index() != 0:
		return &contract.OutcomeUnknownError{Cause: err}
	}
	return refused("%v", err)
}

// setRow updates a member's row in the replicated state.
func (m *membership) setRow(ctx context.Context, row contract.Member) error {
	row.Voter = false // Raft's configuration has the votes
	if m.roster.isRecorded(row) {
		return nil
	}
	_, err := m.proposals.propose(ctx, setMember(row))
	return err
}

// add adds a node for an operator. It doesn't change a member's address, which the member itself
// announces: if the operator mistook the id, a voter's entries would go to another node.
func (m *membership) add(ctx context.Context, node contract.Member) error {
	s, known := m.replica.server(node.ID)
	if !known {
		_, err := m.takeIn(ctx, &announceRequest{Member: node, Fresh: true})
		return err
	}
	row, hasRow := m.roster.row(node.ID)
	switch at := m.roster.addressOf(s); {
	case at != node.RaftAddr:
	case !hasRow:
		return m.setRow(ctx, node) // an earlier addition was interrupted
	case (node.HTTPAddr == "" || node.HTTPAddr == row.HTTPAddr) && (!node.Learner || row.Learner):
		return nil
	}
	return refused("node %s is a member already, at %s: it announces a new address itself when it starts "+
		"there; to put another node in its place, remove it first",
		node.ID, m.roster.addressOf(s))
}

// takeIn adds a node, or updates the address of a member.
func (m *membership) takeIn(ctx context.Context, req *announceRequest) (*announceResponse, error) {
	if err := m.ready(); err != nil {
		return nil, err
	}
	resp := &announceResponse{
		ClusterID:   m.state.ClusterID(),
		RecoveredMs: m.fencing.sinceRecovery().Milliseconds(),
	}
	node := req.Member
	if !validNodeID(node.ID) {
		return nil, refused("node id %q is not valid", node.ID)
	}
	if err := checkAddress(node.RaftAddr); err != nil {
		return nil, refused("node %s: %v", node.ID, err)
	}
	s, known := m.replica.server(node.ID)
	if !known && !req.Fresh {
		resp.Removed = true
		return resp, nil
	}
	if !known && m.admit != nil {
		if err := m.admit(node.ID); err != nil {
			return nil, err
		}
	}
	if known && (req.Fresh || m.roster.addressOf(s) != node.RaftAddr) {
		// The next steps take the address or the vote from the node that has the id.
		if err := m.roster.mayReplace(ctx, s, node.RaftAddr, req.Fresh); err != nil {
			return nil, err
		}
	}
	r := m.replica.raft.Load()
	version := r.GetConfiguration().Index()
	if known && req.Fresh && s.Suffrage == raft.Voter {
		// It lost what it had acknowledged, so it has no vote until it has that again.
		m.log.Warn("a voter lost its data; it has no vote until it has caught up", "peer", node.ID)
		if err := m.configure(ctx, r.DemoteVoter(s.ID, version, enqueueTimeout)); err != nil {
			return nil, err
		}
		s.Suffrage = raft.Nonvoter
		version = r.GetConfiguration().Index()
	}
	// In the same call, because an empty node that has moved couldn't announce its address later.
	id, addr := raft.ServerID(node.ID), serverAddress(node.ID, node.RaftAddr)
	var err error
	switch {
	case known && s.Address == addr:
	case known && s.Suffrage == raft.Voter:
		err = m.configure(ctx, r.AddVoter(id, addr, version, enqueueTimeout))
	default:
		err = m.configure(ctx, r.AddNonvoter(id, addr, version, enqueueTimeout))
	}
	if err != nil {
		return nil, err
	}
	if !known {
		m.log.Info("member added", "peer", node.ID, "address", node.RaftAddr, "learner", node.Learner)
	}
	if known && req.Fresh {
		// An earlier call may have removed the vote without waiting. Until a majority knows that,
		// the next leader may still count the vote.
		if err := m.barrier(ctx); err != nil {
			return nil, err
		}
	}
	return resp, m.setRow(ctx, node)
}

// barrier waits until everything in the log is committed.
func (m *membership) barrier(ctx context.Context) error {
	err := m.replica.wait(ctx, m.replica.raft.Load().Barrier(enqueueTimeout))
	if errors.Is(err, raft.ErrNotLeader) {
		return m.roster.notLeader()
	}
	if err != nil {
		return &contract.OutcomeUnknownError{Cause: err}
	}
	return nil
}

// onAnnounce receives the address of a node. The leader adds or updates the node. Another member
// passes the announcement on.
func (m *membership) onAnnounce(ctx context.Context, req *announceRequest) (*announceResponse, error) {
	caller := peers.Caller(ctx)
	switch {
	case !m.replica.running(), m.fencing.replaced() != nil:
		return nil, m.fencing.notRunning()
	case req.Hops == 0 && caller != req.Member.ID:
		return nil, refused("node %s announced node %s", caller, req.Member.ID)
	case req.Member.ID == m.roster.self.ID: // a node never calls itself
		return nil, m.roster.foundDuplicate(req.Member.RaftAddr)
	case m.replica.leads():
		if level, _ := m.state.Level(); req.Level < level {
			return nil, refused("node %s runs snipdb %s, which knows format levels up to %d, and the cluster is at "+
				"%d: install %s",
				req.Member.ID, req.Member.Version, req.Level, level, m.roster.self.Version)
		}
		return m.takeIn(ctx, req)
	case req.Hops > 0:
		return nil, contract.ErrNoLeader
	}
	id, addr := m.replica.otherLeader()
	if s, known := m.replica.server(id); known && id == req.Member.ID && req.Fresh {
		// An empty node asks to join with the leader's id. Either it is the leader, which has just lost its data, or
		// the leader still runs, and the new node must be told that the id is in use.
		err := m.roster.mayReplace(ctx, s, req.Member.RaftAddr, true)
		if _, inUse := errors.AsType[*contract.MembershipError](err); inUse {
			return nil, err
		}
	}
	if id == "" || id == req.Member.ID {
		if !req.Fresh {
			if err := m.roster.learnAddress(ctx, req.Member.ID, req.Member.RaftAddr); err != nil {
				return nil, err
			}
		}
		return nil, contract.ErrNoLeader
	}
	var resp announceResponse
	req.Hops = 1
	if err := m.roster.call(ctx, addr, routeAnnounce, req, &resp); err != nil {
		return nil, err
	}
	return &resp, nil
}

// remove removes a node from the configuration and the state.
func (m *membership) remove(ctx context.Context, req *changeRequest) error {
	r := m.replica.raft.Load()
	version := r.GetConfiguration().Index()
	s, ok := m.replica.server(req.ID)
	if !ok {
		return notMember(req.ID)
	}
	if s.Suffrage == raft.Voter {
		if err := m.checkQuorumWithout(ctx, req.ID, req.Force); err != nil {
			return err
		}
	}
	if req.ID == m.roster.self.ID {
		return m.removeSelf(ctx, req)
	}
	if err := m.configure(ctx, r.RemoveServer(s.ID, version, enqueueTimeout)); err != nil {
		return err
	}
	m.log.Info("member removed", "peer", req.ID)
	removal := &command.Command_RemoveMember{RemoveMember: &command.RemoveMember{NodeId: req.ID}}
	if _, err := m.proposals.propose(ctx, &command.Command{Op: removal}); err != nil {
		m.log.Warn("the state still has a removed member", "peer", req.ID, "error", err)
	}
	// Let the node notice it soon. It may be dead.
	m.tasks.tell(func(ctx context.Context) {
		_ = m.roster.call(ctx, s.Address, routeKick, &empty{}, &empty{})
	})
	return nil
}

// removeSelf hands over the leadership, and lets the next leader remove this node.
func (m *membership) removeSelf(ctx context.Context, req *changeRequest) error {
	if err := m.transfer(ctx, ""); err != nil {
		return err
	}
	for {
		if id, addr := m.replica.otherLeader(); id != "" {
			err := m.roster.call(ctx, addr, routeChange, req, &empty{})
			if !errors.Is(err, contract.ErrNoLeader) && !errors.Is(err, contract.ErrNotReady) {
				return err
			}
		}
		if !contract.Pause(ctx, retryChange) {
			return fmt.Errorf("%w: the leadership was handed over, node %s is not removed yet: try again",
				contract.ErrNoLeader, req.ID)
		}
	}
}

// checkQuorumWithout refuses a removal after which the cluster couldn't write.
func (m *membership) checkQuorumWithout(ctx context.Context, id string, force bool) error {
	rest := m.replica.votersExcept(id)
	if len(rest) == 0 {
		return refused("node %s is the last voter: it can't be removed", id)
	}
	if force {
		return nil
	}
	need := len(rest)/2 + 1
	if alive := len(m.roster.progressOfSome(ctx, rest, need)); alive < need {
		return refused("without node %s the cluster has %d voters, of which %d answer and %d are needed: "+
			"bring nodes back first, or force it",
			id, len(rest), alive, need)
	}
	return nil
}

// promote gives a node a vote.
func (m *membership) promote(ctx context.Context, id string) error {
	r := m.replica.raft.Load()
	version := r.GetConfiguration().Index()
	s, ok := m.replica.server(id)
	if !ok {
		return notMember(id)
	}
	if s.Suffrage == raft.Voter {
		return nil
	}
	p, ok := m.roster.progress(ctx, []raft.Server{s})[s.ID]
	if !ok {
		return refused("node %s does not answer: it gets no vote", id)
	}
	if !p.keepsUp {
		return refused("node %s has applied %d of %d entries: wait until it has caught up", id, p.Applied,
			r.CommitIndex())
	}
	if row, _ := m.roster.row(id); row.Learner {
		row.Learner = false
		if err := m.setRow(ctx, row); err != nil {
			return err
		}
	}
	if err := m.configure(ctx, r.AddVoter(s.ID, s.Address, version, enqueueTimeout)); err != nil {
		return err
	}
	m.log.Info("member promoted to voter", "peer", id)
	return nil
}

// promoteReady gives a vote to one node that wants it and has kept up for long enough. since has
// the time since which each has. If an empty node got a vote at once, a majority that needs it
// would have to wait until it has caught up.
func (m *membership) promoteReady(ctx context.Context, since map[raft.ServerID]time.Time) {
	if m.ready() != nil {
		return
	}
	candidates := m.candidates()
	if len(candidates) == 0 {
		clear(since)
		return
	}
	progress := m.roster.progress(ctx, candidates)
	for _, s := range candidates {
		p, ok := progress[s.ID]
		if !ok || p.Diverged || !p.keepsUp {
			delete(since, s.ID)
			continue
		}
		if since[s.ID].IsZero() {
			since[s.ID] = time.Now()
		}
		if time.Since(since[s.ID]) < m.o.PromoteAfter {
			continue
		}
		if err := m.promote(ctx, string(s.ID)); err != nil {
			m.log.Warn("could not promote", "peer", string(s.ID), "error", err)
		}
		delete(since, s.ID)
		return // one change at a time
	}
}

// candidates returns the members that wait for a vote.
func (m *membership) candidates() []raft.Server {
	var candidates []raft.Server
	for _, s := range m.replica.servers() {
		if row, ok := m.roster.row(string(s.ID)); s.Suffrage == raft.Nonvoter && ok && !row.Learner {
			candidates = append(candidates, s)
		}
	}
	return candidates
}

package cluster

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/internal/bootstrap"
	"github.com/snipdb/snipdb/fsm/command"
)

// Invariant I6: a snapshot reaches the beginning of the log. Without one, the library panics at its start, and a leader
// has nothing to send to a new follower. If somebody deletes the snapshot, the state still has all that was in it, so
// the node takes another: here before Raft starts, and in snapshotupkeep.go while it runs.

var errSnapshotLost = errors.New("the snapshot is missing or incomplete")

// planReplacement returns the configuration for the snapshot that must be taken before Raft starts. It returns nil if
// none is needed, or if the state is unfit for one, which planStartup then explains.
func planReplacement(
	s diskState, dir, nodeID string, members []*command.Member, logs raft.LogStore,
) (*configurationSpan, error) {
	if s.Applied <= s.Snapshot {
		return nil, nil
	}
	recorded := recordedConfiguration(dir)
	switch {
	case s.Applied > s.Last && s.Applied == recorded.To:
		// The log has lost nothing: no entry has followed an install or a recovery.
		s = s.withSnapshotOfState()
	case s.First <= s.Snapshot+1:
		return nil, nil
	}
	if _, violation := planStartup(s); violation != nil {
		return nil, nil
	}
	span, err := configurationAt(s.Applied, recorded, logs)
	if errors.Is(err, errUnknownVoters) && len(members) == 1 && members[0].GetNodeId() == nodeID {
		// Earlier releases kept no record. The state doesn't say who votes, but a sole member must.
		alone := firstConfiguration([]bootstrap.Server{{ID: nodeID, Addr: members[0].GetRaftAddr()}})
		return &configurationSpan{From: s.Applied, To: s.Applied, Configuration: alone}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cluster: I6 violated: %w, and can't be replaced: %w: if the other members have a "+
			"leader, run `snipctl snapshot` there, then empty this node's data directory and start it; "+
			"else run `snipdb recover`, which keeps this node's data", errSnapshotLost, err)
	}
	return &span, nil
}

// withSnapshotOfState returns the positions after a snapshot of the state.
func (s diskState) withSnapshotOfState() diskState {
	s.Snapshot = s.Applied
	s.SnapshotTerm = s.AppliedTerm
	s.TermAtSnapshot = s.TermAtApplied
	return s
}

// replaceLostSnapshot makes I6 hold. It runs before checkStartup. term is the vote store's.
func replaceLostSnapshot(p Parts, source appliedSnapshotter, id *identity, term uint64, log *slog.Logger) error {
	s, _, err := readDiskState(p, p.Log, term)
	if err != nil {
		return err
	}
	span, err := planReplacement(s, id.dir, id.record().NodeID, p.StateMachine.Members(), p.Log)
	if err != nil || span == nil {
		return err
	}
	log.Warn("start-up: taking a snapshot of the state", "reason", errSnapshotLost, "index", s.Applied)
	err = snapshotState(source, p.Snapshots, func(uint64) (configurationSpan, error) { return *span, nil })
	if err != nil {
		return fmt.Errorf("cluster: start-up: %w, and can't be replaced: %w: correct that and start again; or, %s",
			errSnapshotLost, err, advice)
	}
	return nil
}

// appliedSnapshotter is a StateMachine that can be captured at any time, together with its position.
type appliedSnapshotter interface {
	SnapshotApplied() (snapshot raft.FSMSnapshot, index, term uint64, err error)
}

// snapshotState takes a snapshot without Raft, which takes none until it has committed an entry since its start. That
// may never happen: the quorum may depend on a follower that waits for this snapshot. The log isn't truncated.
func snapshotState(
	source appliedSnapshotter, store raft.SnapshotStore, configuration func(index uint64) (configurationSpan, error),
) error {
	if source == nil {
		return fmt.Errorf("take a snapshot without Raft: %w", errors.ErrUnsupported)
	}
	taken, index, term, err := source.SnapshotApplied()
	if err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	defer taken.Release()
	span, err := configuration(index)
	if err != nil {
		return err
	}
	return persistSnapshot(taken, store, span, term)
}

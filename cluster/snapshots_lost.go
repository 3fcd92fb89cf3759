package cluster

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/internal/bootstrap"
	"github.com/snipdb/snipdb/fsm/command"
)

// Invariant I6: a snapshot covers all entries before the beginning of the log. Without such a snapshot, the Raft
// library panics at its start, and a leader has nothing to send to a new follower. If somebody deletes the snapshot,
// the state still has all of its data, so the node takes a new snapshot. This file does so before Raft starts, and
// snapshots_upkeep.go while Raft runs.

var errSnapshotLost = errors.New("the snapshot is missing or incomplete")

// planReplacement returns the Raft configuration for the snapshot that must be taken before Raft starts. It returns nil
// if no snapshot is needed. It also returns nil if the state doesn't fit the log, which planStartup reports later.
func planReplacement(
	s diskState, dir, nodeID string, members []*command.Member, logs raft.LogStore,
) (*configurationSpan, error) {
	if s.Applied <= s.Snapshot {
		return nil, nil
	}
	recorded := recordedConfiguration(dir)
	switch {
	case s.Applied > s.Last && s.Applied == recorded.To:
		// The state is ahead of the log, but no entries are lost. The state is exactly at the lost snapshot, which came
		// from an install or a recovery, and no entry has been written since.
		s = s.withSnapshotOfState()
	case s.First <= s.Snapshot+1:
		return nil, nil
	}
	if _, violation := planStartup(s); violation != nil {
		return nil, nil
	}
	span, err := configurationAt(s.Applied, recorded, logs)
	if errors.Is(err, errUnknownVoters) && len(members) == 1 && members[0].GetNodeId() == nodeID {
		// Earlier releases wrote no configurationFile. The state doesn't say who votes, but a sole member is a voter.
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

// replaceLostSnapshot takes a new snapshot if invariant I6 requires one. It runs before checkStartup. term is the
// current term in the vote store.
func replaceLostSnapshot(p Parts, id *identity, term uint64, log *slog.Logger) error {
	s, _, err := readDiskState(p, p.Log, term)
	if err != nil {
		return err
	}
	span, err := planReplacement(s, id.dir, id.record().NodeID, p.StateMachine.Members(), p.Log)
	if err != nil || span == nil {
		return err
	}
	log.Warn("start-up: taking a snapshot of the state", "reason", errSnapshotLost, "index", s.Applied)
	err = snapshotState(p.StateMachine, p.Snapshots, func(uint64) (configurationSpan, error) { return *span, nil })
	if err != nil {
		return fmt.Errorf("cluster: start-up: %w, and can't be replaced: %w: correct that and start again; or, %s",
			errSnapshotLost, err, advice)
	}
	return nil
}

// snapshotState takes a snapshot without Raft, and leaves the log as it is.
//
// Raft itself takes no snapshot until it has committed an entry since its start. That may never happen, because the
// quorum may depend on a follower that waits for this very snapshot.
func snapshotState(
	source StateMachine, store raft.SnapshotStore, configuration func(index uint64) (configurationSpan, error),
) error {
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

package cluster

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/storage/failpoint"
)

// noopGapLimit is the maximum number of entries that onlyNoops reads.
const noopGapLimit = 1024

// diskState has the positions of a node's stores before Raft starts. 0 means none.
type diskState struct {
	Applied, AppliedTerm   uint64 // A, T: the state machine's position
	Snapshot, SnapshotTerm uint64 // S: the newest snapshot
	First, Last            uint64 // F, L: the log
	Term, LastTerm         uint64 // of the vote store, and of the log's last entry
	// The terms of the log's entries at these positions.
	TermAtSnapshot, TermAtApplied uint64
	// GapIsNoops means that all entries in (A, S] are in the log, and none is for the state
	// machine.
	GapIsNoops bool
}

// startupPlan is what must be done before Raft starts.
type startupPlan struct {
	DropLog bool
	Restore bool // the newest snapshot into the state machine
	Reason  string
}

// advice tells an operator what to do about a state that can't be repaired.
const advice = "if other members are alive, empty this node's data directory and start it: it joins " +
	"again and gets everything from the leader; else restore a backup"

// planStartup decides what must happen before Raft starts with
// NoSnapshotRestoreOnStart, which assumes all of these:
//
//	I1  A >= S, or all entries between them are not for the state machine
//	I2  F <= max(A, S) + 1
//	I3  A <= max(L, S)
//	I4  the log's entry at A, if there is one, has A's term
//	I5  the vote store's term is not below that of the log's last entry and of the snapshot
//
// It returns an error if one is violated and can't be repaired without losing data.
func planStartup(s diskState) (startupPlan, error) {
	var p startupPlan
	switch {
	case s.Snapshot > 0 && s.TermAtSnapshot != 0 && s.TermAtSnapshot != s.SnapshotTerm:
		// hashicorp/raft #697: Raft's rule 7 (figure 13) is not implemented.
		p.DropLog = true
		p.Reason = fmt.Sprintf("the log's entry at the snapshot's index %d has term %d, the snapshot has "+
			"%d", s.Snapshot, s.TermAtSnapshot, s.SnapshotTerm)
	case s.Last > 0 && s.Last < s.Snapshot:
		// The node crashed after it installed a snapshot, before the log was truncated. The
		// snapshot has everything that is in the log.
		p.DropLog = true
		p.Reason = fmt.Sprintf("the log ends at %d, before the snapshot at %d", s.Last, s.Snapshot)
	}
	if p.DropLog {
		s.First, s.Last, s.TermAtApplied = 0, 0, 0
	}
	if s.Applied < s.Snapshot && (p.DropLog || !s.GapIsNoops) {
		// The node crashed before it restored a received snapshot, or a power loss cut off the end
		// of the state.
		p.Restore = true
		p.Reason += fmt.Sprintf("; the state is at %d, before the snapshot at %d", s.Applied, s.Snapshot)
		s.Applied, s.AppliedTerm, s.TermAtApplied = s.Snapshot, s.SnapshotTerm, 0
	}
	refuse := func(format string, args ...any) (startupPlan, error) {
		return p, fmt.Errorf("cluster: "+format+": "+advice, args...)
	}
	if end := max(s.Last, s.Snapshot); s.Applied > end {
		return refuse("I3 violated: the state is at index %d, the log and the snapshot end at %d: the "+
			"log lost entries that were applied (the disk ignores fsync, or files were restored from an older copy)",
			s.Applied, end)
	}
	if s.TermAtApplied != 0 && s.TermAtApplied != s.AppliedTerm {
		return refuse("I4 violated: the state is at index %d of term %d, the log has term %d there: the "+
			"state does not come from this log",
			s.Applied, s.AppliedTerm, s.TermAtApplied)
	}
	if s.Applied == 0 && s.First > 1 { // a violation of I2 that gets its own message, because its cause is clear
		return refuse("the state is lost: it is missing or empty, and can't be rebuilt, because there is no "+
			"snapshot and the log begins at %d", s.First)
	}
	if end := max(s.Applied, s.Snapshot); s.First > end+1 {
		return refuse("I2 violated: the log begins at %d, the state and the snapshot end at %d: entries "+
			"are missing", s.First, end)
	}
	if newest := max(s.LastTerm, s.SnapshotTerm); newest > s.Term {
		// Raft writes its term to disk before it accepts anything of that term. Without its votes,
		// this node could vote twice in a term.
		p, err := refuse("I5 violated: the vote store is at term %d, the log and the snapshot at %d: the "+
			"votes are lost (%s was deleted, or restored from an older copy)",
			s.Term, newest, votesFile)
		return p, fmt.Errorf("%w; if no other member is left, `snipdb recover` makes new ones", err)
	}
	return p, nil
}

// lostLog reports whether a node lost its log, or has no entry, no snapshot and no state. What it
// may have acknowledged is gone, even if it still has its term and identity. An initial voter may have
// nothing until the first entry is applied.
func lostLog(rec identityRecord, s diskState) bool {
	bootstrapping := rec.Bootstrapping || len(rec.Pending) > 0
	return rec.LogLost || !bootstrapping && s.Last == 0 && s.Snapshot == 0 && s.Applied == 0
}

// readDiskState reads the numbers; term is the vote store's.
func readDiskState(p Parts, logs raft.LogStore, term uint64) (diskState, *raft.SnapshotMeta, error) {
	s := diskState{Term: term}
	s.Applied, s.AppliedTerm = p.StateMachine.Applied()
	newest, errSnapshot := newestSnapshot(p.Snapshots)
	if newest != nil {
		s.Snapshot, s.SnapshotTerm = newest.Index, newest.Term
	}
	var errFirst, errLast error
	s.First, errFirst = logs.FirstIndex()
	s.Last, errLast = logs.LastIndex()
	if err := errors.Join(errSnapshot, errFirst, errLast); err != nil {
		return s, nil, fmt.Errorf("cluster: start-up check: %w", err)
	}
	for _, at := range []struct {
		index uint64
		term  *uint64
	}{{s.Snapshot, &s.TermAtSnapshot}, {s.Applied, &s.TermAtApplied}, {s.Last, &s.LastTerm}} {
		if at.index == 0 || at.index < s.First || at.index > s.Last {
			continue
		}
		var e raft.Log
		err := logs.GetLog(at.index, &e)
		if err != nil && !errors.Is(err, raft.ErrLogNotFound) {
			return s, nil, fmt.Errorf("cluster: start-up check: read entry %d: %w", at.index, err)
		}
		*at.term = e.Term
	}
	var err error
	s.GapIsNoops, err = onlyNoops(logs, s)
	return s, newest, err
}

// onlyNoops reports whether all entries in (A, S] are in the log and none is for the state machine.
// The library keeps no-ops and barriers for itself, so a snapshot taken right after an election has
// a higher index than its state. Without this check, every start would restore it.
func onlyNoops(logs raft.LogStore, s diskState) (bool, error) {
	if s.Applied >= s.Snapshot || s.Snapshot-s.Applied > noopGapLimit || s.First == 0 ||
		s.First > s.Applied+1 || s.Last < s.Snapshot {
		return false, nil
	}
	for i := s.Applied + 1; i <= s.Snapshot; i++ {
		var e raft.Log
		err := logs.GetLog(i, &e)
		switch {
		case errors.Is(err, raft.ErrLogNotFound):
			return false, nil
		case err != nil:
			return false, fmt.Errorf("cluster: start-up check: read entry %d: %w", i, err)
		case e.Type != raft.LogNoop && e.Type != raft.LogBarrier:
			return false, nil
		}
	}
	return true, nil
}

// checkStartup makes I1 to I5 hold, or returns an error. It runs before Raft, while nothing else
// uses the parts. term is the vote store's.
func checkStartup(p Parts, logs raft.LogStore, term uint64, log *slog.Logger) error {
	s, snap, err := readDiskState(p, logs, term)
	if err != nil {
		return err
	}
	plan, err := planStartup(s)
	if err != nil {
		return err
	}
	// Restore first: after a crash between the two, the next start still sees that both are needed.
	if plan.Restore {
		log.Warn("start-up: restoring the newest snapshot", "reason", plan.Reason, "index", snap.Index)
		if err := restoreSnapshot(p, snap); err != nil {
			return err
		}
		failpoint.Hit(failpoint.StartupRestored)
	}
	if plan.DropLog {
		log.Warn("start-up: dropping the log", "reason", plan.Reason, "first", s.First, "last", s.Last)
		if err := logs.DeleteRange(s.First, s.Last); err != nil {
			return fmt.Errorf("cluster: start-up: drop the log: %w", err)
		}
		failpoint.Hit(failpoint.StartupDropped)
	}
	return nil
}

// restoreSnapshot restores a snapshot like one that comes from a leader.
func restoreSnapshot(p Parts, snap *raft.SnapshotMeta) error {
	_, rc, err := p.Snapshots.Open(snap.ID)
	if err != nil {
		return fmt.Errorf("cluster: start-up: open snapshot %s: %w: %s", snap.ID, err, advice)
	}
	defer rc.Close()
	if err := p.StateMachine.Restore(rc); err != nil {
		return fmt.Errorf("cluster: start-up: restore snapshot %s: %w: %s", snap.ID, err, advice)
	}
	// The state may be below the snapshot's index, because of no-ops, but never above.
	if applied, _ := p.StateMachine.Applied(); applied > snap.Index {
		return fmt.Errorf("cluster: start-up: the snapshot at %d has a state at %d: it is "+
			"damaged: %s", snap.Index, applied, advice)
	}
	return nil
}

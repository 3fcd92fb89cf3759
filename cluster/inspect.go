package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/raftlog"
	"github.com/snipdb/snipdb/fsm/command"
)

// Inspection has the positions of a stopped node's files, and what a start would do.
type Inspection struct {
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id"`
	// The positions of the state, the newest snapshot, and both ends of the log. 0 means none.
	Applied      uint64 `json:"applied_index"`
	AppliedTerm  uint64 `json:"applied_term"`
	Snapshot     uint64 `json:"snapshot_index"`
	SnapshotTerm uint64 `json:"snapshot_term"`
	FirstLog     uint64 `json:"first_log_index"`
	LastLog      uint64 `json:"last_log_index"`
	LastLogTerm  uint64 `json:"last_log_term"`
	// TakeSnapshot, Restore and DropLog are the repairs that the node would make at its next start. Reason says why.
	TakeSnapshot bool   `json:"take_snapshot"`
	Restore      bool   `json:"restore_snapshot"`
	DropLog      bool   `json:"drop_log"`
	Reason       string `json:"reason,omitempty"`
	// Diverged describes how the state differs from the majority's, or is "".
	Diverged string `json:"diverged,omitempty"`
	// Replaced is the cluster that replaced the node's, or "".
	Replaced string `json:"replaced_by,omitempty"`
	// ReplacedNode is a node of that cluster, and ReplacedAddr its API, if they are known.
	ReplacedNode string `json:"-"`
	ReplacedAddr string `json:"-"`
	// Violation says why the node would refuse to start, and what to do. "" means that it starts.
	Violation string `json:"violation,omitempty"`
}

// position is a state machine that only has a position.
type position struct {
	StateMachine
	index, term uint64
}

func (p position) Applied() (index, term uint64) { return p.index, p.term }

// Inspect runs the start-up check on a stopped node without changing anything. dataDir is
// Options.DataDir. applied and term are the position of its state. The caller closes the log.
//
// members are those that the state lists. Earlier releases didn't record the Raft configuration, so a lost snapshot of
// theirs may only be replaceable if this node is the sole member.
func Inspect(
	dataDir string, applied, term uint64, members []*command.Member, snapshots raft.SnapshotStore, log raftlog.Store,
) (Inspection, error) {
	id, err := readIdentity(dataDir)
	if errors.Is(err, fs.ErrNotExist) {
		return Inspection{}, fmt.Errorf("cluster: inspect: there is no %s in %s: the node has never run, "+
			"or it was killed during its first start", identityFile, dataDir)
	}
	if err != nil {
		return Inspection{}, err
	}
	p := Parts{StateMachine: position{index: applied, term: term}, Snapshots: snapshots, Log: log}
	t, err := inspectTerm(filepath.Join(dataDir, votesFile))
	if err != nil {
		return Inspection{}, err
	}
	s, _, err := readDiskState(p, log, t)
	if err != nil {
		return Inspection{}, err
	}
	i := Inspection{
		NodeID: id.NodeID, ClusterID: id.ClusterID,
		Applied: s.Applied, AppliedTerm: s.AppliedTerm, Snapshot: s.Snapshot, SnapshotTerm: s.SnapshotTerm,
		FirstLog: s.First, LastLog: s.Last, LastLogTerm: s.LastTerm,
	}
	if id.Diverged != nil {
		i.Diverged = id.Diverged.String()
	}
	if id.Successor != nil {
		i.Replaced = id.Successor.Lineage[0]
		i.ReplacedNode, i.ReplacedAddr = id.Successor.Node, id.Successor.HTTPAddr
	}
	replacement, err := planReplacement(s, dataDir, id.NodeID, members, log)
	if err != nil {
		i.Violation = err.Error()
	}
	if replacement != nil {
		i.TakeSnapshot = true
		s = s.withSnapshotOfState()
	}
	plan, err := planStartup(s)
	i.Restore, i.DropLog, i.Reason = plan.Restore, plan.DropLog, plan.Reason
	if i.TakeSnapshot {
		i.Reason = errSnapshotLost.Error()
	}
	if err != nil {
		i.Violation = err.Error()
	}
	if id.Recovering != "" {
		i.Violation = errRecovering.Error()
	}
	return i, nil
}

// inspectTerm reads the term of a vote store, or 0 if there is none.
func inspectTerm(path string) (uint64, error) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	votes, err := raftlog.OpenVotes(path, raftlog.Options{})
	if err != nil {
		return 0, fmt.Errorf("cluster: inspect: %w", err)
	}
	term, err := votes.Term()
	return term, errors.Join(err, votes.Close())
}

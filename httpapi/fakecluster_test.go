package httpapi

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// fakeCluster implements the cluster's part of Backend. Tests set the fields.
type fakeCluster struct {
	mu           sync.Mutex // guards leader, members, cluster and verification
	leader       contract.LeaderInfo
	members      []contract.Member
	cluster      string
	verification wire.Verification
	backup       wire.BackupTask

	ready    error
	diverged error
	noQuorum bool // too few members answer
	// transfer answers TransferLeadership.
	transfer func(to string) error
}

// errPlain is an error without an outcome.
var errPlain = errors.New("something else")

func (f *fakeCluster) init() {
	f.cluster = "cluster-1"
	f.leader = contract.LeaderInfo{ID: "n1", HTTPAddr: "http://127.0.0.1:1", Term: 1, Self: true}
	f.members = []contract.Member{{ID: "n1", RaftAddr: "127.0.0.1:7001", HTTPAddr: "http://127.0.0.1:1", Voter: true}}
}

func (f *fakeCluster) NodeID() string  { return "n1" }
func (f *fakeCluster) Ready() error    { return f.ready }
func (f *fakeCluster) Diverged() error { return f.diverged }

func (f *fakeCluster) ClusterID() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.cluster
}

func (f *fakeCluster) Leader() contract.LeaderInfo {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.leader
}

func (f *fakeCluster) setLeader(l contract.LeaderInfo) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leader = l
}

func (f *fakeCluster) Identity() wire.Identity {
	return wire.Identity{
		NodeID:    "n1",
		ClusterID: f.ClusterID(),
		RaftAddr:  "127.0.0.1:7001",
		HTTPAddr:  "http://127.0.0.1:1",
		Version:   "test",
	}
}

func (f *fakeCluster) Status(context.Context) (*wire.Status, error) {
	self := wire.NodeStatus{ID: "n1", Role: "leader", Reachable: true, Errors: []string{}}
	return &wire.Status{ClusterID: f.ClusterID(), Leader: "n1", Term: 1, Nodes: []wire.NodeStatus{self}}, nil
}

func (f *fakeCluster) Members() []contract.Member {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.members)
}

// findLocked returns the index of a member.
func (f *fakeCluster) findLocked(id string) (int, error) {
	i := slices.IndexFunc(f.members, func(m contract.Member) bool { return m.ID == id })
	if i < 0 {
		return i, &contract.MembershipError{NotFound: true, Detail: "no such member"}
	}
	return i, nil
}

func (f *fakeCluster) AddMember(_ context.Context, add contract.Member) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	i, err := f.findLocked(add.ID)
	if err != nil {
		f.members = append(f.members, add)
		return nil
	}
	if f.members[i].RaftAddr != add.RaftAddr {
		return &contract.MembershipError{Detail: "it is a member already"}
	}
	return nil
}

func (f *fakeCluster) RemoveMember(_ context.Context, id string, force bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	i, err := f.findLocked(id)
	switch {
	case err != nil:
		return err
	case len(f.members) == 1:
		return &contract.MembershipError{Detail: "it is the last voter"}
	case f.noQuorum && !force:
		return &contract.MembershipError{Detail: "no quorum would be left"}
	}
	f.members = slices.Delete(f.members, i, i+1)
	return nil
}

func (f *fakeCluster) PromoteMember(_ context.Context, id string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	i, err := f.findLocked(id)
	if err == nil {
		f.members[i].Voter = true
	}
	return err
}

func (f *fakeCluster) RemoveShard(_ context.Context, _ string, force bool) error {
	if !force {
		return &contract.MembershipError{Detail: "documents would be lost"}
	}
	return nil
}

func (f *fakeCluster) DrainShard(_ context.Context, shard string) error {
	if shard != "b" {
		return &contract.MembershipError{NotFound: true, Detail: "no such shard"}
	}
	return nil
}

func (f *fakeCluster) TransferLeadership(_ context.Context, to string) error {
	if f.transfer == nil {
		return &contract.MembershipError{Detail: "there is nobody to transfer to"}
	}
	return f.transfer(to)
}

func (f *fakeCluster) Snapshot(context.Context) (uint64, error) { return 7, nil }

// CheckState returns a state for n1 and an error for n2. With mark, the index is one higher.
func (f *fakeCluster) CheckState(_ context.Context, mark bool) (*wire.Consistency, error) {
	if f.diverged != nil {
		return nil, f.diverged
	}
	at := wire.HashPoint{Index: 7, Term: 1, Hash: "0123456789abcdef0123456789abcdef"}
	if mark {
		at.Index++
	}
	return &wire.Consistency{Index: at.Index, Verdict: wire.StateAgreed, Nodes: []wire.ConsistencyState{
		{ID: "n1", Voter: true, Reachable: true, AppliedIndex: at.Index, At: &at, Verdict: wire.StateAgreed},
		{ID: "n2", Voter: true, Verdict: wire.StateUnchecked, Error: "it does not answer"},
	}}, nil
}

func (f *fakeCluster) StartVerification(bytesPerSecond int64) (wire.Verification, bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.verification.Status == wire.VerifyRunning {
		return f.verification, false, nil
	}
	f.verification = wire.Verification{Status: wire.VerifyRunning, Bytes: bytesPerSecond}
	return f.verification, true, nil
}

func (f *fakeCluster) Verification() wire.Verification {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.verification
}

func (f *fakeCluster) StartIDIndexCheck(bool) (wire.IDIndexCheck, bool) {
	return wire.IDIndexCheck{Status: wire.VerifyRunning}, true
}

func (f *fakeCluster) IDIndexCheck() wire.IDIndexCheck {
	return wire.IDIndexCheck{Status: wire.VerifyNone}
}

func (f *fakeCluster) StartPurge(wire.PurgeInput) (wire.Purge, bool) {
	return wire.Purge{Status: wire.PurgeRunning}, true
}

func (f *fakeCluster) Purge() wire.Purge { return wire.Purge{Status: wire.PurgeNone} }

func (f *fakeCluster) StopVerification() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.verification.Status = wire.VerifyStopped
}

func (f *fakeCluster) StartBackup(in wire.BackupInput) (wire.BackupTask, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.backup.Status == wire.BackupRunning {
		return f.backup, false
	}
	f.backup = wire.BackupTask{Node: "n1", Status: wire.BackupRunning, Action: in.Action, To: in.To}
	return f.backup, true
}

func (f *fakeCluster) Backup() wire.BackupTask {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.backup
}

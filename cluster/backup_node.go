package cluster

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/loghold"
	"github.com/snipdb/snipdb/cluster/status"
)

const (
	// maxBackupLag is how far a node's state may lag before another node takes over the backups. It is far above the
	// lag after a burst of writes, because a change is costly: the new node's first backup copies all files.
	maxBackupLag = 9 * time.Second
	// backupHoldDown is how long other members are preferred to one that has lagged, so that the choice of the backup
	// node doesn't flap under load.
	backupHoldDown = time.Minute
)

// backupLag remembers when this node was last seen to lag behind its leader.
type backupLag struct {
	seen atomic.Pointer[time.Time]
}

// observe notes whether the node lags now, and reports whether it has lagged within the hold-down time.
func (l *backupLag) observe(lags bool) (recently bool) {
	if lags {
		l.seen.Store(new(time.Now()))
	}
	seen := l.seen.Load()
	return seen != nil && time.Since(*seen) < backupHoldDown
}

// backupStatus is what a member tells the others, so that all choose the same backup node. Nodes of format level 9 and
// below don't send it. While the cluster has such nodes, two nodes may each choose themselves, which does no harm.
type backupStatus struct {
	// OldestEntry is the first entry that the member could archive, or 0 if the member has no backup schedule.
	OldestEntry uint64 `json:"oldest_entry"`
	loghold.Archive
	// BackedUp is the log index of the member's last backup, or 0 if it has made none.
	BackedUp uint64 `json:"backed_up"`
	// Behind is true if the member's state is stale, the member is catching up, or its disk has no room for entries.
	Behind bool `json:"behind,omitempty"`
	// Lagged is true if the member has failed to keep up with the leader within the last backupHoldDown.
	Lagged bool `json:"lagged,omitempty"`
	// Syncs has the durations of the member's latest log syncs.
	Syncs syncTimes `json:"syncs,omitempty"`
}

func (g *Group) backupStatus() (s backupStatus) {
	if g.o.HoldForArchiver {
		// Read this before Archived. The log is truncated as the archive grows, so the other order could show a gap
		// that doesn't exist.
		s.OldestEntry = g.OldestEntry()
		s.Archive = g.LogHold().Positions().Archive
	}
	s.BackedUp = g.identity.record().BackedUp
	_, fresh := g.reads.within(maxBackupLag)
	caughtUp := g.reads.catchUp.isDone()
	s.Behind = !fresh || !caughtUp || g.gate.Disk().Full || g.host.o.OutOfSpace()
	// Lag after a restart or during an election says nothing about a node's speed. It doesn't count here, so the node
	// can be the backup node again as soon as it has caught up.
	s.Lagged = g.backupLag.observe(!fresh && caughtUp && g.Leader().ID != "")
	s.Syncs = g.disk.recent()
	return s
}

// ProposedMs returns when the last command at or before an index was proposed, in Unix milliseconds by the leader's
// clock, or 0 if this node's log has none. It dates a backup that is made without a leader.
func (g *Group) ProposedMs(index uint64) int64 {
	_, ms := lastCommand(g.entries, index)
	return ms
}

// OldestEntry returns the first index of this node's usable log. No later entry is missing.
func (g *Group) OldestEntry() uint64 {
	if snapshot, superseded := g.snapshots.supersedesLog(); superseded {
		return snapshot + 1
	}
	first, _ := g.entries.FirstIndex() // an error of the log ends the process
	return max(1, first)
}

// NoteBackup records that this node has made a backup at an index, so that backupNode prefers it for the next backups.
func (g *Group) NoteBackup(index uint64) error {
	return g.identity.update(func(r *identityRecord) { r.BackedUp = index })
}

// backupRoles are the roles in which a node may make backups. They include Candidate, because a voter has that role for
// as long as there is no majority.
var backupRoles = []contract.Role{contract.Learner, contract.Follower, contract.Candidate, contract.Leader}

// backupNode chooses the node that makes backups and archives the log; "" if none can. backups has an element for each
// of nodes. In this order, it prefers:
//
//  1. a node with a schedule, if there is an archive;
//  2. a node that isn't behind. If all are, as without a leader, the one with the newest state;
//  3. a node whose log continues the archive without a gap;
//  4. a node that hasn't lagged recently, and whose disk isn't much slower than all others;
//  5. a learner;
//  6. the node of the newest backup, because each node has its own data files, and a store reuses only identical ones;
//  7. a follower.
func backupNode(nodes []status.NodeStatus, backups []backupStatus) (id string) {
	var archived uint64
	for _, b := range backups {
		archived = max(archived, b.Archived)
	}
	var best []uint64
	for i, n := range nodes {
		role := contract.Role(n.Role)
		hasRole := slices.Contains(backupRoles, role)
		if !hasRole || !n.Reachable || n.Restoring || n.State.Diverged != "" {
			continue
		}
		b := backups[i]
		archives := archived > 0 && b.OldestEntry > 0
		continues := archives && b.OldestEntry <= archived+1
		progress := uint64(math.MaxUint64) // nodes that keep up rank equally, although their indexes differ
		if b.Behind {
			progress = n.AppliedIndex
		}
		rank := []uint64{
			oneIf(archives), progress, oneIf(continues), oneIf(!b.Lagged && !hasSlowestDisk(backups, i)),
			oneIf(role == contract.Learner), b.BackedUp, oneIf(role == contract.Follower),
		}
		if order := slices.Compare(rank, best); order > 0 || order == 0 && n.ID < id {
			best = rank
			id = n.ID
		}
	}
	return id
}

// hasSlowestDisk reports whether a member's disk is much slower than every other member's disk. It ignores members that
// report no sync times, and returns false if that leaves none to compare with.
func hasSlowestDisk(backups []backupStatus, member int) (slowest bool) {
	for i, other := range backups {
		if i == member || len(other.Syncs) == 0 {
			continue
		}
		if !backups[member].Syncs.isMuchSlowerThan(other.Syncs) {
			return false
		}
		slowest = true
	}
	return slowest
}

func oneIf(condition bool) uint64 {
	if condition {
		return 1
	}
	return 0
}

package cluster

import (
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/loghold"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// backupStatus is what a member tells the others for the choice of the backup node. Nodes of format level 9 and below
// don't send it. Meanwhile two nodes may choose themselves, which does no harm.
type backupStatus struct {
	// OldestEntry is the first entry that the member could archive; 0: it has no schedule.
	OldestEntry uint64 `json:"oldest_entry"`
	loghold.Archive
	// BackedUp is the index of its last backup; 0: it has made none.
	BackedUp uint64 `json:"backed_up"`
}

func (g *Group) backupStatus() (s backupStatus) {
	if g.o.HoldForArchiver {
		s.OldestEntry = g.OldestEntry() // first, because it follows Archived
		s.Archive = g.LogHold().Positions().Archive
	}
	s.BackedUp = g.identity.record().BackedUp
	return s
}

// OldestEntry returns the index from which on this node's log has all entries.
func (g *Group) OldestEntry() uint64 {
	if snapshot, superseded := g.snapshots.supersedesLog(); superseded {
		return snapshot + 1
	}
	first, _ := g.entries.FirstIndex() // an error of the log ends the process
	return max(1, first)
}

// NoteBackup records that this node has made a backup at an index, so that it also makes the next ones.
func (g *Group) NoteBackup(index uint64) error {
	return g.identity.update(func(r *identityRecord) { r.BackedUp = index })
}

// backupNode chooses the node that makes backups and archives the log; "" if none can. backups has an element for each
// of nodes. In this order, it prefers:
//
//  1. a node with a schedule whose log continues the archive without a gap;
//  2. a learner;
//  3. the node of the newest backup, because each node has its own data files, and a store reuses only identical ones;
//  4. a follower.
func backupNode(nodes []wire.NodeStatus, backups []backupStatus) (id string) {
	var archived uint64
	for _, b := range backups {
		archived = max(archived, b.Archived)
	}
	var best []uint64
	for i, n := range nodes {
		role := contract.Role(n.Role)
		hasRole := role == contract.Learner || role == contract.Follower || role == contract.Leader
		if !hasRole || !n.Reachable || n.Restoring || n.State.Diverged != "" {
			continue
		}
		b := backups[i]
		continues := archived > 0 && b.OldestEntry > 0 && b.OldestEntry <= archived+1
		rank := []uint64{
			oneIf(continues), oneIf(role == contract.Learner), b.BackedUp, oneIf(role == contract.Follower),
		}
		if order := slices.Compare(rank, best); order > 0 || order == 0 && n.ID < id {
			best = rank
			id = n.ID
		}
	}
	return id
}

func oneIf(condition bool) uint64 {
	if condition {
		return 1
	}
	return 0
}

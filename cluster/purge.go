package cluster

import (
	"fmt"

	"github.com/snipdb/snipdb/storage/failpoint"
)

// SealLog makes the Raft log continue in a new file, and returns the last index in the older files, for EraseLog.
func (g *Group) SealLog() (last uint64, err error) {
	last, err = g.entries.Seal()
	failpoint.Hit(failpoint.PurgeSealed)
	return last, err
}

// EraseLog removes the files that SealLog has sealed, with the entries up to last. The newest snapshot must be beyond
// last. A follower that still needs these entries gets that snapshot.
func (g *Group) EraseLog(last uint64) error {
	if index := g.snapshots.index(); index <= last {
		return fmt.Errorf("cluster: erase the log up to %d: the newest snapshot is at %d", last, index)
	}
	return g.entries.EraseSealed(last)
}

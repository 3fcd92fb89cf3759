package cluster

import (
	"context"

	"github.com/snipdb/snipdb/storage/failpoint"
)

const (
	// A node is at rest once its log has grown by at most quietBytes in each of restChecks checks of upkeep in a row.
	// That allows for the leader's ticks, and for an occasional write.
	restChecks, quietBytes = 9, 64 << 10
	// A node at rest shrinks if that frees 1/wasteParts of the state's size, and at least leastWaste bytes.
	wasteParts, leastWaste = 32, 8 << 20
)

// shrinker frees the disk space that a node at rest doesn't need: the Raft log, which is a second copy of the latest
// writes, and the files that only the old snapshot links. It seals the log's files, waits until every reader of the log
// is past them, takes a snapshot, and then releases the sealed entries.
//
// It does nothing under steady writes, where an extra snapshot would cost a flush, and the log reuses its files. It
// also takes no snapshot while a reader is behind, because any snapshot exposes older entries to the hold's size limit.
//
// Only upkeep's goroutine uses a shrinker. A restart forgets its state, and the next rest begins again.
type shrinker struct {
	snapshots *snapshots
	// checked is the log's last index at the previous check.
	checked uint64
	// quiet counts the consecutive checks at which the log had hardly grown.
	quiet int
	// sealed is the last index in the files that are sealed and not yet released, or 0 if there are none.
	sealed uint64
}

// prepare is one check of upkeep. It seals the log if the node is at rest and wastes space, and reports whether the
// sealed files are ready for shrink.
func (r *shrinker) prepare(ctx context.Context) (ready bool) {
	s := r.snapshots
	// A diverged node keeps its old snapshot and its log, from which "snipdb inspect --replay" finds the fault.
	if !r.observeRest() || s.diverged() != nil {
		return false
	}
	if r.isWorthSealing() {
		r.sealed, _ = s.log.Seal() // an error of the log ends the process
		failpoint.Hit(failpoint.RestSealed)
	}
	// Wait for an entry after the seal, usually a tick. It stays in the log, where the next leader finds the time of
	// the last command. It also shows that Raft has caught up with the state after a restart: see renew.
	applied, _ := s.replica.state.Applied()
	return r.sealed != 0 && applied > r.sealed && s.hold.AreReadersPast(ctx, r.sealed)
}

// observeRest notes how much the log has grown since the previous check, and reports whether the node is at rest.
func (r *shrinker) observeRest() bool {
	log := r.snapshots.log
	r.quiet++
	if log.BytesSince(r.checked) > quietBytes {
		r.quiet = 0
	}
	r.checked, _ = log.LastIndex() // an error of the log ends the process
	return r.quiet >= restChecks
}

// isWorthSealing reports whether sealing the log now, and then shrinking, would free enough space.
func (r *shrinker) isWorthSealing() bool {
	s := r.snapshots
	if r.sealed != 0 { // a reader is behind, and only the later entries are left to seal
		return s.log.BytesSince(r.sealed) >= leastWaste
	}
	newest, err := newestSnapshot(s.store)
	if err != nil {
		return false
	}
	enough := uint64(failpoint.Value(failpoint.RestWaste, leastWaste))
	if newest != nil {
		enough = max(enough, uint64(newest.Size)/wasteParts)
	}
	waste := s.logFileBytes()
	if r.keepsTrailingLog() {
		entries := s.log.Bytes()
		waste = entries - min(entries, s.trailingBytes())
	}
	if newest != nil && s.staleBytes != nil {
		waste += s.staleBytes(newest.ID)
	}
	return waste >= enough
}

// keepsTrailingLog reports whether the trailing log stays at rest: the operator has set its size, or it has a reader
// that the hold doesn't know.
func (r *shrinker) keepsTrailingLog() bool {
	s := r.snapshots
	return !s.trailingGivesWay || s.needsTrailing != nil && s.needsTrailing()
}

// shrink takes a snapshot, and removes the sealed files, except for a trailing log that must stay.
func (r *shrinker) shrink(ctx context.Context) (index uint64, err error) {
	s := r.snapshots
	r.quiet = 0 // the next attempt needs another rest, whether this one fails or not
	index, err = s.take(ctx)
	if err != nil {
		return 0, err
	}
	if !r.keepsTrailingLog() {
		s.hold.Allow(min(r.sealed, index))
	}
	r.sealed = 0
	_, err = s.hold.Truncate(ctx)
	return index, err
}

package reclaim

import (
	"context"

	"github.com/snipdb/snipdb/storage/internal/rocks"
)

// This file opens the package to its external tests.

const (
	UsualStepFiles = usualStepFiles
	PaceBytes      = paceBytes
	SampleCount    = sampleCount
	SampleBytes    = sampleBytes
	LastLevel      = lastLevel
)

var ErrNoRoom = errNoRoom

func (r *Reclaimer) Rocks() *rocks.DB                     { return r.db }
func (r *Reclaimer) SetLeastWaste(bytes uint64)           { r.leastWaste = bytes }
func (r *Reclaimer) SetSpareBlobFiles(files uint64)       { r.spareBlobFiles = files }
func (r *Reclaimer) RoomWanted() bool                     { return r.roomWanted.Load() }
func (r *Reclaimer) ResetPacer()                          { r.pacer = pacer{} }
func (r *Reclaimer) PacedBytes() int                      { return r.pacer.bytes }
func (r *Reclaimer) HasPaused() bool                      { return !r.pacer.logged.IsZero() }
func (r *Reclaimer) CompactAll(ctx context.Context) error { return r.compactAll(ctx, waste{}, false) }

func (r *Reclaimer) RemoveDeadFiles(ctx context.Context) error { return r.removeDeadFiles(ctx) }
func (r *Reclaimer) SetAutoCompactions(on bool) error          { return r.setAutoCompactions(on) }
func (r *Reclaimer) LargestStep(cf int) int64                  { return r.largestStep(cf) }
func (r *Reclaimer) EmergencyFloor() int64                     { return r.emergencyFloor() }
func (r *Reclaimer) CompactAlone(ctx context.Context, compact func() error, relieved func() bool) error {
	return r.compactAlone(ctx, compact, relieved)
}
func (r *Reclaimer) WithStepsOf(cf int, bytes int64, compact func() error) error {
	return r.withStepsOf(cf, bytes, compact)
}
func (r *Reclaimer) CompactAbove(ctx context.Context, floor int64, compact func() error) error {
	return r.compactAbove(ctx, floor, compact)
}
func (r *Reclaimer) InTurn(ctx context.Context, compact func() error) error {
	return r.inTurn(ctx, compact)
}
func (r *Reclaimer) PendingCompactionBytes() uint64              { return r.pendingCompactionBytes() }
func (r *Reclaimer) CompactTombstones(ctx context.Context) error { return r.compactTombstones(ctx) }
func (r *Reclaimer) BlobsAreFragmented() bool                    { return r.blobsAreFragmented() }
func (r *Reclaimer) IsBehind(cf int) bool                        { return r.isBehind(cf) }
func (r *Reclaimer) CompactionPressure() float64                 { return r.compactionPressure() }
func (r *Reclaimer) LiftStalls(cf int, lift bool)                { r.liftStalls(cf, lift) }

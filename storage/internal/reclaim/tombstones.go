package reclaim

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/internal/rocks"
)

// This file compacts the ranges of keys that are mostly tombstones, which every scan would have to skip. These are
// RocksDB's tombstones, not those of the change feed. storage/DESIGN.md says why RocksDB doesn't compact them itself.
//
// Commits report a sample of the keys that they delete, and scans report where they have met many tombstones. A
// goroutine probes the rows around each of these suspects, and has RocksDB compact the ranges that are worth it.

const (
	// One in deletionsPerSample deleted keys is a suspect, so a run of rocks.ManyTombstones has about 16.
	deletionsPerSample = 256
	// maxSuspects limits the suspects of a column family, and with that the probes of a round.
	maxSuspects = 256

	// A round begins when there has been no new suspect for quietTime, so that it doesn't compete with a mass deletion
	// and repeat its work. It begins after maxDelay in any case.
	quietTime = time.Second
	maxDelay  = 15 * time.Second
	// Rounds take one part in tombstoneDuty of the time. This is a token bucket: after a long pause, rounds that take
	// tombstoneBurst together follow each other at once.
	tombstoneDuty  = 20
	tombstoneBurst = 3 * time.Second
	// maxTombstonePause bounds the pause after a long round.
	maxTombstonePause = time.Hour
)

// Suspects are keys around which there may be many tombstones.
type Suspects struct {
	// added has an element if there is a suspect that the goroutine doesn't know of.
	added chan struct{}

	mu   sync.Mutex // guards what follows
	keys [rocks.FamilyCount][]string
	// sampled counts the samples of deleted keys since the last take.
	sampled [rocks.FamilyCount]int
	// ranges are the key ranges that the text index has deleted (words.go).
	ranges []rocks.Range
	// unflushed counts the range deletions since the last flush that they have caused (ranges.go).
	unflushed rangeCounts
}

// Deletions describes what a write batch deletes.
type Deletions struct {
	// Ranges counts the range deletions.
	Ranges rangeCounts
	// DroppedDocuments counts the documents of the deleted collections.
	DroppedDocuments int
	sample           []deletedKey
}

type deletedKey struct {
	cf  int
	key []byte
}

// Add is called for every deleted key, and samples the keys by their hash. Taking every n-th key would be biased:
// deletions produce keys in a repeating pattern, so every n-th key might belong to the same listing.
func (d *Deletions) Add(cf int, key []byte) {
	if xxhash.Sum64(key)%deletionsPerSample == 0 {
		d.sample = append(d.sample, deletedKey{cf, bytes.Clone(key)})
	}
}

// Deleted adds a batch's sample of deleted keys to the suspects. Call it only after the batch is written. Otherwise a
// round could begin during a slow commit, find no tombstones yet, and forget the suspects.
func (s *Suspects) Deleted(batch *Deletions) {
	s.deletedRanges(batch)
	if len(batch.sample) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range batch.sample {
		s.sampled[d.cf]++
		// This is reservoir sampling: however many keys are deleted, each has the same chance to stay.
		s.put(d.cf, rand.IntN(s.sampled[d.cf]), d.key)
	}
}

// skipped is told a key near which a scan has skipped rocks.ManyTombstones. This finds those that no commit has
// reported since the start, and those that the sample has missed.
func (s *Suspects) skipped(cf int, key []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.keys[cf], string(key)) { // a client that repeats its request must not delay the round
		s.put(cf, rand.IntN(maxSuspects), key)
	}
}

// put adds a suspect. If there is no room, it replaces the suspect at index victim, if that is in range. The caller
// holds mu.
func (s *Suspects) put(cf, victim int, key []byte) {
	switch {
	case len(s.keys[cf]) < maxSuspects:
		s.keys[cf] = append(s.keys[cf], string(key))
	case victim < maxSuspects:
		s.keys[cf][victim] = string(key)
	}
	s.signal()
}

// signal wakes the goroutine that compacts tombstones.
func (s *Suspects) signal() {
	select {
	case s.added <- struct{}{}:
	default:
	}
}

// Take removes the suspects of a column family, and returns them in order.
func (s *Suspects) Take(cf int) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	keys := s.keys[cf]
	s.keys[cf] = nil
	s.sampled[cf] = 0
	slices.Sort(keys)
	return keys
}

// await waits until a round is due. It returns false if ctx has ended.
func (s *Suspects) await(ctx context.Context, notBefore time.Time) bool {
	select {
	case <-time.After(time.Until(notBefore)):
	case <-ctx.Done():
		return false
	}
	select {
	case <-s.added:
	case <-ctx.Done():
		return false
	}
	overdue := time.After(maxDelay)
	for {
		select {
		case <-s.added: // the quiet time begins again
		case <-time.After(quietTime):
			return true
		case <-overdue:
			return true
		case <-ctx.Done():
			return false
		}
	}
}

// StartCompacting starts the goroutine that compacts tombstones. It calls done when it no longer uses the database.
func (r *Reclaimer) StartCompacting(done func()) {
	ctx, stop := context.WithCancel(context.Background())
	r.StopCompacting = stop
	go func() {
		defer done()
		var notBefore time.Time
		for r.Suspects.await(ctx, notBefore) {
			begun := time.Now()
			err := r.inTurn(ctx, func() error {
				begun = time.Now() // the wait isn't the round's work
				return r.compactTombstones(ctx)
			})
			if err != nil && ctx.Err() == nil {
				r.Log.Warn("can't compact deleted rows, so reads near them stay slow", "component", "storage",
					"err", err)
			}
			notBefore = nextRound(notBefore, begun, time.Since(begun))
		}
	}()
}

// nextRound returns when a round may follow one that was allowed from notBefore on, and has taken some time.
func nextRound(notBefore, begun time.Time, took time.Duration) time.Time {
	if fullBucket := begun.Add(-tombstoneDuty * tombstoneBurst); notBefore.Before(fullBucket) {
		notBefore = fullBucket
	}
	return notBefore.Add(min(tombstoneDuty*took, maxTombstonePause))
}

// compactTombstones is one round.
func (r *Reclaimer) compactTombstones(ctx context.Context) error {
	if err := r.flushRangeDeletions(ctx); err != nil {
		return err
	}
	err := r.compactAbove(ctx, r.usualFloor(), func() error {
		for cf := range rocks.FamilyCount {
			if err := r.compactSuspects(ctx, cf); err != nil {
				return err
			}
		}
		return r.compactDropped(ctx)
	})
	if errors.Is(err, errNoRoom) { // nothing is lost, because later scans report the tombstones again
		return nil
	}
	return err
}

// compactSuspects probes the rows on both sides of each suspect of a column family, and compacts them if they have
// rocks.ManyTombstones together and there is room.
func (r *Reclaimer) compactSuspects(ctx context.Context, cf int) error {
	var previous probedRange // the range that was probed forward from the previous suspect
	for _, suspect := range r.Suspects.Take(cf) {
		if previous.hi != nil && suspect <= string(previous.hi) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		before, err := r.probeBefore(cf, []byte(suspect), previous)
		if err != nil {
			return err
		}
		after := probedRange{lo: []byte(suspect)}
		after.hi, after.tombstones, err = r.probe(cf, after.keyRange, 0)
		if err == nil && before.tombstones+after.tombstones >= rocks.ManyTombstones {
			_, err = r.compactIfItFits(cf, keyRange{lo: before.lo, hi: after.hi})
			after.tombstones = 0
		}
		if err != nil || after.hi == nil { // the probe has reached the end of the family
			return err
		}
		previous = after
	}
	return nil
}

// keyRange is a range of keys.
type keyRange struct{ lo, hi []byte }

// probedRange is a key range and the number of tombstones in it. A nil bound means that the range extends to that end
// of the column family.
type probedRange struct {
	keyRange
	tombstones int
}

// probeBefore probes the rows before a key. If it reaches the range of the previous probe, it reuses that probe's
// result instead of reading the rows again. Reading backward is slow, because each move searches the memtable's skip
// list.
func (r *Reclaimer) probeBefore(cf int, key []byte, previous probedRange) (before probedRange, err error) {
	if len(key) == 0 { // no row precedes the empty key, and an empty upper bound would mean "unbounded"
		return before, nil
	}
	before.hi = key
	before.lo, before.tombstones, err = r.probe(cf, keyRange{lo: previous.hi, hi: key}, rocks.Reverse)
	if before.lo == nil {
		before.lo = previous.lo
		before.tombstones += previous.tombstones
	}
	return before, err
}

// probe reads rocks.MaxFill rows from one end of a range, and counts the tombstones that it skips. last is the key
// of the last row read, or nil if the range has fewer than rocks.MaxFill rows.
func (r *Reclaimer) probe(cf int, keys keyRange, direction int) (last []byte, tombstones int, err error) {
	sc := r.db.NewScan(cf, nil, keys.lo, keys.hi, direction|rocks.Past|rocks.KeysOnly, nil)
	defer sc.Close()
	sc.OnTombstones = nil // a probe must not cause another one
	sc.Fill = rocks.MaxFill
	ok := true
	for rows := 0; ok && rows < rocks.MaxFill; rows++ {
		last, _, ok = sc.Next()
	}
	return bytes.Clone(last), sc.Tombstones, sc.Failure()
}

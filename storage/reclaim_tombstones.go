package storage

// #include "native.h"
import "C"

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/linxGnu/grocksdb"
)

// This file compacts the ranges of keys that are mostly tombstones, which every scan would have to step over. These are
// RocksDB's deletion markers, not the tombstones of the change feed. DESIGN.md says why RocksDB doesn't do it alone.
//
// Commits report a sample of the keys that they delete, and scans report where they have met many tombstones. A
// goroutine probes the rows around each of these suspects, and has RocksDB compact the ranges that are worth it.

const (
	// manyTombstones, among the rows of one call into RocksDB, make a range worth compacting. That is at least four for
	// each row, and stepping over them takes about a millisecond.
	manyTombstones = 4096
	// One in deletionsPerSample deleted keys is a suspect, so a run of manyTombstones has about 16.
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

// suspects are keys around which there may be many tombstones. A nil value ignores what it is told.
type suspects struct {
	// added has an element if there is a suspect that the goroutine doesn't know of.
	added chan struct{}

	mu   sync.Mutex // guards what follows
	keys [familyCount][]string
	// sampled counts the samples of deleted keys since the last take.
	sampled [familyCount]int
	// ranges are the key ranges that the text index has deleted (reclaim_words.go).
	ranges []grocksdb.Range
	// unflushed counts the range deletions since the last flush that they have caused (reclaim_ranges.go).
	unflushed rangeCounts
}

func newSuspects() *suspects { return &suspects{added: make(chan struct{}, 1)} }

// deletionSample is a sample of the keys that a write batch deletes.
type deletionSample []deletedKey

type deletedKey struct {
	cf  int
	key []byte
}

// add is called for every deleted key, and samples the keys by their hash. Taking every n-th key would be biased:
// deletions produce keys in a repeating pattern, so every n-th key might belong to the same listing.
func (d *deletionSample) add(cf int, key []byte) {
	if xxhash.Sum64(key)%deletionsPerSample == 0 {
		*d = append(*d, deletedKey{cf, bytes.Clone(key)})
	}
}

// deleted adds a batch's sample of deleted keys to the suspects. Call it only after the batch is written. Otherwise a
// round could begin during a slow commit, find no tombstones yet, and forget the suspects.
func (s *suspects) deleted(sample deletionSample) {
	if s == nil || len(sample) == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range sample {
		s.sampled[d.cf]++
		// This is reservoir sampling: however many keys are deleted, each has the same chance to stay.
		s.put(d.cf, rand.IntN(s.sampled[d.cf]), d.key)
	}
}

// skipped is told a key near which a scan has stepped over manyTombstones. This finds those that no commit has reported
// since the start, and those that the sample has missed.
func (s *suspects) skipped(cf int, key []byte) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.keys[cf], string(key)) { // a client that repeats its request must not delay the round
		s.put(cf, rand.IntN(maxSuspects), key)
	}
}

// put adds a suspect. If there is no room, it replaces the suspect at index victim, if that is in range. The caller
// holds mu.
func (s *suspects) put(cf, victim int, key []byte) {
	switch {
	case len(s.keys[cf]) < maxSuspects:
		s.keys[cf] = append(s.keys[cf], string(key))
	case victim < maxSuspects:
		s.keys[cf][victim] = string(key)
	}
	s.signal()
}

// signal wakes the goroutine that compacts tombstones.
func (s *suspects) signal() {
	select {
	case s.added <- struct{}{}:
	default:
	}
}

// take removes the suspects of a column family, and returns them in order.
func (s *suspects) take(cf int) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	keys := s.keys[cf]
	s.keys[cf] = nil
	s.sampled[cf] = 0
	slices.Sort(keys)
	return keys
}

// await waits until a round is due. It returns false if ctx has ended.
func (s *suspects) await(ctx context.Context, notBefore time.Time) bool {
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

// startCompactingTombstones starts the goroutine. It has a pin, so Close waits for it after it has called stop.
func (db *DB) startCompactingTombstones() (stop func()) {
	ctx, stop := context.WithCancel(context.Background())
	db.pins.acquire()
	go func() {
		defer db.pins.release()
		var notBefore time.Time
		for db.n.suspects.await(ctx, notBefore) {
			begun := time.Now()
			err := db.inTurn(ctx, func() error {
				begun = time.Now() // the wait isn't the round's work
				return db.compactTombstones(ctx)
			})
			if err != nil && ctx.Err() == nil {
				db.log.Warn("can't compact deleted rows, so reads near them stay slow", "component", "storage",
					"err", err)
			}
			notBefore = nextRound(notBefore, begun, time.Since(begun))
		}
	}()
	return stop
}

// nextRound returns when a round may follow one that was allowed from notBefore on, and has taken some time.
func nextRound(notBefore, begun time.Time, took time.Duration) time.Time {
	if fullBucket := begun.Add(-tombstoneDuty * tombstoneBurst); notBefore.Before(fullBucket) {
		notBefore = fullBucket
	}
	return notBefore.Add(min(tombstoneDuty*took, maxTombstonePause))
}

// compactTombstones is one round.
func (db *DB) compactTombstones(ctx context.Context) error {
	if err := db.flushRangeDeletions(ctx); err != nil {
		return err
	}
	err := db.compactAbove(ctx, db.usualFloor(), func() error {
		for cf := range familyCount {
			if err := db.compactSuspects(ctx, cf); err != nil {
				return err
			}
		}
		return db.compactDropped(ctx)
	})
	if errors.Is(err, errNoRoom) { // nothing is lost, because later scans report the tombstones again
		return nil
	}
	return err
}

// compactSuspects probes the rows on both sides of each suspect of a column family, and compacts them if they have
// manyTombstones together and there is room.
func (db *DB) compactSuspects(ctx context.Context, cf int) error {
	var previous probedRange // the range that was probed forward from the previous suspect
	for _, suspect := range db.n.suspects.take(cf) {
		if previous.hi != nil && suspect <= string(previous.hi) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		before, err := db.n.probeBefore(cf, []byte(suspect), previous)
		if err != nil {
			return err
		}
		after := probedRange{keyRange: keyRange{lo: []byte(suspect)}}
		after.hi, after.tombstones, err = db.n.probe(cf, after.keyRange, 0)
		if err == nil && before.tombstones+after.tombstones >= manyTombstones {
			_, err = db.compactIfItFits(cf, keyRange{lo: before.lo, hi: after.hi})
			after.tombstones = 0
		}
		if err != nil || after.hi == nil { // the probe has reached the end of the family
			return err
		}
		previous = after
	}
	return nil
}

// probedRange is a key range and the number of tombstones in it. A nil bound means that the range extends to that end
// of the column family.
type probedRange struct {
	keyRange
	tombstones int
}

// probeBefore probes the rows before a key. If it reaches the range of the previous probe, it reuses that probe's
// result instead of reading the rows again. Reading backward is slow, because each step searches the memtable's skip
// list.
func (n *native) probeBefore(cf int, key []byte, previous probedRange) (before probedRange, err error) {
	if len(key) == 0 { // no row precedes the empty key, and an empty upper bound would mean "unbounded"
		return before, nil
	}
	before.hi = key
	before.lo, before.tombstones, err = n.probe(cf, keyRange{lo: previous.hi, hi: key}, scanReverse)
	if before.lo == nil {
		before.lo = previous.lo
		before.tombstones += previous.tombstones
	}
	return before, err
}

// probe reads scanMaxFill rows from one end of a range, and counts the tombstones that it steps over. last is the key
// of the last row read, or nil if the range has fewer than scanMaxFill rows.
func (n *native) probe(cf int, r keyRange, direction int) (last []byte, tombstones int, err error) {
	sc := n.newScan(cf, nil, r.lo, r.hi, direction|scanPast|scanKeysOnly, nil)
	defer sc.close()
	sc.suspects = nil // a probe must not cause another one
	sc.fill = scanMaxFill
	ok := true
	for rows := 0; ok && rows < scanMaxFill; rows++ {
		last, _, ok = sc.next()
	}
	return bytes.Clone(last), sc.tombstones, scanError(cf, sc)
}

// compactRange flushes the memtable if it has keys of a range, and compacts the files that have some. The range
// includes both ends.
func (n *native) compactRange(cf int, r keyRange) error {
	var text *C.char
	C.snip_compact_range(n.rocks(), n.cf(cf), bytePointer(r.lo), C.size_t(len(r.lo)),
		bytePointer(r.hi), C.size_t(len(r.hi)), &text)
	return cError(text)
}

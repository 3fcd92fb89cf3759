package textindex

import (
	"bytes"
	"cmp"
	"context"
	"hash/maphash"
	"math"
	"slices"
	"sync/atomic"
	"time"
)

// dictionary is a hash table of all terms of a segment, with their short posting lists inlined, still encoded. A search
// looks up each word of its query, the word's other forms and its speaker terms in every segment. Nearly all of these
// are missing or have a few postings, so that the read from RocksDB would be most of their cost.
//
// It only saves time. The background goroutine builds it for a segment that searches keep reading, if there is room in
// the postings cache. It is immutable, except for used.
type dictionary struct {
	// slots use linear probing. At least one is free.
	slots []dictionarySlot
	// inlined has terms with their only chunks, as a packed row does.
	inlined []byte
	// used is the time of the last search, in Unix seconds.
	used atomic.Int64
}

// dictionarySlot stands for a term. It is free if at is 0.
type dictionarySlot struct {
	hash uint32
	// at is the term's offset in dictionary.inlined plus one, or notInlined.
	at uint32
}

const (
	// notInlined marks a term whose postings must be read from its rows.
	notInlined = math.MaxUint32
	// All dictionaries together take at most 1/dictionaryShare of the postings cache.
	dictionaryShare = 4
	// The inlined postings of one segment take at most 1/inlinedShare of that, and at most maxInlinedBytes. So a large
	// segment inlines only its shortest lists, or none, and leaves room for the others.
	inlinedShare    = 8
	maxInlinedBytes = 64 << 20
	// A dictionary that no search has used for dictionaryIdleTime makes room for a new one.
	dictionaryIdleTime = time.Minute
)

func termHash(term string) uint32 { return uint32(maphash.String(termSeed, term)) }

// firstSlot returns the slot at which the probing for a hash begins.
func (d *dictionary) firstSlot(hash uint32) int {
	return int(uint64(hash) * uint64(len(d.slots)) >> 32)
}

func (d *dictionary) nextSlot(i int) int {
	if i+1 == len(d.slots) {
		return 0
	}
	return i + 1
}

// probe returns the first slot from i on that has a hash or is free.
func (d *dictionary) probe(hash uint32, i int) int {
	for d.slots[i].at != 0 && d.slots[i].hash != hash {
		i = d.nextSlot(i)
	}
	return i
}

// find returns the only chunk of a term, which is empty if the segment lacks the term. known is false if the term's
// rows must be read instead. The caller must not change the chunk.
func (d *dictionary) find(term string) (chunk []byte, known bool) {
	hash := termHash(term)
	for i := d.probe(hash, d.firstSlot(hash)); d.slots[i].at != 0; i = d.probe(hash, d.nextSlot(i)) {
		slot := d.slots[i]
		if slot.at == notInlined { // it may be another term with the same hash, but the rows are always right
			return nil, false
		}
		if found, postings, _, _ := cutPacked(d.inlined[slot.at-1:]); string(found) == term {
			return postings, true
		}
	}
	return nil, true
}

// prefetch loads what the dictionaries of some segments have for a term into the CPU's cache. A lookup mostly waits for
// memory, and these loads overlap, unlike those of one lookup after the other. The result only keeps the compiler from
// removing them.
func prefetch(parts []segmentPart, term string) (sum uint32) {
	hash := termHash(term)
	for i := range parts {
		if d := parts[i].dictionary; d != nil {
			sum += d.slots[d.firstSlot(hash)].at
		}
	}
	for i := range parts {
		if d := parts[i].dictionary; d != nil {
			if at := d.slots[d.probe(hash, d.firstSlot(hash))].at; at != 0 && at != notInlined {
				sum += uint32(d.inlined[at-1])
			}
		}
	}
	return sum
}

func (d *dictionary) bytes() int64 { return dictionaryBytes(len(d.slots), cap(d.inlined)) }

func dictionaryBytes(slots, inlined int) int64 { return 8*int64(slots) + int64(inlined) }

// slotsFor returns the size of a table that is three quarters full.
func slotsFor(terms int) int { return terms + terms/3 + 1 }

// dictionaryBuilder collects the terms of a segment.
type dictionaryBuilder struct {
	terms   []dictionarySlot
	inlined []byte
	// longest is the length of the longest chunk that is inlined. It is halved until inlined fits in maxInlined.
	longest, maxInlined int
}

// add adds a term, given its last chunk.
func (b *dictionaryBuilder) add(c storedChunk) {
	term := string(c.term)
	slot := dictionarySlot{termHash(term), notInlined}
	if c.form != formLastChunk && len(c.postings) < b.longest {
		slot.at = uint32(len(b.inlined)) + 1
		b.inlined = appendPacked(b.inlined, term, c.postings)
	}
	b.terms = append(b.terms, slot)
	for len(b.inlined) > b.maxInlined {
		b.longest /= 2
		b.dropLongChunks()
	}
}

// dropLongChunks compacts inlined in place.
func (b *dictionaryBuilder) dropLongChunks() {
	end := 0
	for i := range b.terms {
		slot := &b.terms[i]
		if slot.at == notInlined {
			continue
		}
		from := b.inlined[slot.at-1:]
		_, postings, rest, _ := cutPacked(from)
		if len(postings) >= b.longest {
			slot.at = notInlined
			continue
		}
		slot.at = uint32(end) + 1
		end += copy(b.inlined[end:], from[:len(from)-len(rest)])
	}
	b.inlined = b.inlined[:end]
}

func (b *dictionaryBuilder) finish() *dictionary {
	d := &dictionary{slots: make([]dictionarySlot, slotsFor(len(b.terms))), inlined: bytes.Clone(b.inlined)}
	for _, slot := range b.terms {
		i := d.firstSlot(slot.hash)
		for d.slots[i].at != 0 {
			i = d.nextSlot(i)
		}
		d.slots[i] = slot
	}
	return d
}

// countRead counts a point read of a segment without a dictionary. Building one reads every row, so as in the ski
// rental problem, it is requested when searches have read about as many. If it isn't built, it is requested again
// whenever the number of reads has doubled.
func (p *segmentPart) countRead() {
	rows := p.segment.Bytes/packedRowBytes + 1
	reads := p.lists.reads.Add(1)
	if times := reads / rows; reads%rows != 0 || times&(times-1) != 0 {
		return
	}
	trySend(p.indexes.dictionaryRequests, segmentRequest{p.x, p.segment, p.lists})
}

// buildDictionary builds the dictionary of a segment from its rows, unless it would be too large.
func (w *Indexes) buildDictionary(ctx context.Context, r segmentRequest) error {
	v, err := w.db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	if r.cache.dictionary.Load() != nil || !w.inUse(r) {
		return nil
	}
	room, limit := w.postings.roomForDictionary(time.Now())
	b := dictionaryBuilder{longest: packedRowBytes, maxInlined: int(min(limit/inlinedShare, room/2, maxInlinedBytes))}
	for c := range r.x.allChunks(ctx, v, r.segment, &err) {
		if c.last {
			b.add(c)
		}
		if dictionaryBytes(slotsFor(len(b.terms)), len(b.inlined)) > room { // searches work without it
			return nil
		}
	}
	if err != nil {
		return err
	}
	r.cache.putDictionary(b.finish(), time.Now())
	return nil
}

// useDictionary returns the dictionary of a segment, or nil.
func (p *partCache) useDictionary(now time.Time) *dictionary {
	d := p.dictionary.Load()
	if d != nil && d.used.Load() != now.Unix() { // a store by every search would make the cores fight over it
		d.used.Store(now.Unix())
	}
	return d
}

// roomForDictionary returns the bytes that another dictionary may take in place of the idle ones, and the limit of all.
func (c *postingsCache) roomForDictionary(now time.Time) (room, limit int64) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	limit = c.target / dictionaryShare
	room = limit
	for _, part := range c.parts {
		if d := part.dictionary.Load(); d != nil && d.used.Load() >= now.Add(-dictionaryIdleTime).Unix() {
			room -= d.bytes()
		}
	}
	return max(room, 0), limit
}

// putDictionary caches the dictionary of a segment.
func (p *partCache) putDictionary(d *dictionary, now time.Time) {
	c := p.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.terms == nil { // the part was dropped
		return
	}
	d.used.Store(now.Unix())
	p.dictionary.Store(d)
	c.dictionaryBytes += d.bytes()
	c.bytes += d.bytes()
	c.shrink()
}

// shrinkDictionaries drops the least recently used dictionaries until the rest fits its share. The caller holds mu.
func (c *postingsCache) shrinkDictionaries() {
	limit := c.target / dictionaryShare
	if c.dictionaryBytes <= limit {
		return
	}
	type candidate struct {
		part *partCache
		used int64 // a copy, because searches go on while the list is sorted
	}
	var list []candidate
	for _, part := range c.parts {
		if d := part.dictionary.Load(); d != nil {
			list = append(list, candidate{part, d.used.Load()})
		}
	}
	slices.SortFunc(list, func(a, b candidate) int { return cmp.Compare(a.used, b.used) })
	for ; c.dictionaryBytes > limit; list = list[1:] {
		list[0].part.dropDictionary()
	}
}

// dropDictionary drops the dictionary, if there is one. Searches must earn it again. The caller holds mu.
func (p *partCache) dropDictionary() {
	if d := p.dictionary.Swap(nil); d != nil {
		p.cache.dictionaryBytes -= d.bytes()
		p.cache.bytes -= d.bytes()
		p.reads.Store(0)
	}
}

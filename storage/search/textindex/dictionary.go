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

// dictionary is an in-memory hash table of all terms of a segment. It also holds ("inlines") the short posting lists,
// still encoded. A search looks up each word of its query, the word's other forms and its speaker terms in every
// segment. Nearly all of these terms are absent or have few postings, so without a dictionary most of the cost of a
// lookup is the read from RocksDB.
//
// A dictionary only saves time, and never changes a result. The background goroutine builds one for a segment that
// searches keep reading, if the postings cache has room. A dictionary is immutable, except for the field used.
type dictionary struct {
	// slots use linear probing. At least one is free.
	slots []dictionarySlot
	// inlined holds the terms with short posting lists, each followed by its single chunk, encoded as in a packed row.
	inlined []byte
	// used is the time of the last search, in Unix seconds.
	used atomic.Int64
}

// dictionarySlot is a term's entry in the hash table. The slot is free if the field at is 0.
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
	// The inlined postings of one segment take at most 1/inlinedShare of the limit for all dictionaries, and at most
	// maxInlinedBytes. So a large segment inlines only its shortest lists, or none, and leaves room for other segments.
	inlinedShare    = 8
	maxInlinedBytes = 64 << 20
	// A dictionary that no search has used for dictionaryIdleTime may be evicted to make room for a new dictionary.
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

// probe returns the first slot, starting at i, that holds the given hash or is free.
func (d *dictionary) probe(hash uint32, i int) int {
	for d.slots[i].at != 0 && d.slots[i].hash != hash {
		i = d.nextSlot(i)
	}
	return i
}

// find returns the inlined chunk with all postings of a term, or an empty chunk if the segment lacks the
// term. If known is false, the dictionary can't answer, and the caller must read the term's rows. The caller
// must not change the chunk.
func (d *dictionary) find(term string) (chunk []byte, known bool) {
	hash := termHash(term)
	for i := d.probe(hash, d.firstSlot(hash)); d.slots[i].at != 0; i = d.probe(hash, d.nextSlot(i)) {
		slot := d.slots[i]
		// The slot may belong to another term with the same hash. Reading the rows is correct in either case.
		if slot.at == notInlined {
			return nil, false
		}
		if found, postings, _, _ := cutPacked(d.inlined[slot.at-1:]); string(found) == term {
			return postings, true
		}
	}
	return nil, true
}

// prefetch loads a term's entries in the dictionaries of several segments into the CPU's cache. A lookup mostly waits
// for memory. Here the waits overlap, whereas separate lookups would wait one after the other. The result has no
// meaning: it only keeps the compiler from optimizing the loads away.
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

// slotsFor returns how many slots a table needs so that the terms fill three quarters of it.
func slotsFor(terms int) int { return terms + terms/3 + 1 }

// dictionaryBuilder collects the terms of a segment.
type dictionaryBuilder struct {
	terms   []dictionarySlot
	inlined []byte
	// Only chunks of fewer than longest bytes are inlined. longest is halved until inlined fits in maxInlined bytes.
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

// dropLongChunks removes the chunks of b.longest or more bytes from b.inlined, in place.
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

// countRead counts a point read in a segment that has no dictionary. Building a dictionary reads every row of the
// segment. So countRead requests one when searches have made about as many reads as the segment has rows (the
// break-even rule of the ski rental problem). Until the dictionary is built, the request is repeated whenever the
// number of reads has doubled.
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
		// Give up if the dictionary won't fit. Searches work without a dictionary.
		if dictionaryBytes(slotsFor(len(b.terms)), len(b.inlined)) > room {
			return nil
		}
	}
	if err != nil {
		return err
	}
	r.cache.putDictionary(b.finish(), time.Now())
	return nil
}

// useDictionary returns the dictionary of a segment, or nil, and records the time of this use.
func (p *partCache) useDictionary(now time.Time) *dictionary {
	d := p.dictionary.Load()
	if d != nil && d.used.Load() != now.Unix() { // a store by every search would cause contention for the cache line
		d.used.Store(now.Unix())
	}
	return d
}

// roomForDictionary returns how many bytes a new dictionary may take if the idle dictionaries are evicted, and the
// limit for all dictionaries together.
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

// shrinkDictionaries drops the least recently used dictionaries until the remaining ones take at most 1/dictionaryShare
// of the cache. The caller holds mu.
func (c *postingsCache) shrinkDictionaries() {
	limit := c.target / dictionaryShare
	if c.dictionaryBytes <= limit {
		return
	}
	type candidate struct {
		part *partCache
		used int64 // a copy, because searches update dictionary.used while the list is sorted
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

// dropDictionary drops the dictionary, if there is one. It resets the count of reads, so the dictionary is rebuilt only
// if searches keep reading the segment. The caller holds mu.
func (p *partCache) dropDictionary() {
	if d := p.dictionary.Swap(nil); d != nil {
		p.cache.dictionaryBytes -= d.bytes()
		p.cache.bytes -= d.bytes()
		p.reads.Store(0)
	}
}

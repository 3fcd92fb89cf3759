package textindex

import (
	"context"
	"hash/maphash"
	"slices"

	"github.com/snipdb/snipdb/storage/search/text"
)

// ownerFilter is a blocked Bloom filter of the pairs of term and owner in a segment. A search within owners looks up
// each word of its query, the word's other forms and the candidates for typos in every segment, and an owner has few
// of them. The filter rules out nearly all the others with one memory access each. It serves the owners that have no
// index of their own (owners.go).
//
// It only saves time. The background goroutine builds it for a segment that searches within owners keep reading, if
// there is room in the postings cache.
type ownerFilter []uint64

const (
	// pairsPerWord gives a pair about 10 bits, for about 2 % of false positives.
	pairsPerWord = 6
	// All filters together take at most 1/ownerFilterShare of the postings cache.
	ownerFilterShare = 2
	// ownerFilterLookups is the number of lookups in a segment after which its filter is requested. If it isn't built,
	// it is requested again whenever that number has doubled.
	ownerFilterLookups = 1 << 10
	// ownerFilterSampleBytes is how much of a segment is read before the size of its filter is extrapolated.
	ownerFilterSampleBytes = 2 << 20
)

var termSeed = maphash.MakeSeed()

// pairHash returns the hash of a pair, given the hash of its term.
func pairHash(term uint64, owner uint32) uint32 {
	return uint32((term ^ uint64(owner)*0x9e3779b97f4a7c15) * 0xff51afd7ed558ccd >> 32)
}

// locate returns the word and the bits of a pair.
func (f ownerFilter) locate(pair uint32) (word *uint64, bits uint64) {
	mixed := uint64(pair) * 0xc4ceb9fe1a85ec53
	bits = 1<<(mixed>>58) | 1<<(mixed>>52&63) | 1<<(mixed>>46&63) | 1<<(mixed>>40&63)
	return &f[uint64(pair)*uint64(len(f))>>32], bits
}

// mayHave is true if one of the owners has a term, and seldom otherwise.
func (f ownerFilter) mayHave(term string, owners []uint32) bool {
	hash := maphash.String(termSeed, term)
	return slices.ContainsFunc(owners, func(owner uint32) bool {
		word, bits := f.locate(pairHash(hash, owner))
		return *word&bits == bits
	})
}

func (f ownerFilter) bytes() int64 { return 8 * int64(len(f)) }

// segmentRequest asks the background goroutine to build the owner filter or the dictionary of a segment.
type segmentRequest struct {
	x       *Index
	segment *Segment
	cache   *partCache
}

// inUse reports whether the requested segment is still part of an index. If so, a view that was opened just before the
// call has all rows of the segment (W2).
func (w *Indexes) inUse(r segmentRequest) bool {
	return slices.Contains(w.of(r.x.coll), r.x) && slices.Contains(r.x.state.Load().segments, r.segment)
}

// ownersLack reports whether the segment's filter shows that none of ownerSplit.others has a term.
func (p *segmentPart) ownersLack(term string) bool {
	owners := p.others.List()
	if len(owners) > fewOwners {
		return false
	}
	if filter := p.chunks.filter.Load(); filter != nil {
		return !filter.mayHave(term, owners)
	}
	lookups := p.chunks.lookups.Add(1)
	powerOfTwo := lookups&(lookups-1) == 0
	if lookups >= ownerFilterLookups && powerOfTwo {
		trySend(p.indexes.ownerFilterRequests, segmentRequest{p.x, p.segment, p.chunks})
	}
	return false
}

// buildOwnerFilter builds a filter from the rows of its segment, unless it would be too large.
func (w *Indexes) buildOwnerFilter(ctx context.Context, r segmentRequest) error {
	v, err := w.db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	if r.cache.filter.Load() != nil { // it was requested twice
		return nil
	}
	if !w.inUse(r) {
		return nil
	}
	maxPairs := w.postings.roomForFilters() / 8 * pairsPerWord
	var pairs []uint32
	var read int64
	for c := range r.x.allChunks(ctx, v, r.segment, &err) {
		term := maphash.Bytes(termSeed, c.term)
		damage := text.EachOwner(c.postings, func(owner uint32, _ []byte) error {
			pairs = append(pairs, pairHash(term, owner))
			return nil
		})
		if damage != nil {
			return corrupt(damage)
		}
		read += int64(len(c.term) + len(c.postings))
		expected := int64(len(pairs))
		if read >= ownerFilterSampleBytes {
			// Extrapolate to the whole segment, to give up early if the filter won't fit. Scanning a large segment
			// competes with searches for the disk and the page cache.
			expected = max(expected, expected*int64(r.segment.Bytes)/read)
		}
		if expected >= maxPairs { // the filter wouldn't fit, and searches work without it
			return nil
		}
	}
	if err != nil {
		return err
	}
	filter := make(ownerFilter, 1+len(pairs)/pairsPerWord)
	for _, pair := range pairs {
		word, bits := filter.locate(pair)
		*word |= bits
	}
	r.cache.putFilter(filter)
	return nil
}

// roomForFilters returns how many bytes another filter may take.
func (c *postingsCache) roomForFilters() int64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.limit/ownerFilterShare - c.filterBytes
}

// putFilter caches the filter of a segment, for as long as the segment exists.
func (p *partCache) putFilter(filter ownerFilter) {
	c := p.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	if p.terms == nil { // the part was dropped
		return
	}
	p.filter.Store(&filter)
	c.filterBytes += filter.bytes()
	c.bytes += filter.bytes()
	c.shrink()
}

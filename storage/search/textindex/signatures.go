package textindex

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/storage/search/text"
)

// SignatureBlockSize is how many consecutive snippet numbers a block of phrase signatures covers. A block begins at a
// multiple of it.
const SignatureBlockSize = 1 << 14

// signatureCache has the phrase signatures of the texts in an index's segments, in blocks. They never become stale,
// because a number stands for one text forever.
//
// A delta hands its signatures to the cache when it is flushed. For texts that were in segments at startup, the
// background goroutine builds the blocks. Both stop when the memory limit is reached. After that, a missing block is
// built once phrase searches have had to read signatureReads of its texts, and blocks that no search has used for
// signatureIdleTime are evicted to make room.
type signatureCache struct {
	mu     sync.Mutex
	blocks map[uint64]*signatureBlock // by the number of the first text, divided by SignatureBlockSize
	// reads counts, for each missing block, the texts that searches had to read.
	reads map[uint64]int
}

type signatureBlock struct {
	*text.PhraseSignatures
	complete bool      // it covers its whole range
	used     time.Time // the last use by a search; guarded by signatureCache.mu
}

// signatureIdleTime is long, because building a block costs much more than it saves a single search. With a short time,
// the cache would thrash whenever the blocks in use don't all fit.
const signatureIdleTime = 10 * time.Minute

// signatureReads is the number of reads after which a block is likely to pay off. Building one takes as long as a few
// thousand reads.
const signatureReads = 500

// Phrase signatures get 1/signatureShare of Options.CacheBytes.
const signatureShare = 4

// signatureRequest asks the background goroutine to build a block.
type signatureRequest struct {
	x        *Index
	block    uint64
	bySearch bool // a search needs the block, so idle blocks may be evicted for it
}

// signatures returns the phrase signatures that cover a text, or nil. It remembers the result, because searches call it
// with ascending numbers.
func (s *Search) signatures(deltas []*delta, number uint64) *text.PhraseSignatures {
	if s.lastSignatures != nil && s.lastSignatures.Has(number) {
		return s.lastSignatures
	}
	for _, delta := range slices.Backward(deltas) {
		if number >= delta.First {
			s.lastSignatures = delta.Signatures()
			return s.lastSignatures
		}
	}
	cache := &s.x.signatures
	at := number / SignatureBlockSize
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if block := cache.blocks[at]; block != nil && block.Has(number) {
		block.used = time.Now()
		s.lastSignatures = block.PhraseSignatures
		return block.PhraseSignatures
	}
	if cache.reads == nil {
		cache.reads = map[uint64]int{}
	}
	cache.reads[at]++
	paysOff := cache.reads[at] >= signatureReads
	// A block that is built from the texts counts as complete, so all its numbers must have been given out.
	allWritten := (at+1)*SignatureBlockSize <= s.coll.NextSnippet
	if paysOff && allWritten && s.indexes.requestSignatures(signatureRequest{s.x, at, true}) {
		cache.reads[at] = 0
	}
	return nil
}

// signatureLength returns the length of a text's phrase signature, which equals its number of plain tokens. It returns
// 0 if the length isn't known in memory.
func (x *Index) signatureLength(number uint64) int {
	for _, delta := range slices.Backward(x.state.Load().deltas) {
		if number >= delta.First {
			return delta.length(number)
		}
	}
	x.signatures.mu.Lock()
	defer x.signatures.mu.Unlock()
	if block := x.signatures.blocks[number/SignatureBlockSize]; block != nil {
		return block.Length(number)
	}
	return 0
}

// requestSignatures queues a request. It returns false if the queue is full, in which case a later search repeats the
// request.
func (w *Indexes) requestSignatures(request signatureRequest) bool {
	return trySend(w.signatureRequests, request)
}

// requestSegmentSignatures requests the blocks that end in a segment.
func (w *Indexes) requestSegmentSignatures(x *Index, s *Segment) {
	for at := s.From / SignatureBlockSize; at < s.To/SignatureBlockSize; at++ {
		w.requestSignatures(signatureRequest{x, at, false})
	}
}

// BuildSignatures builds the phrase signatures of the texts in existing segments, in the background.
func (w *Indexes) BuildSignatures() {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, c := range w.colls {
		for _, x := range c.all() {
			for _, segment := range x.state.Load().segments {
				w.requestSegmentSignatures(x, segment)
			}
		}
	}
}

// keepSignatures adds the signatures of a delta that is being flushed to the index's cache, as far as the memory limit
// allows.
func (w *Indexes) keepSignatures(x *Index, delta *text.PhraseSignatures) {
	room := w.signatureLimit.Load() - w.countedSignatureBytes.Load()
	cache := &x.signatures
	cache.mu.Lock()
	defer cache.mu.Unlock()
	for at := delta.First / SignatureBlockSize; at*SignatureBlockSize < delta.End(); at++ {
		old := cache.blocks[at]
		if old == nil {
			old = &signatureBlock{PhraseSignatures: &text.PhraseSignatures{First: at * SignatureBlockSize}}
		}
		end := min((at+1)*SignatureBlockSize, delta.End())
		if !delta.Has(old.End()) || old.End() >= end {
			continue // the block ends before the delta begins, or already covers the delta
		}
		longer := old.Extend(delta, end)
		growth := int64(longer.Bytes() - old.Bytes())
		room -= growth
		if room < 0 {
			return
		}
		w.countedSignatureBytes.Add(growth)
		cache.put(at, &signatureBlock{PhraseSignatures: longer, complete: end%SignatureBlockSize == 0, used: old.used})
	}
}

// dropUnused drops the blocks that no part of a state overlaps, because all their snippets are deleted.
func (s *signatureCache) dropUnused(state *indexState) {
	unused := func(at uint64) bool {
		from, to := at*SignatureBlockSize, (at+1)*SignatureBlockSize
		overlaps := func(segment *Segment) bool { return segment.From < to && from < segment.To }
		return to <= state.deltas[0].First && !slices.ContainsFunc(state.segments, overlaps)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.blocks, func(at uint64, _ *signatureBlock) bool { return unused(at) })
	maps.DeleteFunc(s.reads, func(at uint64, _ int) bool { return unused(at) })
}

// put adds or replaces a block. The caller holds mu.
func (s *signatureCache) put(at uint64, block *signatureBlock) {
	if s.blocks == nil {
		s.blocks = map[uint64]*signatureBlock{}
	}
	s.blocks[at] = block
}

// buildSignatureBlock builds a block from the stored texts. The block is incomplete if it reaches the memory limit.
func (w *Indexes) buildSignatureBlock(ctx context.Context, request signatureRequest) error {
	cache := &request.x.signatures
	cache.mu.Lock()
	old := cache.blocks[request.block]
	cache.mu.Unlock()
	if old != nil {
		// An incomplete block is built again only for a search that needs the rest of it.
		if old.complete || !request.bySearch {
			return nil
		}
	}
	if w.signatureBytes(false) >= w.signatureLimit.Load() {
		if !request.bySearch {
			return nil
		}
		// Evict the idle blocks, and give up if that isn't enough.
		if w.signatureBytes(true) >= w.signatureLimit.Load() {
			return nil
		}
	}
	// The old block goes first, so that its memory counts as room for the new one.
	cache.mu.Lock()
	delete(cache.blocks, request.block)
	cache.mu.Unlock()
	room := w.signatureLimit.Load() - w.signatureBytes(false)
	analyzer, err := text.New(request.x.name)
	if err != nil {
		return err
	}
	v, err := w.db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	first := request.block * SignatureBlockSize
	block := &signatureBlock{PhraseSignatures: &text.PhraseSignatures{First: first}, complete: true}
	var buf []byte
	for number, content := range v.Contents(ctx, request.x.coll, first, first+SignatureBlockSize, &err) {
		var tokens text.Tokens
		buf, tokens = analyzer.AppendTokens(buf[:0], "", content)
		block.Add(number, tokens)
		if int64(block.Bytes()) > room {
			block.complete = false
			break
		}
	}
	if err != nil {
		return err
	}
	block.Trim()
	if request.bySearch {
		block.used = time.Now()
	}
	cache.mu.Lock()
	defer cache.mu.Unlock()
	cache.put(request.block, block)
	w.countedSignatureBytes.Add(int64(block.Bytes()))
	return nil
}

// signatureBytes counts the memory of all cached blocks. If evict is true, it first evicts the idle blocks.
func (w *Indexes) signatureBytes(evict bool) (sum int64) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, c := range w.colls {
		for _, x := range c.all() {
			x.signatures.mu.Lock()
			for at, block := range x.signatures.blocks {
				if evict && time.Since(block.used) > signatureIdleTime {
					delete(x.signatures.blocks, at)
					continue
				}
				sum += int64(block.Bytes())
			}
			x.signatures.mu.Unlock()
		}
	}
	w.countedSignatureBytes.Store(sum)
	return sum
}

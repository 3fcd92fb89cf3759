package textindex

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/storage/text"
)

// SketchSize is how many successive numbers a sketch of texts in segments has. The first one is divisible by it.
const SignatureBlockSize = 1 << 14

// sketches are those of the texts in an index's segments. They stay valid, because a number stands for one text
// forever.
//
// They come from the deltas. Of texts that were there at the start, the goroutine of Indexes makes them. Both go on as
// long as there is room. When searches for phrases have read sketchReads texts that would be in another one, it is
// made as well, and those that no search has used for sketchIdle give way.
type signatureCache struct {
	mu     sync.Mutex
	blocks map[uint64]*signatureBlock // by the number of the first text, divided by SketchSize
	// reads is how many texts were read.
	reads map[uint64]int
}

type signatureBlock struct {
	*text.PhraseSignatures
	complete bool      // it has all its texts
	used     time.Time // by a search; guarded by sketches.mu
}

// sketchIdle is long, because making a sketch takes much more time than it saves a search. If there isn't room for all
// that searches use, they would replace each other forever.
const signatureIdleTime = 10 * time.Minute

// sketchReads is after how many reads a sketch pays off: making it takes as long as some thousand.
const signatureReads = 500

// sketchShare is the part of Options.CacheBytes for sketches, one in so many.
const signatureShare = 4

// sketchOf is a sketch that is wanted.
type signatureRequest struct {
	x        *Index
	block    uint64
	bySearch bool // by a search
}

// sketch returns the sketch that a text is in, or nil. Searches ask for ascending numbers.
func (s *Search) signatures(deltas []*text.Delta, number uint64) *text.PhraseSignatures {
	if s.lastSignatures != nil && s.lastSignatures.Has(number) {
		return s.lastSignatures
	}
	for _, delta := range slices.Backward(deltas) {
		if number >= delta.First {
			s.lastSignatures = delta.Signatures()
			return s.lastSignatures
		}
	}
	own, at := &s.x.signatures, number/SignatureBlockSize
	own.mu.Lock()
	defer own.mu.Unlock()
	if made := own.blocks[at]; made != nil && made.Has(number) {
		made.used = time.Now()
		s.lastSignatures = made.PhraseSignatures
		return made.PhraseSignatures
	}
	if own.reads == nil {
		own.reads = map[uint64]int{}
	}
	own.reads[at]++
	if own.reads[at] >= signatureReads && (at+1)*SignatureBlockSize <= s.coll.NextSnippet &&
		s.indexes.requestSignatures(signatureRequest{s.x, at, true}) {
		own.reads[at] = 0
	}
	return nil
}

// want asks for a sketch. If too many are wanted, the answer is false, and searches ask again.
func (w *Indexes) requestSignatures(one signatureRequest) bool {
	select {
	case w.signatureRequests <- one:
		return true
	default:
		return false
	}
}

// wantAll asks for the sketches that end in a segment.
func (w *Indexes) requestSegmentSignatures(x *Index, s *SegmentRecord) {
	for at := s.From / SignatureBlockSize; at < s.To/SignatureBlockSize; at++ {
		w.requestSignatures(signatureRequest{x, at, false})
	}
}

// Sketch makes the sketches of texts that were there when the indexes were opened, in the background.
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

// keepSketch adds the sketch of a delta that becomes a segment to those of the index, as far as there is room.
func (w *Indexes) keepSignatures(x *Index, delta *text.PhraseSignatures) {
	room := w.signatureLimit - w.signatureBytes(false)
	own := &x.signatures
	own.mu.Lock()
	defer own.mu.Unlock()
	for at := delta.First / SignatureBlockSize; at*SignatureBlockSize < delta.End(); at++ {
		had := own.blocks[at]
		if had == nil {
			had = &signatureBlock{PhraseSignatures: &text.PhraseSignatures{First: at * SignatureBlockSize}}
		}
		end := min((at+1)*SignatureBlockSize, delta.End())
		if !delta.Has(had.End()) || had.End() >= end {
			continue // texts before those of the delta are missing, or none is
		}
		longer := had.Extend(delta, end)
		if room -= int64(longer.Bytes() - had.Bytes()); room < 0 {
			return
		}
		own.put(at, &signatureBlock{PhraseSignatures: longer, complete: end%SignatureBlockSize == 0, used: had.used})
	}
}

// put adds or replaces a sketch. The caller holds mu.
func (s *signatureCache) put(at uint64, made *signatureBlock) {
	if s.blocks == nil {
		s.blocks = map[uint64]*signatureBlock{}
	}
	s.blocks[at] = made
}

// makeSketch makes a sketch, of as many texts as there is room for.
func (w *Indexes) buildSignatureBlock(ctx context.Context, wanted signatureRequest) error {
	own := &wanted.x.signatures
	own.mu.Lock()
	had := own.blocks[wanted.block]
	own.mu.Unlock()
	if had != nil && (had.complete || !wanted.bySearch) {
		return nil
	}
	if w.signatureBytes(false) >= w.signatureLimit && (!wanted.bySearch || w.signatureBytes(true) >= w.signatureLimit) {
		return nil
	}
	own.mu.Lock()
	delete(own.blocks, wanted.block)
	own.mu.Unlock()
	room := w.signatureLimit - w.signatureBytes(false)
	analyzer, err := text.New(wanted.x.name)
	if err != nil {
		return err
	}
	v, err := w.db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	first := wanted.block * SignatureBlockSize
	made := &signatureBlock{PhraseSignatures: &text.PhraseSignatures{First: first}, complete: true}
	var buf []byte
	for number, content := range v.Contents(ctx, wanted.x.coll, first, first+SignatureBlockSize, &err) {
		var words text.Tokens
		buf, words = analyzer.AppendTokens(buf[:0], "", content)
		if made.Add(number, words); int64(made.Bytes()) > room {
			made.complete = false
			break
		}
	}
	if err != nil {
		return err
	}
	made.Trim()
	if wanted.bySearch {
		made.used = time.Now()
	}
	own.mu.Lock()
	defer own.mu.Unlock()
	own.put(wanted.block, made)
	return nil
}

// sketchBytes returns the memory of all sketches. With drop, it first drops those that no search has used for long.
func (w *Indexes) signatureBytes(drop bool) (sum int64) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, c := range w.colls {
		for _, x := range c.all() {
			x.signatures.mu.Lock()
			for at, sketch := range x.signatures.blocks {
				if drop && time.Since(sketch.used) > signatureIdleTime {
					delete(x.signatures.blocks, at)
					continue
				}
				sum += int64(sketch.Bytes())
			}
			x.signatures.mu.Unlock()
		}
	}
	return sum
}

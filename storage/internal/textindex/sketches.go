package textindex

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/storage/text"
)

// SketchSize is how many successive numbers a sketch of texts in segments has. The first one is divisible by it.
const SketchSize = 1 << 14

// sketches are those of the texts in an index's segments. They stay valid, because a number stands for one text
// forever.
//
// They come from the deltas. Of texts that were there at the start, the goroutine of Indexes makes them. Both go on as
// long as there is room. When searches for phrases have read sketchReads texts that would be in another one, it is
// made as well, and those that no search has used for sketchIdle give way.
type sketches struct {
	mu   sync.Mutex
	made map[uint64]*madeSketch // by the number of the first text, divided by SketchSize
	// reads is how many texts were read.
	reads map[uint64]int
}

type madeSketch struct {
	*text.Sketch
	whole bool      // it has all its texts
	used  time.Time // by a search; guarded by sketches.mu
}

// sketchIdle is long, because making a sketch takes much more time than it saves a search. If there isn't room for all
// that searches use, they would replace each other forever.
const sketchIdle = 10 * time.Minute

// sketchReads is after how many reads a sketch pays off: making it takes as long as some thousand.
const sketchReads = 500

// sketchShare is the part of Options.CacheBytes for sketches, one in so many.
const sketchShare = 4

// sketchOf is a sketch that is wanted.
type sketchOf struct {
	x        *Index
	at       uint64
	searched bool // by a search
}

// sketch returns the sketch that a text is in, or nil. Searches ask for ascending numbers.
func (s *Search) sketch(deltas []*text.Delta, number uint64) *text.Sketch {
	if s.sketched != nil && s.sketched.Has(number) {
		return s.sketched
	}
	for _, delta := range slices.Backward(deltas) {
		if number >= delta.First {
			s.sketched = delta.Sketch()
			return s.sketched
		}
	}
	own, at := &s.x.sketches, number/SketchSize
	own.mu.Lock()
	defer own.mu.Unlock()
	if made := own.made[at]; made != nil && made.Has(number) {
		made.used = time.Now()
		s.sketched = made.Sketch
		return made.Sketch
	}
	if own.reads == nil {
		own.reads = map[uint64]int{}
	}
	own.reads[at]++
	if own.reads[at] >= sketchReads && (at+1)*SketchSize <= s.coll.NextSnippet &&
		s.indexes.want(sketchOf{s.x, at, true}) {
		own.reads[at] = 0
	}
	return nil
}

// want asks for a sketch. If too many are wanted, the answer is false, and searches ask again.
func (w *Indexes) want(one sketchOf) bool {
	select {
	case w.sketching <- one:
		return true
	default:
		return false
	}
}

// wantAll asks for the sketches that end in a segment.
func (w *Indexes) wantAll(x *Index, s *SegmentRecord) {
	for at := s.From / SketchSize; at < s.To/SketchSize; at++ {
		w.want(sketchOf{x, at, false})
	}
}

// Sketch makes the sketches of texts that were there when the indexes were opened, in the background.
func (w *Indexes) Sketch() {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, c := range w.colls {
		for _, x := range c.all() {
			for _, segment := range x.state.Load().segments {
				w.wantAll(x, segment)
			}
		}
	}
}

// keepSketch adds the sketch of a delta that becomes a segment to those of the index, as far as there is room.
func (w *Indexes) keepSketch(x *Index, delta *text.Sketch) {
	room := w.sketchLimit - w.sketchBytes(false)
	own := &x.sketches
	own.mu.Lock()
	defer own.mu.Unlock()
	for at := delta.First / SketchSize; at*SketchSize < delta.End(); at++ {
		had := own.made[at]
		if had == nil {
			had = &madeSketch{Sketch: &text.Sketch{First: at * SketchSize}}
		}
		end := min((at+1)*SketchSize, delta.End())
		if !delta.Has(had.End()) || had.End() >= end {
			continue // texts before those of the delta are missing, or none is
		}
		longer := had.With(delta, end)
		if room -= int64(longer.Bytes() - had.Bytes()); room < 0 {
			return
		}
		own.put(at, &madeSketch{Sketch: longer, whole: end%SketchSize == 0, used: had.used})
	}
}

// put adds or replaces a sketch. The caller holds mu.
func (s *sketches) put(at uint64, made *madeSketch) {
	if s.made == nil {
		s.made = map[uint64]*madeSketch{}
	}
	s.made[at] = made
}

// makeSketch makes a sketch, of as many texts as there is room for.
func (w *Indexes) makeSketch(ctx context.Context, wanted sketchOf) error {
	own := &wanted.x.sketches
	own.mu.Lock()
	had := own.made[wanted.at]
	own.mu.Unlock()
	if had != nil && (had.whole || !wanted.searched) {
		return nil
	}
	if w.sketchBytes(false) >= w.sketchLimit && (!wanted.searched || w.sketchBytes(true) >= w.sketchLimit) {
		return nil
	}
	own.mu.Lock()
	delete(own.made, wanted.at)
	own.mu.Unlock()
	room := w.sketchLimit - w.sketchBytes(false)
	analyzer, err := text.New(wanted.x.name)
	if err != nil {
		return err
	}
	v, err := w.db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	first := wanted.at * SketchSize
	made := &madeSketch{Sketch: &text.Sketch{First: first}, whole: true}
	var buf []byte
	for number, content := range v.Contents(ctx, wanted.x.coll, first, first+SketchSize, &err) {
		var words text.Words
		buf, words = analyzer.AppendWords(buf[:0], "", content)
		if made.Add(number, words); int64(made.Bytes()) > room {
			made.whole = false
			break
		}
	}
	if err != nil {
		return err
	}
	made.Trim()
	if wanted.searched {
		made.used = time.Now()
	}
	own.mu.Lock()
	defer own.mu.Unlock()
	own.put(wanted.at, made)
	return nil
}

// sketchBytes returns the memory of all sketches. With drop, it first drops those that no search has used for long.
func (w *Indexes) sketchBytes(drop bool) (sum int64) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, c := range w.colls {
		for _, x := range c.all() {
			x.sketches.mu.Lock()
			for at, sketch := range x.sketches.made {
				if drop && time.Since(sketch.used) > sketchIdle {
					delete(x.sketches.made, at)
					continue
				}
				sum += int64(sketch.Bytes())
			}
			x.sketches.mu.Unlock()
		}
	}
	return sum
}

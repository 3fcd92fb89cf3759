package textindex

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// MarkDamaged makes the background goroutine rebuild the index of a collection.
func (w *Indexes) MarkDamaged(coll uint32) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c := w.colls[coll]; c != nil {
		c.damaged = true
		w.wake()
	}
}

// verifier compares one collection's index with its texts.
type verifier struct {
	View
	ctx        context.Context // a verifier lives for one call
	read       func(bytes int) error
	x          *Index
	record     *WordsRecord
	owners     map[snippet.Owner]*Counts // the stored counts, minus the texts seen so far
	tombstones *text.Tombstones
	buf        []byte
	// segments and texts are order-independent checksums of the postings of all segments: one computed from the stored
	// posting lists, the other from the texts.
	segments, texts uint64
}

func damaged(format string, args ...any) error {
	return fmt.Errorf(format+": %w", append(args, snippet.ErrCorrupt)...)
}

// Verify compares a collection's index with its texts. It calls read for each row, and stops at its error. The error is
// snippet.ErrCorrupt if the index is damaged.
func Verify(ctx context.Context, view View, c *snippet.Collection, read func(bytes int) error) error {
	build, record, err := builtIndex(ctx, view, c.ID)
	if err != nil || record == nil {
		return err // the first index is still being built
	}
	v := &verifier{View: view, ctx: ctx, read: read, x: &Index{coll: c.ID, build: build, name: record.Analyzer},
		record: record, owners: map[snippet.Owner]*Counts{}, tombstones: text.NewTombstones()}
	if err := v.counts(); err != nil {
		return err
	}
	oldTitles, err := v.Get(v.x.key(nil, rowOldTitles))
	if err != nil {
		return err
	}
	if oldTitles != nil {
		return nil // some postings come from old titles, so they can't be compared
	}
	if err := v.x.loadTombstones(v, v.tombstones); err != nil {
		return err
	}
	for _, segment := range record.Segments {
		if err := v.segment(segment); err != nil {
			return err
		}
	}
	return v.compare(c)
}

// builtIndex returns the record of a collection's complete index, or nil.
func builtIndex(ctx context.Context, v View, coll uint32) (build uint32, record *WordsRecord, err error) {
	lo, hi := appendCollection(nil, coll), appendCollection(nil, coll+1)
	for key, row := range v.All(ctx, lo, hi, &err) {
		if len(key) != 9 || key[8] != rowRecord { // the kind follows 4 bytes of collection and 4 of build
			continue
		}
		if record, err = parseRecord(row); err != nil {
			return 0, nil, err
		}
		if record.Complete && record.Version == text.Version {
			return binary.BigEndian.Uint32(key[4:]), record, nil
		}
	}
	return 0, nil, err
}

// counts reads the counts of the owners, and compares their sum with the total.
func (v *verifier) counts() error {
	var sum Counts
	var highest uint32
	numbers := map[uint32]bool{}
	lo, hi := v.x.key(nil, rowOwner), v.x.key(nil, rowOwner+1)
	var err error
	for key, row := range v.All(v.ctx, lo, hi, &err) {
		if err := v.read(len(key) + len(row)); err != nil {
			return err
		}
		o, _, _ := snippet.CutOwner(key[len(lo):])
		counts, err := parseCounts(row)
		if err != nil {
			return err
		}
		if numbers[counts.number] {
			return damaged("two owners have the number %d", counts.number)
		}
		numbers[counts.number] = true
		highest = max(highest, counts.number)
		v.owners[o] = &counts
		sum.add(counts)
	}
	if err != nil {
		return err
	}
	var total Counts
	row, err := v.Get(v.x.key(nil, rowTotal))
	if err == nil && row != nil {
		total, err = parseCounts(row)
	}
	if err != nil {
		return err
	}
	if highest > total.number { // it is lower if the last owner has no snippets left
		return damaged("an owner has the number %d, the total says %d", highest, total.number)
	}
	total.number = 0 // the highest owner number isn't a sum, so leave it out of the comparison
	if total != sum {
		return damaged("the owners have %+v, the total is %+v", sum, total)
	}
	return nil
}

// segment reads the postings of one segment.
func (v *verifier) segment(record *SegmentRecord) error {
	segment, err := v.x.openSegment(v, record)
	if err != nil {
		return err
	}
	var term string
	continues := false // more chunks of term must follow
	var merger text.Merger
	var words wordList
	for c := range v.x.allChunks(v.ctx, v, segment, &err) {
		if err := v.read(len(c.term) + len(c.postings)); err != nil {
			return err
		}
		// A search reads the last row of a term first, which says whether there are others.
		previousUnfinished := continues && string(c.term) != term
		wrongForm := c.last && (c.form == formLastChunk) != continues
		if previousUnfinished || wrongForm {
			return damaged("segment %d lacks rows of the term %q", segment.Id, c.term)
		}
		term = string(c.term)
		continues = !c.last
		if c.last {
			words.add(term)
		}
		if segment.rowTerm(term) != string(c.rowTerm) {
			return damaged("the term index of segment %d doesn't lead to the term %q", segment.Id, term)
		}
		if err := merger.Add(c.postings); err != nil {
			return corrupt(err)
		}
		for _, g := range merger.Take() {
			for _, p := range g.Postings {
				if p.Number < segment.From || p.Number >= segment.To {
					return damaged("segment %d has snippet %d, but covers %d to %d", segment.Id, p.Number,
						segment.From, segment.To)
				}
				if !v.tombstones.Has(p.Number, math.MaxUint64) {
					v.segments += uint64(p.Count) * v.hash(term, g.Owner, p.Number, p.Length)
				}
			}
		}
	}
	if err != nil {
		return err
	}
	if continues {
		return damaged("segment %d lacks rows of the term %q", segment.Id, term)
	}
	stored, found, err := v.x.readWordList(v.ctx, v, segment)
	if found && stored != string(words) {
		return damaged("the word list of segment %d differs from its terms", segment.Id)
	}
	return err
}

// hash returns the hash of one occurrence of a term in a snippet.
func (v *verifier) hash(term string, owner uint32, number uint64, length uint32) uint64 {
	v.buf = binary.BigEndian.AppendUint32(v.buf[:0], owner)
	v.buf = binary.BigEndian.AppendUint64(v.buf, number)
	v.buf = binary.BigEndian.AppendUint32(v.buf, length)
	v.buf = append(v.buf, term...)
	return xxhash.Sum64(v.buf)
}

// compare reads the texts and the keys of the vectors.
func (v *verifier) compare(c *snippet.Collection) error {
	numberOf := func(o snippet.Owner) (uint32, error) {
		if counts := v.owners[o]; counts != nil {
			return counts.number, nil
		}
		return 0, damaged("the owner %v has texts and no number", o)
	}
	err := v.x.texts(v.ctx, v, 0, math.MaxUint64, numberOf, func(t *Text, owner uint32, tokens text.Tokens) error {
		if v.tombstones.Has(t.Number, math.MaxUint64) {
			return damaged("the snippet %d is there, and marked as removed", t.Number)
		}
		v.owners[t.Owner].add(Counts{Snippets: -1, tokens: -int64(tokens.Count)})
		if t.Number < v.record.Covered { // later texts are in the delta, which isn't stored
			tokens.Each(func(term []byte, times uint32) {
				v.texts += uint64(times) * v.hash(string(term), owner, t.Number, uint32(tokens.Count))
			})
		}
		return v.read(tokens.Count)
	})
	if err != nil {
		return err
	}
	for o := range v.VectorOwners(v.ctx, c.ID, &err) {
		if v.owners[o] == nil {
			return damaged("the owner %v has vectors and no number", o)
		}
		v.owners[o].Embedded--
	}
	if err != nil {
		return err
	}
	for o, counts := range v.owners {
		// All texts and vectors have been subtracted, so only the owner's number may be left.
		counts.number = 0
		if *counts != (Counts{}) {
			return damaged("the counts of the owner %v are too high by %+v", o, *counts)
		}
	}
	if v.segments != v.texts {
		return damaged("the terms in the segments are not those of the texts")
	}
	return nil
}

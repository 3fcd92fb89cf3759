package textindex

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/text"
)

// ErrStale means that the indexes are newer than the view, so the search needs a newer one.
var ErrStale = errors.New("the view is too old for the index")

// Swaps grows with each new state of an index. If it is the same before a view is made and after Search and Text, these
// belong to the view (W2).
func (w *Indexes) Swaps() uint64 { return w.swaps.Load() }

// Search is the index of a collection as one search sees it.
type Search struct {
	// Counts are those of the searched owners together.
	Counts
	// Known are the searched owners that have ever had a document. It is nil if everybody's snippets are searched.
	Known []snippet.Owner

	indexes *Indexes
	r       Reader
	coll    *snippet.Collection
	x       *Index
	owners  *text.Owners // their numbers
	// sketched is the last result of sketch.
	lastSignatures *text.PhraseSignatures
}

// Search begins a search in a view, among some owners or, if there are none, among all. Errors include ErrStale and
// snippet.ErrIndexing.
func (w *Indexes) Search(r Reader, coll *snippet.Collection, owners []snippet.Owner) (*Search, error) {
	w.mu.RLock()
	c := w.colls[coll.ID]
	if c == nil { // the collection was deleted after the view was made
		w.mu.RUnlock()
		return nil, ErrStale
	}
	s := &Search{indexes: w, r: r, coll: coll, x: c.current}
	w.mu.RUnlock()
	if s.x == nil {
		return nil, snippet.ErrIndexing
	}
	return s, s.count(owners)
}

// count reads the counts of the searched owners.
func (s *Search) count(owners []snippet.Owner) error {
	if len(owners) == 0 {
		row, err := s.r.Get(s.x.key(nil, rowTotal))
		if err == nil && row != nil {
			s.Counts, err = parseCounts(row)
		}
		return err
	}
	var numbers []uint32
	s.Known = []snippet.Owner{}
	for _, o := range owners {
		if slices.Contains(s.Known, o) {
			continue
		}
		row, err := s.r.Get(s.x.ownerKey(nil, o))
		if err != nil {
			return err
		}
		if row == nil {
			continue
		}
		counts, err := parseCounts(row)
		if err != nil {
			return err
		}
		s.add(counts)
		s.Known = append(s.Known, o)
		numbers = append(numbers, counts.number)
	}
	s.owners = text.NewOwners(numbers)
	return nil
}

// Analyzer returns the name of the analyzer, which may not be the collection's while a new index is built.
func (s *Search) Analyzer() string { return s.x.name }

// Text returns the words of the view, whose last commit has the index at.
func (s *Search) Text(ctx context.Context, a *text.Analyzer, at uint64) *text.Index {
	state := s.x.state.Load()
	index := &text.Index{
		Analyzer:   a,
		Tombstones: state.tombstones,
		Position:   at,
		Snippets:   uint64(s.Snippets),
		Tokens:     uint64(max(s.tokens, 0)), // see Indexes.outdated
		Signatures: func(number uint64) *text.PhraseSignatures { return s.signatures(state.deltas, number) },
	}
	for _, segment := range state.segments {
		index.Parts = append(index.Parts, &segmentPart{Search: s, ctx: ctx, segment: segment})
	}
	for _, delta := range state.deltas {
		to := min(delta.First+uint64(delta.Snippets()), max(s.coll.NextSnippet, delta.First))
		index.Parts = append(index.Parts, &deltaPart{Delta: delta, search: s, to: to})
	}
	return index
}

// deltaPart is a delta as a search sees it.
type deltaPart struct {
	*text.Delta
	search *Search
	to     uint64 // stays the same while commits add texts
}

func (p *deltaPart) Numbers() (from, to uint64) { return p.First, p.to }

func (p *deltaPart) Postings(word string, memory *text.Arena) (text.PostingList, error) {
	return p.Delta.Postings(word, p.search.owners, p.search.coll.NextSnippet, memory), nil
}

func (p *deltaPart) TermsWithPrefix(prefix string) ([]string, error) {
	return p.Delta.TermsWithPrefix(prefix), nil
}

// segmentPart is a segment as a search sees it.
type segmentPart struct {
	*Search
	ctx     context.Context // the search's, which the part doesn't outlive
	segment *SegmentRecord
	key     []byte
}

func (p *segmentPart) Numbers() (from, to uint64) { return p.segment.From, p.segment.To }

func (p *segmentPart) Postings(word string, memory *text.Arena) (text.PostingList, error) {
	segment := segmentID{p.x.coll, p.x.build, p.segment.Id}
	if p.owners == nil {
		if list, ok := p.indexes.postings.get(segment, word); ok {
			return list, nil
		}
	}
	postings, err := p.read(word, memory.Scratch[:0])
	if err != nil {
		return text.PostingList{}, err
	}
	memory.Scratch = postings
	if p.owners == nil || len(p.owners.List()) > 1 {
		postings = text.Sorted(postings, p.segment.From, p.segment.To)
	}
	list := memory.List(postings)
	if p.owners == nil {
		p.indexes.postings.put(segment, p.segment, word, list)
	}
	return list, nil
}

// fewOwners is up to how many owners are looked up one by one.
const fewOwners = 16

// read appends the postings of a word.
func (p *segmentPart) read(word string, list []text.Posting) ([]text.Posting, error) {
	p.key = p.x.appendChunkKey(p.key[:0], p.segment.Id, word, ^uint32(0), ^uint64(0))
	row, err := p.r.Get(p.key)
	if err != nil || len(row) == 0 {
		return list, err
	}
	if row[0] == 0 {
		return p.chunk(row, list)
	}
	hi := append(append(p.x.segmentKey(nil, p.segment.Id), word...), 1)
	if p.owners == nil || len(p.owners.List()) > fewOwners {
		for _, row := range p.r.Few(p.x.appendChunkKey(nil, p.segment.Id, word, 0, 0), hi, &err) {
			if list, err = p.chunk(row, list); err != nil {
				return list, err
			}
		}
		return list, err
	}
	// A chunk's key says the last owner in it, whose postings may go on in the
	// next one. No chunk is read twice.
	from, covered := []byte(nil), uint32(0)
	for _, owner := range p.owners.List() {
		if owner < covered {
			continue
		}
		lo := p.x.appendChunkKey(nil, p.segment.Id, word, owner, 0)
		if bytes.Compare(lo, from) < 0 {
			lo = from
		}
		for key, row := range p.r.Few(lo, hi, &err) {
			from = append(bytes.Clone(key), 0)
			covered = binary.BigEndian.Uint32(key[len(key)-12:])
			if list, err = p.chunk(row, list); err != nil || covered > owner {
				break
			}
		}
		if err != nil {
			return list, err
		}
	}
	return list, nil
}

func (p *segmentPart) chunk(row []byte, list []text.Posting) ([]text.Posting, error) {
	list, err := text.DecodeChunk(row[1:], p.owners, list)
	if err != nil {
		return list, errors.Join(err, snippet.ErrCorrupt)
	}
	return list, nil
}

func (p *segmentPart) TermsWithPrefix(prefix string) ([]string, error) {
	lo := append(p.x.segmentKey(nil, p.segment.Id), prefix...)
	skip := len(lo) - len(prefix)
	var list []string
	var err error
	for key := range p.r.Keys(p.ctx, lo, append(bytes.Clone(lo), 0xFF), &err) { // no word has that byte
		word := string(key[skip : len(key)-13])
		if n := len(list); n == 0 || list[n-1] != word {
			list = append(list, word)
		}
	}
	return list, err
}

package storage

import (
	"bytes"
	"container/heap"
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// A listing of several owners is a k-way merge of the owners' own listings, so its cost doesn't depend on the size of
// the collection. Each owner's rows are copied in batches, because 1,000 open iterators would take too much memory.

// maxMergedRows bounds the rows that a merge holds for all owners together: some hundred KiB with usual ids.
const maxMergedRows = 4_096

// mergedRows yields the rows of the query's owners between l.lo and l.hi. It removes the owner from each key, so that
// the keys have the same form as l.lo and l.hi.
func (l *listing) mergedRows(ctx context.Context, s session, flags int, failed *error) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		runs := &runHeap{reverse: flags&scanReverse != 0}
		for _, owner := range l.q.Owners {
			run := l.newOwnerRun(owner, flags)
			*failed = run.refill(ctx, s)
			if *failed != nil {
				return
			}
			if len(run.batch) > 0 {
				heap.Push(runs, run)
			}
		}
		for runs.Len() > 0 {
			run := heap.Pop(runs).(*ownerRun)
			if !yield(run.batch[0].key, run.batch[0].value) {
				return
			}
			run.batch = run.batch[1:]
			*failed = run.refill(ctx, s)
			if *failed != nil {
				return
			}
			if len(run.batch) > 0 {
				heap.Push(runs, run)
			}
		}
	}
}

// ownerRun is one owner's input to the merge.
type ownerRun struct {
	listing *listing
	prefix  []byte // of the owner's rows
	lo, hi  []byte // the range that has not been read yet
	flags   int
	batch   []mergedRow
	// batchRows is the size of the next batch. It starts at the owner's share of a page, and doubles.
	batchRows int
	exhausted bool
}

type mergedRow struct{ key, value []byte }

func (l *listing) newOwnerRun(owner snippet.Owner, flags int) *ownerRun {
	prefix := snippet.AppendOwner(bytes.Clone(l.prefix), owner)
	withOwner := func(bound []byte) []byte {
		place, inside := bytes.CutPrefix(bound, l.prefix)
		if !inside { // the bound is the end of the listing
			return prefixEnd(prefix)
		}
		return slices.Concat(prefix, place)
	}
	return &ownerRun{
		listing: l, prefix: prefix, lo: withOwner(l.lo), hi: withOwner(l.hi), flags: flags,
		batchRows: l.q.Limit/len(l.q.Owners) + 2,
	}
}

// refill reads the next batch if the last one is used up. The batch stays empty at the end of the owner's rows.
func (r *ownerRun) refill(ctx context.Context, s session) (err error) {
	if len(r.batch) > 0 || r.exhausted {
		return nil
	}
	l := r.listing
	// An owner without documents costs a seek too.
	if err := l.turn.charge(ctx, 1); err != nil {
		return fmt.Errorf("storage: list documents: %w", err)
	}
	for key, value := range s.listingRows(ctx, r.lo, r.hi, r.flags, l.q.BySaved, &err) {
		r.batch = append(r.batch, mergedRow{slices.Concat(l.prefix, key[len(r.prefix):]), bytes.Clone(value)})
		if len(r.batch) < r.batchRows {
			continue
		}
		if r.flags&scanReverse != 0 {
			r.hi = bytes.Clone(key)
		} else {
			r.lo = append(bytes.Clone(key), 0) // the next possible key
		}
		r.batchRows = min(2*r.batchRows, maxMergedRows/len(l.q.Owners))
		return nil
	}
	r.exhausted = true
	return err
}

// runHeap is a heap whose top run holds the listing's next row. Every run in the heap has a non-empty batch.
type runHeap struct {
	runs    []*ownerRun
	reverse bool
}

func (h *runHeap) Len() int      { return len(h.runs) }
func (h *runHeap) Swap(i, j int) { h.runs[i], h.runs[j] = h.runs[j], h.runs[i] }
func (h *runHeap) Push(x any)    { h.runs = append(h.runs, x.(*ownerRun)) }

func (h *runHeap) Less(i, j int) bool {
	if h.reverse {
		i, j = j, i
	}
	return bytes.Compare(h.runs[i].batch[0].key, h.runs[j].batch[0].key) < 0
}

func (h *runHeap) Pop() any {
	last := h.runs[len(h.runs)-1]
	h.runs = h.runs[:len(h.runs)-1]
	return last
}

// pageOfOwnedIDs reads the page of a query that has both ids and owners.
func (l *listing) pageOfOwnedIDs(ctx context.Context, s session) (*snippet.ListPage, error) {
	p := l.newPager(ctx)
	from := string(l.lo[len(l.prefix):])
	for _, id := range l.q.IDs {
		if snippet.KeysEnd(id) <= from {
			continue
		}
		keys, err := l.possibleKeys(ctx, s, id)
		if err != nil {
			return nil, fmt.Errorf("storage: list documents: %w", err)
		}
		first, _ := slices.BinarySearch(keys, from)
		for _, key := range keys[first:] {
			d, err := readDocument(s, l.coll, key)
			if err != nil {
				return nil, fmt.Errorf("storage: list documents: %w", err)
			}
			if d == nil || !slices.Contains(l.q.Owners, d.Owner) {
				continue
			}
			if p.ends(func() []byte { return l.keyOf(d) }) {
				return &p.page, nil
			}
			if err := p.offer(ctx, d); err != nil {
				return nil, err
			}
		}
	}
	return &p.page, nil
}

// possibleKeys returns the sorted keys under which the owners may have a document with an id: at most one per owner.
func (l *listing) possibleKeys(ctx context.Context, s session, id string) ([]string, error) {
	keys, err := s.keysOfIDs(ctx, l.coll, []string{id}, len(l.q.Owners))
	if err != nil {
		return nil, err
	}
	if keys == nil {
		// Ids are unique only per owner, and more documents have this id than the query has owners. Building one key
		// for each of the query's owners is then cheaper.
		for _, owner := range l.q.Owners {
			keys = append(keys, snippet.DocumentKey(id, owner))
		}
		slices.Sort(keys)
	}
	return keys, l.turn.charge(ctx, 1+len(keys))
}

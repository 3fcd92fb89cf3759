package filterindex

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"
	"unsafe"

	"github.com/snipdb/snipdb/storage/snippet"
)

// A page in the order of a field would have to place every match. But rows never change, so they stay sorted. A page
// finds its cursor among the sorted rows by binary search, and places only the newer ones. The rows are sorted again
// when pages have placed as many as a sort would, so sorting at most doubles the work, whatever is written meanwhile.

const (
	// minSorted is the number of matches below which placing them all costs less than reading a page.
	minSorted = 256
	// maxOrderings bounds the orderings of all collections. The least recently used makes room.
	maxOrderings = 1024
	// A sort leaves 1/commitShare of the memory limit to the commits that grow the indexes meanwhile.
	commitShare = 16
	// After a sort has run out of memory or time, pages do the work of sortBackoff sorts before the next is tried.
	sortBackoff = 16
	// bytesPerReadPlace is the memory of an entry of sortedRows.read without its place.
	bytesPerReadPlace = 64
)

// sortedRows are the documents of a snapshot in one order. They serve that snapshot and all later ones.
type sortedRows struct {
	// at and end are the snapshot's position and its number of rows.
	at   uint64
	end  uint32
	rows []uint32
	// read has the places that the index lacks, such as those of long texts.
	read  map[uint32][]byte
	bytes int64
}

// orderingKey names an order of the documents of some owners, or of all. So an owner's page sorts only what it has.
type orderingKey struct {
	x      *index
	order  snippet.Order
	owners string
}

// ordering is the state of an order that pages have asked for. Indexes.mu guards it.
type ordering struct {
	sortedRows
	// placed counts the rows that pages have placed one by one since the last sort.
	placed  int
	sorting bool
	used    time.Time
}

// sorted returns the sorted rows for a page, of which there may be none. It sorts them if that is due. It never waits
// for another query's sort.
func (m *Matches) sorted(ctx context.Context, p *placer) sortedRows {
	if m.documents < minSorted || len(m.selector.IDs) > 0 {
		return sortedRows{}
	}
	var owners []byte
	for _, o := range m.selector.Owners {
		owners = snippet.AppendOwner(owners, o)
	}
	w := m.s.indexes
	key := orderingKey{m.s.x, p.page.Order, string(owners)}
	o, sorted := w.ordering(key)
	if sorted.at > m.s.at { // they lack the documents that have changed since this snapshot
		return sortedRows{}
	}
	if !w.beginSort(o, len(m.from(sorted.end)), m.inScope) {
		return sorted
	}
	// The page must have time left if the sort fails.
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	p.sorted = sorted // so that no document is read again
	fresh, reserved, err := p.sort(ctx, m.selector.Owners)

	w.mu.Lock()
	defer w.mu.Unlock()
	w.used -= reserved
	o.sorting = false
	o.placed = 0
	if err != nil {
		o.placed = -sortBackoff * m.inScope
		return sorted
	}
	if w.orderings[key] == o { // else it was evicted during the sort
		w.used += fresh.bytes - o.bytes
		o.sortedRows = fresh
	}
	return fresh
}

// sort sorts the documents of some owners, or all. reserved is the memory that it has counted, also if it fails.
func (p *placer) sort(ctx context.Context, owners []snippet.Owner) (_ sortedRows, reserved int64, _ error) {
	type placed struct {
		place []byte
		row   uint32
	}
	all, err := p.s.Select(ctx, &snippet.Selector{Owners: owners})
	if err != nil {
		return sortedRows{}, 0, err
	}
	sorted := sortedRows{at: p.s.at, end: p.s.rows, rows: all.list(), read: map[uint32][]byte{}}
	sorted.bytes = capBytes(sorted.rows)
	needed := sorted.bytes + int64(len(sorted.rows))*int64(unsafe.Sizeof(placed{}))
	var places []placed
	for some := range slices.Chunk(sorted.rows, checkEvery) {
		if err := p.s.indexes.reserveSort(ctx, needed-reserved); err != nil {
			return sortedRows{}, reserved, err
		}
		reserved = needed
		places = slices.Grow(places, len(sorted.rows)-len(places))
		for _, row := range some {
			place := bytes.Clone(p.known(row))
			wasRead := place == nil || p.sorted.read[row] != nil
			if place == nil {
				d, _, err := p.page.Read(string(p.s.id(row)))
				if err != nil {
					return sortedRows{}, reserved, err
				}
				place = p.order.AppendPlace(nil, d)
			}
			if wasRead {
				sorted.read[row] = place
				sorted.bytes += bytesPerReadPlace + capBytes(place)
				needed += bytesPerReadPlace
			}
			needed += capBytes(place)
			places = append(places, placed{place, row})
		}
	}
	if err := p.s.indexes.reserveSort(ctx, needed-reserved); err != nil {
		return sortedRows{}, reserved, err
	}
	slices.SortFunc(places, func(a, b placed) int { return bytes.Compare(a.place, b.place) })
	for i := range places {
		sorted.rows[i] = places[i].row
	}
	return sorted, needed, nil
}

// ordering returns the ordering of a key, with a copy of its rows.
func (w *Indexes) ordering(key orderingKey) (*ordering, sortedRows) {
	now := w.o.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	o := w.orderings[key]
	if o == nil {
		o = &ordering{}
		if len(w.orderings) == maxOrderings {
			w.evictOldestOrdering()
		}
		if !key.x.retired { // else the key would keep the index in memory
			w.orderings[key] = o
			w.used += key.bytes()
		}
	}
	o.used = now
	return o, o.sortedRows
}

func (k orderingKey) bytes() int64 {
	return int64(unsafe.Sizeof(k)+unsafe.Sizeof(ordering{})) + int64(len(k.order)+len(k.owners))
}

// beginSort counts the rows that a page would place, and reports whether it is to sort all rows instead.
func (w *Indexes) beginSort(o *ordering, unsorted, all int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	o.placed += unsorted
	due := o.placed >= all && !o.sorting
	o.sorting = o.sorting || due
	return due
}

// reserveSort counts more memory for a sort, and makes room for it at the cost of other orderings and idle indexes.
func (w *Indexes) reserveSort(ctx context.Context, bytes int64) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	headroom := w.o.LimitBytes / commitShare
	w.used += bytes + headroom
	fits := w.makeRoom(w.o.Now().Add(-idleAfter))
	w.used -= headroom
	if !fits {
		w.used -= bytes
		return errNoRoom
	}
	return nil
}

// evictOldestOrdering evicts the least recently used ordering that has rows or, at maxOrderings, any. It reports
// whether there was one. The caller holds w.mu.
func (w *Indexes) evictOldestOrdering() bool {
	var oldest *ordering
	for _, o := range w.orderings {
		worth := o.bytes > 0 || len(w.orderings) == maxOrderings
		if worth && (oldest == nil || o.used.Before(oldest.used)) {
			oldest = o
		}
	}
	w.evictOrderings(func(_ orderingKey, o *ordering) bool { return o == oldest })
	return oldest != nil
}

// evictOrderings evicts the orderings that match. The caller holds w.mu.
func (w *Indexes) evictOrderings(matches func(orderingKey, *ordering) bool) {
	maps.DeleteFunc(w.orderings, func(key orderingKey, o *ordering) bool {
		if !matches(key, o) {
			return false
		}
		w.used -= key.bytes() + o.bytes
		return true
	})
}

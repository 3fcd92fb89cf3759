package filterindex

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"math"
	"sync"
	"unsafe"

	"github.com/snipdb/snipdb/storage/snippet"
)

// index is the index of one collection. One goroutine at a time changes it.
type index struct {
	// since is the position of the view from which the index was loaded. It can't serve older views.
	since uint64
	seed  maphash.Seed
	// retired is set once the index is evicted or replaced. Indexes.mu guards it.
	retired bool

	// mu guards everything below. Queries hold it only to copy slice headers and to look up terms, never while they
	// evaluate a condition, so that no query delays a commit for long.
	mu sync.RWMutex
	columns
	// dead has a bit for each row that was replaced or deleted, and tombstones lists these rows in the order of
	// commits.
	dead       bitmap
	tombstones []tombstone
	fields     map[string]*field
	// dictionary maps a hash of field and value to the term. After a collision, a term has the next free hash.
	dictionary map[uint32]uint32
	// postings has the rows of each term, and lists those of the terms with more than one row.
	postings []posting
	lists    [][]uint32
	// indirectBytes is the memory of what the slices and maps above refer to.
	indirectBytes int64
	// frequent has the bitmaps of the frequent terms (frequent.go), and frequentBytes is their memory.
	frequent      map[uint32]*bitmaps
	frequentBytes int64
	// garbage is an estimate of the memory that only dead rows use.
	garbage int64
}

// columns are slices whose elements never change once they are appended. A copy of the struct can therefore be read
// without the lock.
type columns struct {
	// These have an element for each row. born is the index of the commit that made the row, and never decreases.
	born, ordinals   []uint64
	created, updated []int64
	renewed, expires []int64
	saved            []int64
	snippets         []span
	entryEnds        []uint32
	// entries has the terms of all rows, row after row. The first term of a row is its id.
	entries []uint32
	// spanLists has the snippets of the rows whose numbers are not consecutive.
	spanLists [][]span
	terms     []term
	values    []byte // of all terms
	// All snippet numbers are in [firstSnippet, endSnippet).
	firstSnippet, endSnippet uint64
	// firstExpiry is the earliest time at which a row expires, or 0 if none does.
	firstExpiry int64
}

// term is a distinct value of a field.
type term struct {
	sortKey float64
	// extent locates the value in columns.values. Its low lengthBits bits are the length, and the rest is the offset.
	extent uint64
	field  uint32
	scale  snippet.Scale
}

// field is a field of the metadata.
type field struct {
	id    uint32
	terms []uint32
	// keys has the sort key of each of terms, rounded, so that a range rejects most terms in one sequential pass over
	// little memory. It has NaN for the terms that are not on scale, which is that of the first term with a sort key.
	keys  []float32
	scale snippet.Scale
}

// The fields that are not in the metadata, and the id of the first field that is.
const (
	idField = iota // the document's key
	ownerField
	ownedIDField // the id in a key that has an owner
	firstField
)

// posting has the rows of a term, in ascending order. Most terms of a collection occur once, and need no list.
type posting struct {
	first [1]uint32
	list  uint32 // in index.lists, plus one; 0: first is the only row
}

// tombstone records the commit that replaced or deleted a row.
type tombstone struct {
	at  uint64
	row uint32
}

// Estimates of memory that unsafe.Sizeof can't tell.
const (
	bytesPerIndex      = 1024
	bytesPerField      = 120
	bytesPerBitmaps    = 80
	bytesPerDictionary = 16 // an entry of index.dictionary, with the free slots of the map
	bytesPerRow        = 7*8 + int64(unsafe.Sizeof(span(0))) + 4
	bytesPerEntry      = 4 + 4 // in columns.entries and in a posting list
)

// lengthBits is enough for the longest value of a term: a number that fills the metadata of a document.
const lengthBits = 20

func newIndex(since uint64) *index {
	return &index{
		since:      since,
		seed:       maphash.MakeSeed(),
		fields:     map[string]*field{},
		dictionary: map[uint32]uint32{},
		frequent:   map[uint32]*bitmaps{},
	}
}

func capBytes[T any](s []T) int64 { return int64(cap(s)) * int64(unsafe.Sizeof(*new(T))) }

// bytes returns the memory of the index. Only the goroutine that changes the index may call it.
func (x *index) bytes() int64 {
	return bytesPerIndex + x.indirectBytes + int64(cap(x.born))*bytesPerRow + capBytes(x.entries) +
		capBytes(x.spanLists) + capBytes(x.terms) + capBytes(x.values) + capBytes(x.dead) + capBytes(x.tombstones) +
		capBytes(x.postings) + capBytes(x.lists) + int64(len(x.dictionary))*bytesPerDictionary + x.frequentBytes
}

// appendCounted is append for a slice whose memory is counted in x.indirectBytes.
func appendCounted[T any](x *index, s []T, more ...T) []T {
	grown := append(s, more...)
	x.indirectBytes += capBytes(grown) - capBytes(s)
	return grown
}

// update is the new state of a document.
type update struct {
	document snippet.Document
	deleted  bool
	// added and removed are ascending snippet numbers. A number may be in both.
	added, removed []uint64
}

// apply applies the updates of the commit with index at. It stops once the index is above limitBytes, because metadata
// can take many times its size here. Such an index lacks updates, so the caller must drop it.
func (x *index) apply(updates []update, at uint64, limitBytes int64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for i := range updates {
		if x.bytes() > limitBytes {
			return
		}
		u := &updates[i]
		var snippets span
		var before, after uint32 = noRow, noRow
		if row, ok := x.liveRow(u.document.ID); ok {
			before = row
			snippets = x.snippets[row]
			x.kill(row, at)
		}
		if !u.deleted {
			after = uint32(len(x.born))
			x.appendRow(&u.document, x.changeSnippets(snippets, u.added, u.removed), at)
		}
		x.updateFrequent(before, after)
	}
}

// liveRow returns the newest version of a document, unless the document is deleted.
func (x *index) liveRow(id string) (row uint32, ok bool) {
	t, _, ok := x.lookup(idField, []byte(id))
	if !ok {
		return 0, false
	}
	rows := x.rowsOf(t)
	row = rows[len(rows)-1]
	return row, !x.dead.has(row)
}

// kill marks a row as dead from the commit with index at on, and counts its memory as garbage.
func (x *index) kill(row uint32, at uint64) {
	x.dead.add(row)
	x.tombstones = append(x.tombstones, tombstone{at, row})
	x.garbage += bytesPerRow + int64(unsafe.Sizeof(tombstone{})) + int64(len(x.termsOf(row)))*bytesPerEntry
	for _, t := range x.termsOf(row) {
		if x.postings[t].list == 0 { // no other row has the term, so the term is garbage too
			x.garbage += int64(unsafe.Sizeof(term{})+unsafe.Sizeof(posting{})) + bytesPerDictionary +
				int64(len(x.value(t)))
		}
	}
}

func (x *index) appendRow(d *snippet.Document, snippets span, at uint64) {
	row := uint32(len(x.born))
	x.born = append(x.born, at)
	x.ordinals = append(x.ordinals, d.FirstOrdinal())
	x.created = append(x.created, d.CreatedMs)
	x.updated = append(x.updated, d.UpdatedMs)
	x.renewed = append(x.renewed, d.RenewedMs)
	x.saved = append(x.saved, d.SavedMs())
	x.expires = append(x.expires, d.ExpiresMs)
	expiresFirst := x.firstExpiry == 0 || d.ExpiresMs < x.firstExpiry
	if d.ExpiresMs != 0 && expiresFirst {
		x.firstExpiry = d.ExpiresMs
	}
	x.snippets = append(x.snippets, snippets)
	if row%64 == 0 {
		x.dead = append(x.dead, 0)
	}
	x.addTerm(row, idField, []byte(d.ID))
	if snippet.KeyHasOwner(d.ID) {
		x.addTerm(row, ownedIDField, []byte(snippet.DocumentID(d.ID)))
	}
	if !d.Owner.IsZero() {
		var key [64]byte
		x.addTerm(row, ownerField, snippet.AppendOwner(key[:0], d.Owner))
	}
	for name, value := range snippet.Terms(d.Metadata) {
		f := x.fields[string(name)]
		if f == nil {
			f = &field{id: firstField + uint32(len(x.fields))}
			x.fields[string(name)] = f
			x.indirectBytes += bytesPerField + int64(len(name))
		}
		if t, isNew := x.addTerm(row, f.id, value); isNew {
			key, scale := value.SortKey()
			x.terms[t].sortKey = key
			x.terms[t].scale = scale
			// The first term with a sort key sets the field's scale. A key on another scale can't be compared with the
			// field's, and as NaN it is never rejected by inRange.
			f.scale = cmp.Or(f.scale, scale)
			if scale != f.scale {
				key = math.NaN()
			}
			f.terms = appendCounted(x, f.terms, t)
			f.keys = appendCounted(x, f.keys, roundKey(key))
		}
	}
	x.entryEnds = append(x.entryEnds, uint32(len(x.entries)))
}

// roundKey rounds a sort key. A greater key never becomes a smaller one.
func roundKey(key float64) float32 { return float32(min(max(key, -math.MaxFloat32), math.MaxFloat32)) }

// addTerm adds a value to the newest row, in both directions.
func (x *index) addTerm(row, field uint32, value []byte) (t uint32, isNew bool) {
	t, hash, found := x.lookup(field, value)
	if !found {
		t = uint32(len(x.terms))
		x.dictionary[hash] = t
		x.terms = append(x.terms, term{extent: uint64(len(x.values))<<lengthBits | uint64(len(value)), field: field})
		x.values = append(x.values, value...)
		x.postings = append(x.postings, posting{first: [1]uint32{row}})
		x.entries = append(x.entries, t)
		return t, true
	}
	rows := x.rowsOf(t)
	p := &x.postings[t]
	if rows[len(rows)-1] == row { // a list has the value twice
		return t, false
	}
	if p.list == 0 { // this is the term's second row
		x.lists = append(x.lists, appendCounted(x, nil, p.first[0]))
		p.list = uint32(len(x.lists))
	}
	x.lists[p.list-1] = appendCounted(x, x.lists[p.list-1], row)
	x.entries = append(x.entries, t)
	return t, false
}

// lookup returns the term of a value. If there is none, hash is free for it.
func (x *index) lookup(field uint32, value []byte) (t, hash uint32, found bool) {
	const golden = 0x9e3779b1 // spreads the same value of different fields
	for hash = uint32(maphash.Bytes(x.seed, value)) + field*golden; ; hash++ {
		t, found = x.dictionary[hash]
		if !found {
			return 0, hash, false
		}
		if x.terms[t].field == field && bytes.Equal(x.value(t), value) {
			return t, hash, true
		}
		// Another term has this hash, so try the next one (linear probing).
	}
}

// rowsOf returns the posting list of a term. The caller holds x.mu, but may read the result without it.
func (x *index) rowsOf(t uint32) []uint32 {
	if p := &x.postings[t]; p.list == 0 {
		return p.first[:]
	}
	return x.lists[x.postings[t].list-1]
}

func (c *columns) value(t uint32) []byte {
	extent := c.terms[t].extent
	return c.values[extent>>lengthBits:][:extent&(1<<lengthBits-1)]
}

// termsOf returns the terms of a row.
func (c *columns) termsOf(row uint32) []uint32 {
	start := uint32(0)
	if row > 0 {
		start = c.entryEnds[row-1]
	}
	return c.entries[start:c.entryEnds[row]]
}

func (c *columns) id(row uint32) []byte { return c.value(c.termsOf(row)[0]) }

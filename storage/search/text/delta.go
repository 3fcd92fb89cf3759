package text

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
)

// Delta is the in-memory inverted index of the snippets that are in no segment yet. One goroutine adds snippets while
// others read. A reader must limit itself to snippets below a number that it knows to be completely added.
type Delta struct {
	// First is the lowest possible snippet number.
	First uint64

	// mu guards the slices below. They are append-only, so readers only need mu to look up a term and to copy a slice
	// header.
	mu sync.RWMutex
	// terms are in order of their first appearance. slots is a hash table with linear probing: a slot holds an index in
	// terms plus one, or 0 if it is free. Its length is a power of two.
	terms []deltaTerm
	slots []uint32
	// snippets has an element for each number from First on. Numbers without a snippet have a zero element.
	snippets   []snippet
	added      []uint32 // the indexes in snippets that do hold a snippet
	entries    int
	signatures PhraseSignatures

	// The rest is scratch space for Add. title has the encoded tokens of the previous snippet's title, and titleTerms
	// their indexes in terms. seen lists the distinct terms of the snippet that is being added.
	title      []byte
	titleTerms []uint32
	seen       []uint32
	// prefetched is never read. prefetch writes it so that the compiler can't optimize its memory loads away.
	prefetched byte
}

// deltaTerm is a term with its posting list. It fills exactly one cache line.
type deltaTerm struct {
	key
	text    string
	entries []entry // ascending
	// count is the term's frequency in the snippet that is being added.
	count     uint32
	signature byte
}

// key lets terms be compared as two integers. For a short term it holds the term's bytes, with the length in the last
// byte. For a term that doesn't fit, it holds a hash and longTerm.
type key struct{ low, high uint64 }

const longTerm = 1 << 63

// The seeds are random, to prevent hash flooding. They are never changed after initialization.
var (
	seed  = maphash.MakeSeed()
	seeds = key{rand.Uint64(), rand.Uint64()}
)

// masks[n] keeps the first n bytes of a key.
var masks = func() (all [padding]key) {
	for n := range all {
		all[n] = key{1<<(8*n) - 1, 1<<(8*max(n-8, 0)) - 1}
	}
	return all
}()

// keyOf returns the key of a term. The capacity of text must be at least padding.
func keyOf(text []byte) key {
	n := len(text)
	if n >= padding {
		return key{maphash.Bytes(seed, text), longTerm}
	}
	text = text[:padding]
	return key{
		binary.LittleEndian.Uint64(text) & masks[n].low,
		binary.LittleEndian.Uint64(text[8:])&masks[n].high | uint64(n)<<56,
	}
}

func (k key) hash() uint32 {
	high, low := bits.Mul64(k.low^seeds.low, k.high^seeds.high)
	return uint32((high ^ low) * 0x9e3779b97f4a7c15 >> 32)
}

// entry is a posting: an index into snippets, and the term's frequency in that snippet.
type entry struct{ at, count uint32 }

type snippet struct{ owner, length uint32 }

// NewDelta returns an empty index of the snippets from first on.
func NewDelta(first uint64) *Delta {
	return &Delta{First: first, slots: make([]uint32, 64), signatures: PhraseSignatures{First: first}}
}

// find returns the slot of a term, or the free slot where the term belongs.
func (d *Delta) find(text []byte, k key) *uint32 {
	for at := k.hash(); ; at++ {
		slot := &d.slots[at&uint32(len(d.slots)-1)]
		if *slot == 0 {
			return slot
		}
		if w := &d.terms[*slot-1]; w.key == k && (k.high != longTerm || w.text == string(text)) {
			return slot
		}
	}
}

// intern returns the index in terms of a token from cutToken, and adds the term if it is new.
func (d *Delta) intern(text []byte, k key) uint32 {
	slot := d.find(text, k)
	if *slot == 0 {
		d.terms = append(d.terms, deltaTerm{key: k, text: string(text), signature: termHash(text)})
		*slot = uint32(len(d.terms))
		if 2*len(d.terms) > len(d.slots) {
			d.grow()
		}
		return uint32(len(d.terms) - 1)
	}
	return *slot - 1
}

// grow doubles the hash table.
func (d *Delta) grow() {
	d.slots = make([]uint32, 2*len(d.slots))
	for i := range d.terms {
		*d.find([]byte(d.terms[i].text), d.terms[i].key) = uint32(i + 1)
	}
}

// Add indexes a snippet. The numbers must ascend.
func (d *Delta) Add(number uint64, owner uint32, tokens Tokens) {
	d.mu.Lock()
	defer d.mu.Unlock()
	at := uint32(number - d.First)
	for uint32(len(d.snippets)) < at {
		d.snippets = append(d.snippets, snippet{})
	}
	d.snippets = append(d.snippets, snippet{owner: owner, length: uint32(tokens.Count)})
	d.added = append(d.added, at)
	if !bytes.Equal(tokens.title, d.title) {
		d.title, d.titleTerms = append(d.title[:0], tokens.title...), d.titleTerms[:0]
		for b := tokens.title; len(b) > padding; {
			var text []byte
			text, _, b = cutToken(b)
			d.titleTerms = append(d.titleTerms, d.intern(text, keyOf(text)))
		}
	}
	seen := d.seen[:0]
	d.signatures.skipTo(number)
	d.signatures.hashes = reserve(d.signatures.hashes, tokens.Count)
	var buffer [prefetchGroup]keyedToken
	for b := tokens.b; len(b) > padding; {
		var group []keyedToken
		group, b = cutTokens(b, &buffer)
		d.prefetch(group)
		for j := range group {
			i := d.intern(group[j].text, group[j].key)
			seen = d.terms[i].see(seen, i, 1)
			if group[j].plain {
				d.signatures.hashes = append(d.signatures.hashes, d.terms[i].signature)
			}
		}
	}
	d.signatures.skipTo(number + 1)
	for _, i := range d.titleTerms {
		seen = d.terms[i].see(seen, i, tokens.titleBoost)
	}
	for _, i := range seen {
		w := &d.terms[i]
		w.entries, w.count = append(reserve(w.entries, 1), entry{at: at, count: w.count}), 0
	}
	d.seen, d.entries = seen, d.entries+len(seen)
}

// prefetchGroup is how many tokens Add looks up together.
const prefetchGroup = 32

// keyedToken is a token on its way into the delta.
type keyedToken struct {
	key
	text  []byte
	plain bool
}

// cutTokens decodes up to prefetchGroup tokens from b, which is encoded like Tokens.b, into group. It returns these
// tokens and the rest of b.
func cutTokens(b []byte, group *[prefetchGroup]keyedToken) (tokens []keyedToken, rest []byte) {
	n := 0
	for ; n < len(group) && len(b) > padding; n++ {
		t := &group[n]
		t.text, t.plain, b = cutToken(b)
		t.key = keyOf(t.text)
	}
	return group[:n], b
}

// prefetch pulls the tokens' hash table slots, and then their terms, into the CPU cache (group prefetching). Otherwise
// each lookup would wait for two cache misses in a row. No branch here depends on a loaded value, so the CPU overlaps
// the misses of all tokens.
func (d *Delta) prefetch(tokens []keyedToken) {
	if len(d.terms) == 0 {
		return
	}
	var indexes [prefetchGroup]uint32
	for i := range tokens {
		slot := d.slots[tokens[i].hash()&uint32(len(d.slots)-1)]
		indexes[i] = max(slot, 1) - 1
	}
	var sum byte
	for _, i := range indexes[:len(tokens)] {
		sum += d.terms[i].signature
	}
	d.prefetched = sum
}

// reserve returns the list with capacity for n more elements. It doubles the capacity, because append grows long slices
// so slowly that it would copy each element five times in all.
func reserve[T any](list []T, n int) []T {
	if len(list)+n <= cap(list) {
		return list
	}
	return slices.Grow(list, max(len(list), n))
}

// see adds times to the term's count, and appends the term's index to seen on its first occurrence in the snippet. It
// is written to compile without a branch.
func (w *deltaTerm) see(seen []uint32, index, times uint32) []uint32 {
	n := len(seen)
	seen = append(seen, index)
	if w.count == 0 {
		n++
	}
	w.count += times
	return seen[:n]
}

// Signatures returns the phrase signatures of the texts added so far.
func (d *Delta) Signatures() *PhraseSignatures {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return new(d.signatures)
}

// Snippets returns how many numbers the delta covers.
func (d *Delta) Snippets() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return len(d.snippets)
}

// Bytes returns the approximate memory of the delta.
func (d *Delta) Bytes() int {
	d.mu.RLock()
	defer d.mu.RUnlock()
	const perTerm = 100 // its slots, the deltaTerm, and the text
	return len(d.snippets)*8 + len(d.added)*4 + d.entries*12 + len(d.terms)*perTerm + d.signatures.Bytes()
}

// DeltaRange is a Part that has some snippets of a delta. It belongs to one search.
type DeltaRange struct {
	*Delta
	from, to uint64
	owners   *Owners
	// owned lists the owners' snippets in the range, as indexes into Delta.snippets. It is built on first use.
	owned []uint32
}

// Range returns the owners' snippets with numbers in [from, to). These must be completely added, and
// First <= from <= to <= First+Snippets().
func (d *Delta) Range(from, to uint64, owners *Owners) *DeltaRange {
	return &DeltaRange{Delta: d, from: from, to: to, owners: owners}
}

// Numbers implements Part.
func (r *DeltaRange) Numbers() (from, to uint64) { return r.from, r.to }

// Postings implements Part. The list is built in the arena.
func (r *DeltaRange) Postings(term string, arena *Arena) (PostingList, error) {
	return arena.Read(term, r.appendPostings)
}

// appendPostings appends the postings of a single term.
func (r *DeltaRange) appendPostings(postings []Posting, term string) ([]Posting, error) {
	text := append(make([]byte, 0, padding), term...)
	r.mu.RLock()
	var entries []entry
	if slot := *r.find(text, keyOf(text)); slot > 0 {
		entries = r.terms[slot-1].entries
	}
	snippets := r.snippets
	r.mu.RUnlock()
	from, to := uint32(r.from-r.First), uint32(r.to-r.First)
	if n := len(entries); n > 0 && entries[n-1].at >= to {
		entries = entries[:seek(entries, to)]
	}
	entries = entries[seek(entries, from):]

	add := func(e entry) {
		postings = append(postings, Posting{r.First + uint64(e.at), e.count, snippets[e.at].length})
	}
	// Finding the owners' snippets takes a pass over the range, which only a common term justifies.
	if r.owners != nil && r.owned == nil && len(entries) > int(to-from)/32 {
		r.owned = ownedBy(r.owners, snippets[:to], from)
	}
	if r.owned != nil && len(entries) > seekCost*len(r.owned) {
		for _, at := range r.owned {
			entries = entries[seek(entries, at):]
			if len(entries) > 0 && entries[0].at == at {
				add(entries[0])
			}
		}
	} else {
		for _, e := range entries {
			if r.owners.Has(snippets[e.at].owner) {
				add(e)
			}
		}
	}
	return postings, nil
}

// ownedBy returns the indexes of the owners' snippets, from an index on. The result is never nil.
func ownedBy(owners *Owners, snippets []snippet, from uint32) []uint32 {
	owned, list := make([]uint32, 0, 32), owners.List()
	if len(list) == 0 {
		return owned
	}
	lowest, width := list[0], list[len(list)-1]-list[0]
	for at := int(from); at < len(snippets); at++ {
		// With a single owner, the range check rejects all other snippets.
		if owner := snippets[at].owner; owner-lowest <= width && owners.Has(owner) {
			owned = append(owned, uint32(at))
		}
	}
	return owned
}

// seekCost is how many entries can be scanned in the time of one seek.
const seekCost = 16

// seek returns the index of the first entry whose snippet is at or after the given one, by galloping search.
func seek(entries []entry, at uint32) int {
	end := 1
	for end < len(entries) && entries[end].at < at {
		end *= 2
	}
	low, high := end/2, min(end, len(entries))
	for low < high {
		if middle := (low + high) / 2; entries[middle].at < at {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low
}

// TermsWithPrefix implements Part. It may return terms that only occur outside the range.
func (r *DeltaRange) TermsWithPrefix(prefix string) ([]string, error) {
	return r.Delta.TermsWithPrefix(prefix), nil
}

// TermsWithPrefix returns the terms that begin with a prefix, sorted.
func (d *Delta) TermsWithPrefix(prefix string) []string {
	d.mu.RLock()
	terms := d.terms
	d.mu.RUnlock()
	var list []string
	for i := range terms {
		if strings.HasPrefix(terms[i].text, prefix) {
			list = append(list, terms[i].text)
		}
	}
	slices.Sort(list)
	return list
}

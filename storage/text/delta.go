package text

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/maphash"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
)

// Delta is the index of snippets that are in no segment yet. One goroutine adds snippets while
// others read. A reader must only ask for snippets below a number that it knows to be complete.
type Delta struct {
	// First is the lowest possible snippet number.
	First uint64

	// mu guards the slices below. Existing snippets, words and entries never change, so readers only
	// need mu to copy a slice header.
	mu sync.RWMutex
	// words are in order of their first appearance. places is a hash table: for each word, one more
	// than its index in words; 0 is a free place. Its length is a power of two.
	terms []deltaTerm
	slots []uint32
	// snippets has an element for each number from First on. Numbers without a snippet have no
	// words.
	snippets   []snippet
	entries    int
	signatures PhraseSignatures

	// Only Add uses what follows. title has the words of the last snippet's title, as in Words, and titleWords their
	// indexes in words. seen are those of the snippet that is added, each once.
	title      []byte
	titleTerms []uint32
	seen       []uint32
}

// word fills one line of the processor's cache.
type deltaTerm struct {
	key
	text    string
	entries []entry // ascending
	// count is how often it is in the snippet that is added.
	count     uint32
	signature byte
}

// key has the bytes of a word and, in the last one, their number. Of a word that doesn't fit, it has a hash and
// longWord.
type key struct{ low, high uint64 }

const longTerm = 1 << 63

// The seeds are random, so that no texts can be made whose words all have the same place.
var (
	seed  = maphash.MakeSeed()
	seeds = key{rand.Uint64(), rand.Uint64()}
)

// masks keep the bytes of a short word, by its length.
var masks = func() (all [padding]key) {
	for n := range all {
		all[n] = key{1<<(8*n) - 1, 1<<(8*max(n-8, 0)) - 1}
	}
	return all
}()

// keyOf returns the key of a word with a capacity of padding or more.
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

// entry is a posting: an index into snippets, and how often the word is in that snippet.
type entry struct{ at, count uint32 }

type snippet struct{ owner, length uint32 }

// NewDelta returns an empty index of the snippets from first on.
func NewDelta(first uint64) *Delta {
	return &Delta{First: first, slots: make([]uint32, 64), signatures: PhraseSignatures{First: first}}
}

// find returns the place of a word, or the free one where it belongs.
func (d *Delta) find(text []byte, k key) *uint32 {
	for at := k.hash(); ; at++ {
		place := &d.slots[at&uint32(len(d.slots)-1)]
		if *place == 0 {
			return place
		}
		if w := &d.terms[*place-1]; w.key == k && (k.high != longTerm || w.text == string(text)) {
			return place
		}
	}
}

// word returns the index of a word from cutWord, and adds it if it is new.
func (d *Delta) intern(text []byte) uint32 {
	k := keyOf(text)
	place := d.find(text, k)
	if *place == 0 {
		d.terms = append(d.terms, deltaTerm{key: k, text: string(text), signature: termHash(text)})
		*place = uint32(len(d.terms))
		if 2*len(d.terms) > len(d.slots) {
			d.grow()
		}
		return uint32(len(d.terms) - 1)
	}
	return *place - 1
}

// grow doubles the hash table.
func (d *Delta) grow() {
	d.slots = make([]uint32, 2*len(d.slots))
	for i := range d.terms {
		*d.find([]byte(d.terms[i].text), d.terms[i].key) = uint32(i + 1)
	}
}

// Add indexes a snippet. The numbers must ascend.
func (d *Delta) Add(number uint64, owner uint32, words Tokens) {
	d.mu.Lock()
	defer d.mu.Unlock()
	at := uint32(number - d.First)
	for uint32(len(d.snippets)) < at {
		d.snippets = append(d.snippets, snippet{})
	}
	d.snippets = append(d.snippets, snippet{owner: owner, length: uint32(words.Count)})
	if !bytes.Equal(words.title, d.title) {
		d.title, d.titleTerms = append(d.title[:0], words.title...), d.titleTerms[:0]
		for b := words.title; len(b) > padding; {
			var text []byte
			text, _, b = cutToken(b)
			d.titleTerms = append(d.titleTerms, d.intern(text))
		}
	}
	seen := d.seen[:0]
	d.signatures.skipTo(number)
	d.signatures.hashes = reserve(d.signatures.hashes, words.Count)
	for b := words.b; len(b) > padding; {
		text, plain, rest := cutToken(b)
		i := d.intern(text)
		seen, b = d.terms[i].see(seen, i, 1), rest
		if plain {
			d.signatures.hashes = append(d.signatures.hashes, d.terms[i].signature)
		}
	}
	d.signatures.skipTo(number + 1)
	for _, i := range d.titleTerms {
		seen = d.terms[i].see(seen, i, words.titleBoost)
	}
	for _, i := range seen {
		w := &d.terms[i]
		w.entries, w.count = append(reserve(w.entries, 1), entry{at: at, count: w.count}), 0
	}
	d.seen, d.entries = seen, d.entries+len(seen)
}

// room returns a list with room for n more. It doubles the capacity: append would copy a long list five times in all.
func reserve[T any](list []T, n int) []T {
	if len(list)+n <= cap(list) {
		return list
	}
	return slices.Grow(list, max(len(list), n))
}

// see counts a word so many times, and appends its index the first time. It is written so that it needs no branch.
func (w *deltaTerm) see(seen []uint32, index, times uint32) []uint32 {
	n := len(seen)
	seen = append(seen, index)
	if w.count == 0 {
		n++
	}
	w.count += times
	return seen[:n]
}

// Sketch returns the sketch of the texts so far.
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
	const perWord = 100 // its places in the hash table, the word, the slice
	return len(d.snippets)*8 + d.entries*12 + len(d.terms)*perWord + d.signatures.Bytes()
}

// Postings returns the postings of a word for the owners' snippets below a number.
func (d *Delta) Postings(word string, owners *Owners, below uint64, memory *Arena) PostingList {
	text := append(make([]byte, 0, padding), word...)
	d.mu.RLock()
	var entries []entry
	if place := *d.find(text, keyOf(text)); place > 0 {
		entries = d.terms[place-1].entries
	}
	snippets := d.snippets
	d.mu.RUnlock()
	before := memory.size()
	for _, e := range entries {
		number := d.First + uint64(e.at)
		if number >= below {
			break
		}
		if s := snippets[e.at]; owners.Has(s.owner) {
			memory.add(before, Posting{Number: number, Count: e.count, Length: s.length})
		}
	}
	return memory.since(before)
}

// WordsWith returns the words with a prefix, sorted.
func (d *Delta) TermsWithPrefix(prefix string) []string {
	d.mu.RLock()
	words := d.terms
	d.mu.RUnlock()
	var list []string
	for i := range words {
		if strings.HasPrefix(words[i].text, prefix) {
			list = append(list, words[i].text)
		}
	}
	slices.Sort(list)
	return list
}

// Each calls fn for each word, in order, with its postings grouped by owner. Nothing may be added
// afterwards. fn must not keep the groups.
func (d *Delta) Each(fn func(word string, groups []Group) error) error {
	all := make([]*deltaTerm, len(d.terms))
	for i := range all {
		all[i] = &d.terms[i]
	}
	slices.SortFunc(all, func(a, b *deltaTerm) int { return strings.Compare(a.text, b.text) })
	// The snippets are sorted by owner once. Then the postings of each word only need to follow that order.
	var byOwner []uint32 // not the numbers without a snippet, which may be millions
	turns := make([]uint32, len(d.snippets))
	for _, w := range all {
		for _, e := range w.entries {
			if turns[e.at] == 0 {
				byOwner, turns[e.at] = append(byOwner, e.at), 1
			}
		}
	}
	slices.SortFunc(byOwner, func(a, b uint32) int {
		return cmp.Or(cmp.Compare(d.snippets[a].owner, d.snippets[b].owner), cmp.Compare(a, b))
	})
	for turn, at := range byOwner {
		turns[at] = uint32(turn)
	}
	var flat []Posting
	var groups []Group
	for _, w := range all {
		flat, groups = flat[:0], groups[:0]
		for _, e := range w.entries {
			flat = append(flat, Posting{Number: uint64(turns[e.at]), Count: e.count})
		}
		sorted, first := Sorted(flat, 0, uint64(len(byOwner))), 0
		for i := range sorted {
			at := byOwner[sorted[i].Number]
			s := d.snippets[at]
			sorted[i].Number, sorted[i].Length = d.First+uint64(at), s.length
			if i+1 == len(sorted) || d.snippets[byOwner[sorted[i+1].Number]].owner != s.owner {
				groups, first = append(groups, Group{Owner: s.owner, Postings: sorted[first : i+1]}), i+1
			}
		}
		if err := fn(w.text, groups); err != nil {
			return err
		}
	}
	return nil
}

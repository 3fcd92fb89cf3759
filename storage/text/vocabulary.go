package text

import (
	"hash/maphash"
	"iter"
	"math"
	"slices"
	"sync"
	"unicode"
	"unicode/utf8"
)

// Vocabulary is a set of the words of an index. It finds the other forms of a word (forms.go), and the words that are
// one edit away from it (typos.go). It is safe for concurrent use.
//
// It only proposes terms. It may have words that no snippet has any more, and it has the words of all owners, so
// nothing that a search returns may depend on a word that isn't in the posting lists of the searched owners.
//
// It has no pointers for the garbage collector to follow, and takes about 80 bytes a word.
type Vocabulary struct {
	mu sync.RWMutex
	// text has all words, one after the other, and ends the end of each. A word's id is its index in ends.
	text []byte
	ends []uint32
	// stems has the stemHash of each word. stemmer is nil if the analyzer has stemmed the words already.
	stems   []uint64
	stemmer *stemmer

	byWord, byStem hashChains
	// A word is also indexed by its length with its first half, and by its length with its second half (see halves).
	byHalf [2]hashChains
}

// NewVocabulary returns an empty vocabulary for the terms of an analyzer.
func NewVocabulary(analyzer string) *Vocabulary {
	v := &Vocabulary{}
	if stemmers[analyzer] == nil {
		v.stemmer = newStemmer()
	}
	return v
}

// maxWordLetters is the length of the longest word in a vocabulary. Longer terms are encoded values.
const maxWordLetters = 40

// wordLength returns the number of letters of a term that belongs in a vocabulary, and otherwise 0. Such a term has no
// digits or symbols, and is in a script with spaces between words.
func wordLength(term string) (letters int) {
	for _, r := range term {
		if r < 'a' || r > 'z' {
			if class := classOf(r); class != letter && class != joiner || unicode.IsNumber(r) {
				return 0
			}
		}
		letters++
	}
	if letters < 2 || letters > maxWordLetters {
		return 0
	}
	return letters
}

// Add adds a term, unless it is no word or is there already.
func (v *Vocabulary) Add(term string) {
	letters := wordLength(term)
	if letters == 0 {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if _, found := v.find(term); found || uint64(len(v.text)+len(term)) > math.MaxUint32 {
		return
	}
	v.text = append(v.text, term...)
	v.ends = append(v.ends, uint32(len(v.text)))
	v.byWord.add(hashOf(term, 0))
	for side, half := range halves(term, letters) {
		v.byHalf[side].add(hashOf(half, letters))
	}
	if v.stemmer != nil {
		stem := v.stemmer.stemHash(term)
		v.stems = append(v.stems, stem)
		v.byStem.add(uint32(stem))
	}
}

// AddDelta adds the terms of a delta, except for the first skip terms that the delta got. It returns how many terms the
// delta had, which is the skip for the next call.
func (v *Vocabulary) AddDelta(d *Delta, skip int) int {
	d.mu.RLock()
	terms := d.terms
	d.mu.RUnlock()
	for i := skip; i < len(terms); i++ {
		v.Add(terms[i].text)
	}
	return len(terms)
}

// Bytes returns the memory that the vocabulary takes.
func (v *Vocabulary) Bytes() int {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return cap(v.text) + 4*cap(v.ends) + 8*cap(v.stems) +
		v.byWord.bytes() + v.byStem.bytes() + v.byHalf[0].bytes() + v.byHalf[1].bytes()
}

// word returns the word with an id. The caller holds mu.
func (v *Vocabulary) word(id uint32) []byte {
	if id == 0 {
		return v.text[:v.ends[0]]
	}
	return v.text[v.ends[id-1]:v.ends[id]]
}

// find returns the id of a word. The caller holds mu.
func (v *Vocabulary) find(word string) (id uint32, found bool) {
	for id := range v.byWord.with(hashOf(word, 0)) {
		if string(v.word(id)) == word {
			return id, true
		}
	}
	return 0, false
}

func (v *Vocabulary) has(word string) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	_, found := v.find(word)
	return found
}

// neighbours returns the words that are one edit away from a word, sorted.
func (v *Vocabulary) neighbours(word string) []string {
	v.mu.RLock()
	defer v.mu.RUnlock()
	var list []string
	n := utf8.RuneCountInString(word)
	for letters := n - 1; letters <= n+1; letters++ {
		for side, half := range halves(word, letters) {
			for id := range v.byHalf[side].with(hashOf(half, letters)) {
				if other := v.word(id); oneEditApart(word, other) {
					list = append(list, string(other))
				}
			}
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// halves returns as many letters from the beginning and from the end of s as the two halves of a word with the given
// length have. One letter of such a word lies between its halves, so that no edit changes both, not even a
// transposition. A word that is one edit away from s therefore has one of the results as its half.
func halves(s string, letters int) [2]string {
	head, tail := 0, len(s)
	for range letters / 2 {
		_, size := utf8.DecodeRuneInString(s[head:])
		head += size
	}
	for range (letters - 1) / 2 {
		_, size := utf8.DecodeLastRuneInString(s[:tail])
		tail -= size
	}
	return [2]string{s[:head], s[tail:]}
}

// hashOf hashes a string together with a number.
func hashOf(s string, n int) uint32 { return uint32(maphash.String(seed, s)) + uint32(n)*0x9e3779b9 }

// hashChains is a hash table with chaining that maps a hash to the ids with that hash. Ids count up from 0.
type hashChains struct {
	// heads and link.next hold an id plus one, or 0 at the end of a chain. The length of heads is a power of two.
	heads []uint32
	links []link // by id
}

type link struct{ hash, next uint32 }

// add adds the next id.
func (c *hashChains) add(hash uint32) {
	c.links = append(c.links, link{hash: hash})
	first := len(c.links) - 1
	if len(c.links) > len(c.heads) {
		c.heads, first = make([]uint32, max(2*len(c.heads), 16)), 0
	}
	for id := first; id < len(c.links); id++ {
		head := &c.heads[c.links[id].hash&uint32(len(c.heads)-1)]
		c.links[id].next, *head = *head, uint32(id+1)
	}
}

// with yields the ids with a hash.
func (c *hashChains) with(hash uint32) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		if len(c.heads) == 0 {
			return
		}
		for next := c.heads[hash&uint32(len(c.heads)-1)]; next != 0; next = c.links[next-1].next {
			if c.links[next-1].hash == hash && !yield(next-1) {
				return
			}
		}
	}
}

func (c *hashChains) bytes() int { return 4*cap(c.heads) + 8*cap(c.links) }

// oneEditApart reports whether exactly one edit turns a into b.
func oneEditApart(a string, b []byte) bool {
	same := commonPrefix(a, b)
	a, b = a[same:], b[same:]
	x, sizeX := utf8.DecodeRuneInString(a)
	y, sizeY := utf8.DecodeRune(b)
	switch {
	case sizeX+sizeY == 0:
		return false
	case a[sizeX:] == string(b[sizeY:]), a[sizeX:] == string(b), a == string(b[sizeY:]):
		return true
	case len(a) != len(b) || len(a) < sizeX+sizeY || a[sizeX+sizeY:] != string(b[sizeX+sizeY:]):
		return false
	}
	secondX, _ := utf8.DecodeRuneInString(a[sizeX:])
	secondY, _ := utf8.DecodeRune(b[sizeY:])
	return secondX == y && secondY == x
}

// commonPrefix returns the length in bytes of the letters with which both a and b begin.
func commonPrefix(a string, b []byte) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	for n > 0 && n < len(a) && !utf8.RuneStart(a[n]) {
		n--
	}
	return n
}

package text

import (
	"math"
	"math/rand/v2"
	"slices"
	"sync"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// Vocabulary is a set of the words of an index. It finds the other forms of a word (forms.go), and the words that are
// one edit away from it (typos.go). It is safe for concurrent use.
//
// It only proposes terms. It may have words that no snippet has any more, and the words of other owners, so
// nothing that a search returns may depend on a word that isn't in the posting lists of the searched owners.
//
// It has no pointers for the garbage collector to follow, and takes about 60 bytes a word.
type Vocabulary struct {
	mu    sync.RWMutex
	words termTable
	// stems has the lexicon.StemHash of each word. It is empty if the analyzer has stemmed the words already.
	stems   []uint64
	stemmed bool
	byStem  hashChains
	// alphabet has the letters of all words, sorted.
	alphabet []rune
}

// NewVocabulary returns an empty vocabulary for the terms of an analyzer.
func NewVocabulary(analyzer string) *Vocabulary {
	return &Vocabulary{stemmed: stemmers[analyzer] != nil}
}

// Add adds a term, unless it is no word or is there already.
func (v *Vocabulary) Add(term string) {
	if lexicon.WordLength(term) == 0 {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if _, found := v.words.find(term); found {
		return
	}
	if uint64(len(v.words.text)+len(term)) > math.MaxUint32 { // the table's offsets have 32 bits
		return
	}
	v.words.add(term)
	for _, r := range term {
		if at, found := slices.BinarySearch(v.alphabet, r); !found {
			v.alphabet = slices.Insert(v.alphabet, at, r)
		}
	}
	if !v.stemmed {
		stem := lexicon.StemHash(term)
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
	return v.words.bytes() + 8*cap(v.stems) + v.byStem.bytes()
}

func (v *Vocabulary) has(word string) bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	_, found := v.words.find(word)
	return found
}

// neighbours returns the words that are one edit away from a word, sorted. It looks up every spelling with one edit,
// which are about 500. That takes only microseconds, because the hash of each follows from those of the word's prefixes
// and suffixes, and a Bloom filter rules out nearly all.
func (v *Vocabulary) neighbours(word string) []string {
	letters := []rune(word)
	n := len(letters)
	if n > lexicon.MaxWordLetters {
		return nil
	}
	var suffixes [lexicon.MaxWordLetters + 2]uint64 // suffixes[i] is the hash of letters[i:]
	for i := n - 1; i >= 0; i-- {
		suffixes[i] = (uint64(letters[i]) + suffixes[i+1]) * hashBase
	}
	v.mu.RLock()
	defer v.mu.RUnlock()
	if len(v.words.ends) == 0 {
		return nil
	}
	hashes := make([]uint32, 0, 64)
	try := func(hash uint64) {
		if v.words.byHash.mayHave(uint32(hash >> 32)) {
			hashes = append(hashes, uint32(hash>>32))
		}
	}
	// prefix is the hash of letters[:i], and factor is the factor of the letter at i.
	var prefix uint64
	factor := hashBase
	for i := 0; i <= n; i++ {
		// These are the hashes of the word with a gap at i, either before letters[i] or replacing it. Each letter of
		// the alphabet then fills the gap.
		inserted := prefix + factor*suffixes[i]
		replaced := prefix + factor*suffixes[i+1]
		for _, r := range v.alphabet {
			try(inserted + factor*uint64(r))
			try(replaced + factor*uint64(r))
		}
		if i+1 < n {
			try(prefix + factor*(uint64(letters[i+1])+hashBase*(uint64(letters[i])+suffixes[i+2]))) // transposed
			try(prefix + factor*(uint64(letters[i+1])+suffixes[i+2]))                               // deleted
		} else {
			try(prefix) // without the last letter
		}
		if i < n {
			prefix += factor * uint64(letters[i])
			factor *= hashBase
		}
	}
	// Hashes may collide, so each word is compared.
	var list []string
	for _, hash := range hashes {
		for id := range v.words.byHash.with(hash) {
			if other := v.words.term(id); lexicon.OneEditApart(word, other) {
				list = append(list, string(other))
			}
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// hashBase is random, to prevent hash flooding.
var hashBase = rand.Uint64() | 1

// wordHash is a polynomial hash, as in the Rabin-Karp algorithm: the sum of each letter times hashBase to the power of
// its position, which starts at 1. The result is the upper half, whose bits are mixed better.
func wordHash(word string) uint32 {
	var sum uint64
	factor := hashBase
	for _, r := range word {
		sum += factor * uint64(r)
		factor *= hashBase
	}
	return uint32(sum >> 32)
}

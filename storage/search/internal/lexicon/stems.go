package lexicon

import (
	_ "embed"
	"hash/maphash"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/blevesearch/snowballstem"
	"github.com/blevesearch/snowballstem/english"
)

// recentStems is a direct-mapped cache of StemHash, indexed by the hash of the word. It pays because different owners
// and queries mostly use the same words. A stem depends on the word alone, so an entry is never stale.
//
// The cache takes no lock, like a chess program's transposition table (Hyatt and Mann). check is the word's hash XOR
// stem, so a reader that gets check and stem from two different writes sees a cache miss.
var recentStems [1 << 15]struct{ check, stem atomic.Uint64 }

var seed = maphash.MakeSeed()

// StemHash returns a 64-bit hash of a word's stem.
func StemHash(word string) uint64 {
	hash := maphash.String(seed, word)
	e := &recentStems[hash%uint64(len(recentStems))]
	if stem := e.stem.Load(); e.check.Load() == hash^stem {
		return stem
	}
	stem := computeStemHash(word)
	e.stem.Store(stem)
	e.check.Store(hash ^ stem)
	return stem
}

// computeStemHash implements StemHash with Snowball's English stemmer and a list of irregular forms. A word with
// letters other than a to z isn't English, and is its own stem. A stop word never shares its stem with another word:
// "owned" must not find "own".
func computeStemHash(word string) uint64 {
	if IsEnglishStopWord(word) {
		return ^maphash.String(seed, word)
	}
	if !IsASCII(word) {
		return maphash.String(seed, word)
	}
	if base, ok := IrregularForms()[word]; ok {
		word = base
	}
	env := snowballstem.NewEnv(word)
	english.Stem(env)
	return maphash.String(seed, env.Current())
}

//go:embed irregular.txt
var irregularFile string

// IrregularForms maps the English word forms that no stemmer recognizes to their base forms. The map is read-only.
var IrregularForms = sync.OnceValue(func() map[string]string {
	bases := map[string]string{}
	for line := range strings.Lines(irregularFile) {
		if words := strings.Fields(line); len(words) > 0 && words[0] != "#" {
			for _, form := range words[1:] {
				bases[form] = words[0]
			}
		}
	}
	return bases
})

package lexicon

import (
	"sync"
	"testing"
)

// There are more words than entries, so the goroutines overwrite each other's.
func TestCachedStemsAreThoseOfTheStemmer(t *testing.T) {
	var readers sync.WaitGroup
	for _, ending := range []string{"ing", "ed"} {
		readers.Go(func() {
			for i := range len(recentStems) {
				word := string([]byte{'a' + byte(i&15), 'a' + byte(i>>4&15), 'a' + byte(i>>8&15), 'a' + byte(i>>12)})
				word += ending
				want := computeStemHash(word)
				missed := StemHash(word)
				cached := StemHash(word) // comes from the cache, unless the other goroutine has overwritten the entry
				if missed != want || cached != want {
					t.Errorf("%s has the stem of another word", word)
					return
				}
			}
		})
	}
	readers.Wait()
}

package embedder

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestTheQueryCacheIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const textBytes = 8000
		fake, c := &fakeModel{}, &snippet.Collection{Embedder: "e"}
		e, _ := embedding(t, &memory{}, fake, Options{})
		padding := strings.Repeat("x", textBytes)
		for i := range 5 * cacheBytes / textBytes / 2 { // fills the cache two and a half times
			text := fmt.Sprint(i, padding)
			for range 2 {
				if _, err := e.Query(t.Context(), c, text); err != nil {
					t.Fatal(err)
				}
			}
			if calls := fake.count(text); calls != 1 {
				t.Fatalf("query %d and its repetition took %d calls of the model, want 1", i, calls)
			}
			// The limit is checked before a query is added.
			if cached := len(e.models["e"].cache); (cached-1)*textBytes > cacheBytes {
				t.Fatalf("the cache has %d queries of %d bytes, but its limit is %d bytes", cached, textBytes, cacheBytes)
			}
		}
	})
}

package facts

import (
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestWhichHitsAreOfferedAsSimilar(t *testing.T) {
	for name, c := range map[string]struct {
		hit  wire.Hit
		want bool
	}{
		"a correction, by MiniLM":      {wire.Hit{Relevance: 0.47, Similarity: new(0.38)}, true},
		"an unrelated fact, by MiniLM": {wire.Hit{Relevance: 0.21, Similarity: new(0.26)}, false},
		"a correction, by e5":          {wire.Hit{Relevance: 0.18, Similarity: new(0.77)}, true},
		"an unrelated fact, by e5":     {wire.Hit{Relevance: 0.05, Similarity: new(0.74)}, false},
		"a correction, by potion":      {wire.Hit{Relevance: 0.36, Similarity: new(0.47)}, true},
		"a shared word, no model":      {wire.Hit{Relevance: 0.1, Highlights: []string{"<em>Ana</em> moved"}}, true},
		"no shared word, no model":     {wire.Hit{Relevance: 0.2}, false},
	} {
		if got := isNeighbour(c.hit); got != c.want {
			t.Errorf("%s is offered: %v", name, got)
		}
	}
}

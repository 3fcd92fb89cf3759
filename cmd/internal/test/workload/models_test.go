package workload

import (
	"testing"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestMixedModelsAreFound(t *testing.T) {
	hit := func(queryModel, textModel int, text string) wire.Hit {
		similarity := dotProduct(modelVector(modelNames[queryModel], "q"), modelVector(modelNames[textModel], text))
		return wire.Hit{Content: text, Similarity: &similarity}
	}
	for name, c := range map[string]struct {
		hits []wire.Hit
		want bool
	}{
		"the first model":            {[]wire.Hit{hit(0, 0, "a"), hit(0, 0, "b")}, true},
		"the second model":           {[]wire.Hit{hit(1, 1, "a"), hit(1, 1, "b")}, true},
		"a query of the other model": {[]wire.Hit{hit(0, 1, "a"), hit(0, 1, "b")}, false},
		"one text of the other":      {[]wire.Hit{hit(1, 1, "a"), hit(1, 0, "b")}, false},
		"a model for each shard":     {[]wire.Hit{hit(0, 0, "a"), hit(1, 1, "b")}, false},
	} {
		if got := rankedByOneModel("q", c.hits); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestASearchByWordsIsAViolation(t *testing.T) {
	var m Models
	m.checkSearch("n1", client.Local(), "q", &wire.SearchResult{Warning: "only the text was searched"})
	if len(m.found) != 1 {
		t.Errorf("the violations are %v", m.found)
	}
}

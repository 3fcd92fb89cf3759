package httpapi

import (
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

type viewOfShards struct {
	View
	shards int
}

func (v viewOfShards) DataShards() int { return v.shards }

func TestApproximateIsSuggestedWhereItWouldGain(t *testing.T) {
	for _, test := range []struct {
		name   string
		change func(c *snippet.Collection)
		shards int
		want   bool
	}{
		{"large", func(*snippet.Collection) {}, 1, true},
		{"small", func(c *snippet.Collection) { c.Embedded-- }, 1, false},
		{"small in each shard", func(*snippet.Collection) {}, 2, false},
		{"large in each shard", func(c *snippet.Collection) { c.Embedded *= 2 }, 2, true},
		{"approximate already", func(c *snippet.Collection) { c.Approximate = true }, 1, false},
		{"dot", func(c *snippet.Collection) { c.Metric = snippet.Dot }, 1, true},
		{"euclidean", func(c *snippet.Collection) { c.Metric = snippet.Euclidean }, 1, false},
		{"few dimensions", func(c *snippet.Collection) { c.Dimension-- }, 1, false},
	} {
		c := &snippet.Collection{Metric: snippet.Cosine, Dimension: 64, Embedded: 100_000}
		test.change(c)
		if got := suggestsApproximate(viewOfShards{shards: test.shards}, c); got != test.want {
			t.Errorf("%s: suggested: %t", test.name, got)
		}
	}
}

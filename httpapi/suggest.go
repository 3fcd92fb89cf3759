package httpapi

import "github.com/snipdb/snipdb/storage/snippet"

// A shard builds an approximate index for the metric cosine, from so many vectors and dimensions on.
const (
	approximateVectors   = 100_000
	approximateDimension = 64
)

// suggestsApproximate reports whether the setting approximate would make searches of a whole collection faster. c has
// the counts of all shards.
func suggestsApproximate(v View, c *snippet.Collection) bool {
	shards := 1
	if all, ok := v.(interface{ DataShards() int }); ok {
		shards = max(all.DataShards(), 1)
	}
	return !c.Approximate && c.Metric == snippet.Cosine && c.Dimension >= approximateDimension &&
		c.Embedded/uint64(shards) >= approximateVectors
}

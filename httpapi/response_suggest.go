package httpapi

import "github.com/snipdb/snipdb/storage/snippet"

// suggestsApproximate reports whether the setting approximate would make searches of a whole collection faster. c has
// the counts of all shards.
func suggestsApproximate(v View, c *snippet.Collection) bool {
	shards := 1
	if all, ok := v.(shardCounter); ok {
		shards = max(all.DataShards(), 1)
	}
	eligible := c.Metric == snippet.Cosine && c.Dimension >= snippet.MinApproximateDimension
	// Each shard searches only its own vectors, so their number is what counts.
	large := c.Embedded/uint64(shards) >= snippet.MinApproximateVectors
	return !c.Approximate && eligible && large
}

package httpapi

import (
	"github.com/snipdb/snipdb/cluster/embedder"
	"github.com/snipdb/snipdb/httpapi/internal/write"
)

// A real node's embedders have all optional methods. The assertion is in a test file because package httpapi itself
// must not import cluster/embedder.
var _ interface {
	fullEmbedders
	modelChecker
	write.Comparer
} = (*embedder.Embedders)(nil)

package httpapi

import (
	"github.com/snipdb/snipdb/cluster/embedder"
	"github.com/snipdb/snipdb/httpapi/internal/write"
)

// A real node's embedders have all optional methods. Only a test of this package may import them.
var _ interface {
	fullEmbedders
	modelChecker
	write.Comparer
} = (*embedder.Embedders)(nil)

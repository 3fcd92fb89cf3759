package query

import (
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/storage/snippet"
)

// maxShownLargeBytes bounds the large metadata in the response of a search. The memory of a search doesn't bound it,
// because the hits in a document share its metadata, and the response repeats it for each.
const maxShownLargeBytes = 64 << 20

// CheckShownHits refuses hits that have too much large metadata for one response.
func CheckShownHits(hits []snippet.Hit) error {
	bytes := 0
	for i := range hits {
		bytes += hits[i].Document.LargeBytes()
	}
	return CheckShownBytes(bytes)
}

// CheckShownBytes is CheckShownHits for a caller that has added up the large metadata of its hits.
func CheckShownBytes(bytes int) error {
	if bytes <= maxShownLargeBytes {
		return nil
	}
	return apierr.Field("limit", "gives hits with more than %d MiB of large metadata: lower it", maxShownLargeBytes>>20)
}

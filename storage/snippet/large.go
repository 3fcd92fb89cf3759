package snippet

import "crypto/sha256"

// Metadata is large if it has more than OldMetadataBytes. A limit on the number of documents is enough to bound other
// metadata, but a thousand documents with large metadata have a gigabyte. So whatever holds many documents also adds up
// their LargeBytes, and ends early. Large metadata exists only from format level 12 on, so such a bound changes nothing
// below that level.

// LargePageBytes is the sum of LargeBytes at which a page of documents ends.
const LargePageBytes = 4 << 20

// LargeBytes returns the size of the document's metadata if that is large, and otherwise 0. It is 0 for nil.
func (d *Document) LargeBytes() int {
	if d == nil || len(d.Metadata) <= OldMetadataBytes {
		return 0
	}
	return len(d.Metadata)
}

// MetadataDigest returns a short value that is equal only for equal metadata: the SHA-256 of large metadata, and any
// other metadata itself.
func MetadataDigest(metadata []byte) []byte {
	if len(metadata) <= OldMetadataBytes {
		return metadata
	}
	hash := sha256.Sum256(metadata)
	return hash[:]
}

// maxLargeHitBytes bounds the large metadata in the response of a search. The memory of a search doesn't bound it,
// because the hits in a document share its metadata, and the response repeats it for each. It leaves room for the rest
// of the hits in an RPC between shards, which may have 64 MiB.
const maxLargeHitBytes = 60 << 20

// CheckLargeHits returns a *FieldError if hits have too much large metadata for one response.
func CheckLargeHits(hits []Hit) error {
	bytes := 0
	for i := range hits {
		bytes += hits[i].Document.LargeBytes()
	}
	return CheckLargeHitBytes(bytes)
}

// CheckLargeHitBytes is CheckLargeHits for a caller that has added up the large metadata of its hits.
func CheckLargeHitBytes(bytes int) error {
	if bytes <= maxLargeHitBytes {
		return nil
	}
	return fieldErrorf("limit", "gives hits with more than %d MiB of large metadata: lower it", maxLargeHitBytes>>20)
}

package snippet

import "cmp"

// Quota limits what each owner may store in a collection. A limit of 0 is no limit.
type Quota struct {
	Documents, Bytes uint64
}

// IsZero reports whether nothing is limited.
func (q Quota) IsZero() bool { return q == Quota{} }

// Usage is what one owner stores in a collection. Bytes is the sum over the owner's documents of the id, the title, the
// metadata in canonical form, the texts, and the vectors that clients have supplied, at 4 bytes a dimension. An
// embedder's vectors are free, so they never have to be refused.
type Usage struct {
	Owner            Owner
	Documents, Bytes uint64
}

// UsageQuery selects a page of the owners of a collection.
type UsageQuery struct {
	// Owner, when not zero, is the only owner to return.
	Owner Owner
	// After, when not zero, is the last owner of the page before.
	After Owner
	// Limit is the largest number of owners in the page, 1 to MaxPage.
	Limit int
}

// UsagePage has the usage of owners that have documents, in the order of CompareOwners.
type UsagePage struct {
	Owners []Usage
	// More says that other owners follow. The page then has at least one owner, but may have fewer than the limit.
	More bool
}

// CompareOwners orders owners by type and then by id, as their keys sort.
func CompareOwners(a, b Owner) int {
	return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.ID, b.ID))
}

// HeaderBytes returns how much a document counts in Usage.Bytes without its snippets.
func (d *Document) HeaderBytes() int { return len(DocumentID(d.ID)) + len(d.Title) + len(d.Metadata) }

package snippet

import (
	"context"
	"slices"
)

// Selector is everything by which a search, a listing or a count chooses documents. A document must meet all of its
// conditions. The zero Selector chooses all documents.
type Selector struct {
	// Owners, if not empty, chooses the documents of these owners.
	Owners []Owner
	// IDs, if not empty, chooses the documents with these ids, whatever owner is in their keys. It is sorted.
	IDs              []string
	Filter           *Filter
	Created, Updated Period
	// BySaved applies the period Updated to Document.SavedMs instead of Document.UpdatedMs.
	BySaved bool
	// Written chooses the documents that were created or renewed in a period.
	Written Period
	// NowMs leaves out documents that have expired at that time; 0 keeps them.
	NowMs int64
}

// Period is a half-open interval of Unix milliseconds. A nil bound is no bound.
type Period struct{ Since, Before *int64 }

// Bounded reports whether the period excludes any time.
func (p Period) Bounded() bool { return p.Since != nil || p.Before != nil }

// Has reports whether a time is in the period.
func (p Period) Has(ms int64) bool {
	if p.Since != nil && ms < *p.Since {
		return false
	}
	return p.Before == nil || ms < *p.Before
}

// HasEither reports whether a document was created or renewed in the period. renewedMs is 0 if it wasn't renewed.
func (p Period) HasEither(createdMs, renewedMs int64) bool {
	return p.Has(createdMs) || renewedMs != 0 && p.Has(renewedMs)
}

// Matches reports whether the selector chooses a document. The error is that of ctx, which is checked while the filter
// is evaluated.
func (s *Selector) Matches(ctx context.Context, d *Document) (bool, error) {
	if len(s.IDs) > 0 {
		if _, named := slices.BinarySearch(s.IDs, DocumentID(d.ID)); !named {
			return false, nil
		}
	}
	if len(s.Owners) > 0 && !slices.Contains(s.Owners, d.Owner) {
		return false, nil
	}
	inPeriods := s.Written.HasEither(d.CreatedMs, d.RenewedMs) &&
		s.Created.Has(d.CreatedMs) &&
		s.Updated.Has(d.ChangedMs(s.BySaved))
	if !inPeriods || d.ExpiredAt(s.NowMs) {
		return false, nil
	}
	matches := s.Filter == nil || s.Filter.node.holds(ctx, d.Metadata)
	if err := ctx.Err(); err != nil { // holds has given up, so its result means nothing
		return false, err
	}
	return matches, nil
}

// Selector returns the conditions of a normalized search.
func (s *Search) Selector() *Selector {
	return &Selector{
		Owners:  s.Owners,
		IDs:     s.IDs,
		Filter:  s.Filter,
		Created: Period{s.CreatedSince, s.CreatedBefore},
		Updated: Period{s.UpdatedSince, s.UpdatedBefore},
		NowMs:   s.NowMs,
	}
}

// Selector returns the conditions of a listing.
func (q *ListQuery) Selector() *Selector {
	s := &Selector{
		Owners:  q.Owners,
		Filter:  q.Filter,
		Created: Period{q.CreatedSince, q.CreatedBefore},
		Updated: Period{q.UpdatedSince, q.UpdatedBefore},
		BySaved: q.BySaved,
		NowMs:   q.NowMs,
	}
	if !q.Owner.IsZero() {
		s.Owners = []Owner{q.Owner}
	}
	return s
}

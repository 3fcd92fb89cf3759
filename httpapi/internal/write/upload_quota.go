package write

import (
	"context"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Every refused document costs a log entry, so an upload gives up on an owner who has reached a quota. It doesn't do so
// at the first refusal: a smaller document may still fit, and a replacement may need no room at all.
const (
	// refusalsForNew is after how many refusals an owner's new documents are no longer proposed.
	refusalsForNew = 8
	// refusalsForAll is the same for all of the owner's documents.
	refusalsForAll = 2 * refusalsForNew
)

// quotaRefusals counts the documents of one owner that a quota has refused.
type quotaRefusals struct {
	count int
	// skipped is the failure of the documents that are not proposed.
	skipped error
}

// ownerOf returns the owner that a document gets if it is new.
func (u *upload) ownerOf(doc *importer.Document) snippet.Owner {
	if owner := doc.First.Owner; owner != nil {
		return snippet.Owner{Type: owner.Type, ID: owner.ID}
	}
	return u.o.Scope
}

// noteQuota counts the refusal of a document, if it is a quota's. A document that names no owner isn't counted: it has
// the owner of the one that it replaces, and the next one may have another owner, or none.
func (u *upload) noteQuota(doc *importer.Document, err error) {
	violation := apierr.Translate(err).Quota
	if violation == nil || u.ownerOf(doc).IsZero() {
		return
	}
	refusals := u.quotas[u.ownerOf(doc)]
	if refusals.count++; violation.Resource == "documents" { // no new document fits, however small
		refusals.count = max(refusals.count, refusalsForNew)
	}
	refusals.skipped = &apierr.Error{Code: wire.CodeQuotaExceeded, Quota: violation, Detail: fmt.Sprintf(
		"not tried, because the owner has reached the quota of %d %s", violation.Limit, violation.Resource)}
	u.quotas[u.ownerOf(doc)] = refusals
}

// withinQuota returns the documents that are worth proposing, and records the others as refused.
func (u *upload) withinQuota(ctx context.Context, docs []*importer.Document) ([]*importer.Document, error) {
	refusals := func(doc *importer.Document) int { return u.quotas[u.ownerOf(doc)].count }
	onlyIfStored := slices.DeleteFunc(slices.Clone(docs), func(doc *importer.Document) bool {
		return refusals(doc) < refusalsForNew || refusals(doc) >= refusalsForAll
	})
	stored, err := u.findStored(ctx, onlyIfStored)
	if err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	return slices.DeleteFunc(docs, func(doc *importer.Document) bool {
		skip := refusals(doc) >= refusalsForNew && !stored[doc]
		if skip {
			u.refused(doc, u.quotas[u.ownerOf(doc)].skipped)
		}
		return skip
	}), nil
}

// findStored reports which documents would replace one that is stored.
func (u *upload) findStored(ctx context.Context, docs []*importer.Document) (map[*importer.Document]bool, error) {
	if len(docs) == 0 {
		return nil, nil
	}
	v, err := u.o.w.node.View(ctx, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return nil, err
	}
	defer v.Close()
	coll, err := v.Collection(u.o.Collection)
	if err != nil || coll == nil {
		return nil, err
	}
	keys := make([]snippet.Key, len(docs))
	for i, doc := range docs {
		keys[i] = query.Lookup{Owner: u.ownerOf(doc)}.Key(coll, doc.First.ID)
	}
	if err := query.Gather(ctx, v, keys); err != nil {
		return nil, err
	}
	stored := map[*importer.Document]bool{}
	for i, doc := range docs {
		d, err := query.Document(v, coll.ID, keys[i])
		if err != nil {
			return nil, err
		}
		stored[doc] = d != nil && d.Owner == u.ownerOf(doc)
	}
	return stored, nil
}

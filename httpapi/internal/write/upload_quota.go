package write

import (
	"cmp"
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
		skip := refusals(doc) >= refusalsForNew && stored[doc] == nil
		if skip {
			u.refused(doc, u.quotas[u.ownerOf(doc)].skipped)
		}
		return skip
	}), nil
}

// findStored returns the stored documents that these would replace.
func (u *upload) findStored(ctx context.Context, docs []*importer.Document) (stored storedDocuments, err error) {
	if len(docs) == 0 {
		return nil, nil
	}
	err = u.read(ctx, func(v query.View, coll *snippet.Collection) error {
		stored, err = u.storedIn(ctx, v, coll, docs)
		return err
	})
	return stored, err
}

// storedDocuments has the stored version of each document of the file that has one.
type storedDocuments map[*importer.Document]*snippet.Document

func (u *upload) storedIn(
	ctx context.Context, v query.View, coll *snippet.Collection, docs []*importer.Document,
) (storedDocuments, error) {
	docs = slices.DeleteFunc(slices.Clone(docs), func(doc *importer.Document) bool { return !u.mayName(doc) })
	keys := make([]snippet.Key, len(docs))
	for i, doc := range docs {
		keys[i] = query.Lookup{Owner: u.ownerOf(doc)}.Key(coll, doc.First.ID)
	}
	if err := query.Gather(ctx, v, keys); err != nil {
		return nil, err
	}
	stored := storedDocuments{}
	for i, doc := range docs {
		d, err := query.Document(v, coll.ID, keys[i])
		if err != nil {
			return nil, err
		}
		if d != nil && d.Owner == u.ownerOf(doc) {
			stored[doc] = d
		}
	}
	return stored, nil
}

// mayName reports whether a document's id and owner are valid, and within the request's scope.
func (u *upload) mayName(doc *importer.Document) bool {
	owner := u.ownerOf(doc)
	return snippet.ValidateID("id", doc.First.ID) == nil && snippet.ValidateOwner("owner", owner) == nil &&
		apierr.AllowOwner(u.o.Scope, owner) == nil
}

// read calls f with the newest state, unless the collection doesn't exist.
func (u *upload) read(ctx context.Context, f func(query.View, *snippet.Collection) error) error {
	v, err := query.Open(ctx, u.o.w.node, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return err
	}
	defer v.Close()
	coll, err := v.Collection(u.o.Collection)
	if err != nil || coll == nil {
		return err
	}
	return f(v, coll)
}

// checkRoom refuses the documents of one long text if the quota of bytes would stop them halfway, when they are written
// last to first. It assumes that clients' vectors neither come nor go. The quota of documents needs no such check:
// the new documents come first, and can be deleted again.
func (u *upload) checkRoom(ctx context.Context, docs []*importer.Document) error {
	owner := u.ownerOf(docs[0])
	if owner.IsZero() || !u.mayName(docs[0]) {
		return nil
	}
	err := u.read(ctx, func(v query.View, coll *snippet.Collection) error {
		if coll.Quota.Bytes == 0 {
			return nil
		}
		peak, grows, err := u.peakGrowth(ctx, v, coll, docs)
		if err != nil || grows == 0 {
			return err
		}
		usage, err := v.Usage(ctx, coll, snippet.UsageQuery{Owner: owner, Limit: 1})
		if err != nil {
			return err
		}
		q := &wire.QuotaViolation{Resource: "bytes", Limit: coll.Quota.Bytes, Requested: uint64(max(peak, 0))}
		if len(usage.Owners) > 0 {
			q.Used = usage.Owners[0].Bytes
		}
		if used := int64(q.Used) + int64(peak); uint64(max(used, 0)) <= q.Limit {
			return nil
		}
		q.Requested = cmp.Or(q.Requested, uint64(grows))
		return &apierr.Error{Code: wire.CodeQuotaExceeded, Quota: q, Detail: fmt.Sprintf(
			"the quota of collection %q for bytes is %d; %s %q has %d, and the text adds %d",
			coll.Name, q.Limit, owner.Type, owner.ID, q.Used, q.Requested)}
	})
	if err != nil {
		return &contract.NotAppliedError{Cause: err}
	}
	return nil
}

// peakGrowth follows the usage while documents are written last to first. A quota only refuses a document that grows,
// so peak is the highest change of the usage after such a one, and may be negative. grows is what that document adds; 0
// if none grows.
func (u *upload) peakGrowth(
	ctx context.Context, v query.View, coll *snippet.Collection, docs []*importer.Document,
) (peak, grows int, err error) {
	stored, err := u.storedIn(ctx, v, coll, docs)
	if err != nil {
		return 0, 0, err
	}
	growth := 0
	for _, doc := range slices.Backward(docs) {
		before := growth
		metadata, _ := snippet.CanonicalMetadata("metadata", doc.First.Metadata) // the put reports an error
		growth += len(doc.First.ID) + len(doc.First.Title) + len(metadata)
		for _, s := range doc.Whole().Snippets {
			growth += len(s.Content)
		}
		if old := stored[doc]; old != nil {
			bytes, err := textBytes(ctx, v, coll, old)
			if err != nil {
				return 0, 0, err
			}
			growth -= old.HeaderBytes() + bytes
		}
		if growth > before && (grows == 0 || growth > peak) {
			peak, grows = growth, growth-before
		}
	}
	return peak, grows, nil
}

// textBytes returns the size of a stored document's texts.
func textBytes(ctx context.Context, v query.View, coll *snippet.Collection, d *snippet.Document) (int, error) {
	const page = 100
	bytes := 0
	for from := 0; from < d.SnippetCount; from += page {
		snippets, err := v.Snippets(ctx, coll.ID, d, from, page, false)
		if err != nil {
			return 0, err
		}
		for i := range snippets {
			bytes += len(snippets[i].Content)
		}
	}
	return bytes, nil
}

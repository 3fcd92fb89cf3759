package write

import (
	"context"
	"fmt"

	"github.com/snipdb/snipdb/httpapi/files"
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
	skipped *wire.Problem
}

// noteQuota counts the refusal of a document, if it is a quota's. A document that names no owner isn't counted: it has
// the owner of the one that it replaces, and the next one may have another owner, or none.
func (u *upload) noteQuota(doc *files.Document, violation *wire.QuotaViolation) {
	owner := u.ownerOf(doc.First.Owner)
	if violation == nil || owner.IsZero() {
		return
	}
	refusals := u.quotas[owner]
	refusals.count++
	if violation.Resource == wire.ResourceDocuments { // no new document fits, however small
		refusals.count = max(refusals.count, refusalsForNew)
	}
	refusals.skipped = &wire.Problem{Code: wire.CodeQuotaExceeded, Quota: violation, Detail: fmt.Sprintf(
		"not tried, because the owner has reached the quota of %d %s", violation.Limit, violation.Resource)}
	u.quotas[owner] = refusals
}

// withinQuota returns the documents that are worth proposing, and records the others as refused.
//
// A retry can't tell the documents that replaceStale has created in the first attempt from those that were there
// before. So it proposes them, under keys that the first attempt hasn't used, and they are written a second time.
func (u *upload) withinQuota(ctx context.Context, docs []*files.Document) ([]*files.Document, error) {
	refusalsOf := func(doc *files.Document) quotaRefusals { return u.quotas[u.ownerOf(doc.First.Owner)] }
	var onlyIfStored []*files.Document
	for _, doc := range docs {
		if count := refusalsOf(doc).count; count >= refusalsForNew && count < refusalsForAll {
			onlyIfStored = append(onlyIfStored, doc)
		}
	}
	isStored := map[*files.Document]bool{}
	err := u.readVersions(ctx, onlyIfStored, func(doc *files.Document, _ storedDocument) error {
		isStored[doc] = true
		return nil
	})
	if err != nil {
		return nil, err
	}
	var worthProposing []*files.Document
	for _, doc := range docs {
		if refusals := refusalsOf(doc); refusals.count < refusalsForNew || isStored[doc] {
			worthProposing = append(worthProposing, doc)
		} else {
			u.refused(doc, refusals.skipped)
		}
	}
	return worthProposing, nil
}

// replaceStale stores the documents that a quota has kept out in place of stale ones. If they don't fit there either,
// they stay refused, and the stale ones stay stored.
func (u *upload) replaceStale(ctx context.Context) error {
	// A stale document may be the earlier version of one that has failed for another reason.
	hasOtherFailures := len(u.overQuota) < u.result.Failed
	if len(u.overQuota) == 0 || hasOtherFailures {
		return nil
	}
	found, err := u.findStale(ctx)
	if err != nil {
		return err
	}
	if len(found.stale) == 0 && u.o.Idempotency == nil { // with a key, the first attempt may have deleted them
		return nil
	}
	result, err := u.loader.Swap(ctx, u.lastVersions(u.overQuota), found.stale)
	if err != nil || result.Refusal != nil {
		return err
	}
	u.result.Failed = 0
	u.result.Failures = nil
	for _, doc := range u.overQuota {
		u.stored(doc)
	}
	return nil
}

// lastVersions returns, for each document, the last one in the file with its id and owner. An export may have an id
// twice. Its last line wins, and may be stored already, so an earlier line must not be written after it.
func (u *upload) lastVersions(docs []*files.Document) (versions []*files.Document) {
	last := make(map[snippet.Key]*files.Document, len(u.items))
	for i := range u.items {
		doc := &u.items[i].Document
		last[u.idAndOwner(doc)] = doc
	}
	for _, doc := range docs {
		versions = append(versions, last[u.idAndOwner(doc)])
	}
	return versions
}

// idAndOwner returns the key that a document would have if ids were per owner.
func (u *upload) idAndOwner(doc *files.Document) snippet.Key {
	return snippet.KeyOf(doc.First.ID, u.ownerOf(doc.First.Owner))
}

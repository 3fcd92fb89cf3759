package store

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// A long text is continued in further documents, its parts: PATH:2 for each further 8 MiB, and ID#2 for each further
// 10,000 snippets. Together they are too large for one atomic write.

// QuotaError says that a quota has no room for all parts of a long text.
type QuotaError struct {
	// Resource is "documents" or "bytes".
	Resource               string
	Limit, Used, Requested uint64
}

func (e *QuotaError) Error() string {
	return fmt.Sprintf("the quota for %s is %d; the owner has %d, and the documents that belong together add %d",
		e.Resource, e.Limit, e.Used, e.Requested)
}

// writeLong writes a large document and its continuations. A refusal leaves the stored version as it is, if that is
// possible.
//
// It first checks that the quota has room for all parts, and then writes them last to first. A longer version grows at
// its end, so the new parts come before those that replace one. If a part is refused all the same, the new ones are
// deleted again. A replaced part can't be restored, which Result.Mixture then says.
func (a *attempt) writeLong(ctx context.Context, p piece) error {
	parts := p.entries
	order := slices.Clone(parts)
	slices.Reverse(order)
	names := map[*entry]string{}
	for _, e := range order {
		names[e] = a.nextStep()
	}
	failure, err := a.forecast(ctx, order, nil)
	if failure != nil && p.isLast && !a.hasFailures && len(a.stale) > 0 {
		// A version with fewer parts may fit only if the stored version's last parts are deleted first, and the others
		// are then written in order.
		order = parts
		if failure, err = a.forecast(ctx, order, a.stale); failure == nil && err == nil {
			err = a.deleteStale(ctx, "room")
		}
	}
	var created []string
	isStored := map[*entry]bool{}
	isMixed := false
	for _, e := range order {
		if failure != nil || err != nil {
			break
		}
		var outcome Outcome
		outcome, err = a.step(ctx, names[e], []*entry{e}, nil)
		switch {
		case outcome.Refusal != nil && !e.canWait:
			failure = outcome.Refusal.Err
		case err == nil && e.former == nil:
			created = append(created, e.key)
		case err == nil && !e.isCurrent:
			isStored[e] = true
			isMixed = true
		}
	}
	if errors.Is(err, errOutdated) {
		return err
	}
	// After an error the collection may be out of reach, and a retry needs the parts that are there.
	if failure != nil && err == nil && len(created) > 0 {
		err = a.undo(ctx, created)
	}
	if len(parts) > 1 && (err != nil || failure != nil && isMixed) {
		a.Mixture = fmt.Sprintf("the text %.200q, which is continued in further documents, may be incomplete or a "+
			"mixture of two versions", parts[0].id)
	}
	if err != nil {
		return err
	}
	for _, e := range parts {
		if isStored[e] || e.canWait || len(e.changes) == 0 {
			a.report(e, nil)
		} else {
			a.report(e, failure)
		}
	}
	return nil
}

// undo deletes the parts that have just been created.
func (a *attempt) undo(ctx context.Context, keys []string) error {
	var created []*stored
	err := a.read(ctx, keys, false, func(doc *Document) {
		if !doc.IsEdited {
			created = append(created, newStored(doc))
		}
	})
	if err == nil {
		_, _, err = a.delete(ctx, a.stepName("undo", a.steps)+".", created)
	}
	return err
}

// forecast returns the refusal that one of the parts would get from the quota after some documents are deleted, or
// nil. The state machine checks a quota write by write, and refuses only a write that adds to a resource. The forecast
// is no reservation: another client may take the room meanwhile.
func (a *attempt) forecast(ctx context.Context, parts []*entry, deleted []*stored) (refusal, _ error) {
	owner := parts[0].owner
	isLimited := a.OwnersToken || !owner.IsZero() && snippet.ValidateOwner("owner", owner) == nil
	if len(parts) == 1 || !isLimited { // a single document is refused whole anyway
		return nil, nil
	}
	limit, used, err := a.Collection.Quota(ctx, owner)
	if err != nil || limit == (Usage{}) {
		return nil, err
	}
	var documents, bytes int64 // what the writes so far add
	deleted = slices.DeleteFunc(slices.Clone(deleted), func(d *stored) bool { return !a.isOneOwner(d.owner, owner) })
	err = a.reread(ctx, deleted, true, func(_ *stored, doc *Document) {
		documents--
		bytes -= quotaBytes(snippet.DocumentID(doc.Key), doc.Title, doc.Metadata, doc.Texts)
	})
	if err != nil {
		return nil, err
	}
	for _, e := range parts {
		if e.isCurrent || len(e.changes) == 0 {
			continue
		}
		put := e.changes[len(e.changes)-1].Put
		addedDocuments, addedBytes := int64(1), quotaBytes(e.id, put.First.Title, put.First.Metadata, put.Texts())
		err := a.read(ctx, []string{e.key}, true, func(doc *Document) {
			addedDocuments--
			addedBytes -= quotaBytes(e.id, doc.Title, doc.Metadata, doc.Texts)
		})
		if err != nil {
			return nil, err
		}
		documents += addedDocuments
		bytes += addedBytes
		if addedDocuments > 0 && limit.Documents > 0 && int64(used.Documents)+documents > int64(limit.Documents) {
			return &QuotaError{"documents", limit.Documents, used.Documents, uint64(max(documents, 1))}, nil
		}
		if addedBytes > 0 && limit.Bytes > 0 && int64(used.Bytes)+bytes > int64(limit.Bytes) {
			return &QuotaError{"bytes", limit.Bytes, used.Bytes, uint64(max(bytes, addedBytes))}, nil
		}
	}
	return nil, nil
}

// quotaBytes returns the size of a document as a quota counts it. A text that is continued has no vectors of its own.
func quotaBytes(id, title string, metadata []byte, texts []string) int64 {
	canonical, _ := snippet.CanonicalMetadata("metadata", metadata) // the write reports an error
	bytes := len(id) + len(title) + len(canonical)
	for _, text := range texts {
		bytes += len(text)
	}
	return int64(bytes)
}

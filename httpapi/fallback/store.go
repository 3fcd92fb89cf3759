package fallback

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/internal/facts"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// store implements facts.Store for one call, with requests that every release has.
type store struct {
	cl         *client.Client
	collection string
	token      string
	reads      []client.ReadOption
	// warning comes from the last search or write.
	warning string
}

func (s *store) Access(ctx context.Context) (facts.Access, error) {
	access := facts.Access{Token: s.token}
	c, _, err := s.cl.GetCollection(ctx, s.collection, s.reads...)
	switch {
	case err == nil:
		access.IDsPerOwner = c.IDs == wire.IDsPerOwner
	case client.CodeOf(err) == wire.CodeForbidden: // a token for one owner may not read the settings
		access.OneOwner = true
	case !client.IsNotFound(err):
		return access, err
	}
	return access, nil
}

func (*store) Now() time.Time { return time.Now() }

func (s *store) List(ctx context.Context, q facts.Query) (*wire.DocumentList, error) {
	list := client.ListQuery{
		Filter: client.Filter{Owner: q.Owner, IDs: q.IDs, Match: string(q.Filter)}, Limit: q.Limit, Cursor: q.Cursor,
	}
	if q.Newest {
		list.Order = "-updated_at"
	}
	if q.UpdatedSince != nil {
		list.UpdatedSince = q.UpdatedSince.Time
	}
	if q.UpdatedBefore != nil {
		list.UpdatedBefore = q.UpdatedBefore.Time
	}
	page, _, err := s.cl.ListDocuments(ctx, s.collection, list, s.reads...)
	if len(q.IDs) > 0 && refusesOwner(err) {
		list.Owner = nil
		page, _, err = s.cl.ListDocuments(ctx, s.collection, list, s.reads...)
	}
	if client.IsNotFound(err) {
		return &wire.DocumentList{}, nil
	}
	// The retry above has no owner, so it may have returned other owners' documents. Remove them.
	if err == nil && q.Owner != nil {
		isForeign := func(d wire.Document) bool { return d.Owner == nil || *d.Owner != *q.Owner }
		page.Items = slices.DeleteFunc(page.Items, isForeign)
	}
	return page, err
}

func (s *store) Texts(ctx context.Context, doc *wire.Document, n int) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		withOwner := append(slices.Clip(s.reads), client.OwnedBy(doc.Owner))
		cursor := ""
		for left := n; left > 0; {
			limit := min(left, snippet.MaxPage)
			page, _, err := s.cl.ListSnippets(ctx, s.collection, doc.ID, limit, cursor, withOwner...)
			if refusesOwner(err) {
				page, _, err = s.cl.ListSnippets(ctx, s.collection, doc.ID, limit, cursor, s.reads...)
			}
			if client.IsNotFound(err) { // it was deleted since it was listed
				return
			}
			if err != nil {
				yield("", err)
				return
			}
			for _, item := range page.Items {
				if !yield(item.Content, nil) {
					return
				}
			}
			left -= len(page.Items)
			cursor = page.NextCursor
			if cursor == "" {
				return
			}
		}
	}
}

func (s *store) Search(ctx context.Context, in wire.SearchInput) (*wire.SearchResult, error) {
	found, meta, err := s.cl.Search(ctx, s.collection, in, s.reads...)
	if refusesField(err) {
		in.MinRelevance = 0
		in.Recency = ""
		in.Around = nil
		found, meta, err = s.cl.Search(ctx, s.collection, in, s.reads...)
		if err == nil {
			const note = "the database is of an older release, so min_relevance, recency and around have no effect"
			found.Warning = strings.TrimSuffix(note+"; "+found.Warning, "; ")
		}
	}
	if client.IsNotFound(err) {
		return &wire.SearchResult{}, nil
	}
	s.warning = meta.Warning
	return found, err
}

// Write applies ops and waits for the vectors of their texts, so that the next search finds them. It ignores its last
// parameter, because the client's idempotency keys already keep every write from being applied twice.
func (s *store) Write(ctx context.Context, ops []wire.Operation, _ bool) (facts.Written, error) {
	written, err := s.send(ctx, ops)
	if refusesField(err) {
		written, err = s.send(ctx, forOlderNode(ops))
	}
	if client.OutcomeUnknown(err) {
		return written, err
	}
	return written, facts.WriteError(client.CodeOf(err), err)
}

// send sends ops in one request, normally a batch. A single put uses PutDocument, which accepts larger documents.
func (s *store) send(ctx context.Context, ops []wire.Operation) (facts.Written, error) {
	first := ops[0]
	if len(ops) > 1 || first.Op != wire.OpPutDoc {
		_, meta, err := s.cl.Batch(ctx, s.collection, ops, client.WaitEmbedded())
		s.warning = meta.Warning
		return facts.Written{}, err
	}
	condition := client.IfMatch(first.IfRevision)
	if first.IfAbsent {
		condition = client.IfAbsent()
	}
	doc, meta, err := s.cl.PutDocument(ctx, s.collection, first.ID, *first.Doc, condition, client.WaitEmbedded())
	if err != nil {
		return facts.Written{}, err
	}
	s.warning = meta.Warning
	return facts.Written{Stored: []wire.Document{*doc}}, nil
}

// refusesField reports whether a node has refused a field that its release doesn't know.
func refusesField(err error) bool { return client.CodeOf(err) == wire.CodeInvalidJSON }

// refusesOwner reports whether err comes from an older node that doesn't accept an owner in a request by id. All ids in
// such a cluster are global, so the request can be repeated without the owner.
func refusesOwner(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || e.Problem.Code != wire.CodeInvalidParameter {
		return false
	}
	return e.Problem.Field == wire.ParamOwnerType || e.Problem.Field == wire.ParamOwnerID
}

// forOlderNode returns the operations without the fields that an earlier release doesn't know.
func forOlderNode(ops []wire.Operation) []wire.Operation {
	ops = slices.Clone(ops)
	for i := range ops {
		ops[i].Owner = nil // an older node's ids are global, and the revision identifies the document
		if ops[i].Doc == nil {
			continue
		}
		doc := *ops[i].Doc
		if doc.Split {
			doc.Content = importer.CutText(doc.Content[0], importer.SplitOptions{})
		}
		doc.Split = false
		doc.Verbatim = false
		doc.RenewedAt = nil
		ops[i].Doc = &doc
	}
	return ops
}

package facts

import (
	"bytes"
	"context"
	"encoding/json"
	"iter"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A fact that is replaced every hour soon has more former versions than a read can afford to look at. So a read that
// meets many of them adds a filter, which leaves out the versions that were replaced for good. Only these pile up.
// Suspended facts and replaced notes pass the filter, because they become current without a write.
//
// A former version is also current once its text has been edited, which its metadata doesn't show (see former.go). The
// filter therefore names the edited versions, which Store.Edited keeps track of.

// MayBeCurrent returns a filter that every current document passes. edited is the result of Store.Edited.
func MayBeCurrent(edited []string) json.RawMessage {
	return encode(fields{"$or": []any{
		withoutLink,
		fields{replacedByField: ""},
		waitsForSuccessor,
		fields{hashField: fields{"$exists": false}, replacedTextField: fields{"$exists": true}},
		fields{hashField: fields{"$in": append([]string{}, edited...)}},
	}})
}

// unlessEdited is MayBeCurrent without any edited versions. It is a valid filter, so there is no error.
var unlessEdited, _ = snippet.ParseFilter("filter", MayBeCurrent(nil))

// HasLink reports whether a document with this metadata may be a former version. It doesn't decode the metadata.
func HasLink(metadata []byte) bool { return bytes.Contains(metadata, []byte(replacedByField)) }

// Former reports for each hit whether its document is a former version. Most facts have one snippet, so that the hit
// itself tells. If the search has left out a shard, a read might need that shard. So a hit that can't tell then counts
// as a former version.
func Former(ctx context.Context, s Store, found *snippet.SearchResult) ([]bool, error) {
	hits := found.Hits
	docs := make([]document, len(hits))
	var long []snippet.Key
	for i, hit := range hits {
		if !HasLink(hit.Document.Metadata) {
			continue
		}
		doc := &docs[i]
		doc.ID = hit.Document.Key().ID()
		if owner := hit.Document.Owner; !owner.IsZero() {
			doc.Owner = &wire.Owner{Type: owner.Type, ID: owner.ID}
		}
		doc.Metadata = hit.Document.Metadata
		doc.link = linkIn(doc.Metadata)
		switch {
		case doc.link == "":
		case hit.Document.SnippetCount == 1:
			doc.inspectHashes(hashesOf(hit.Content))
		default:
			doc.former = true // until it has been read
			long = append(long, doc.key())
		}
	}
	m := newMemory(s)
	if len(found.MissingShards) == 0 {
		if err := m.releaseNotes(ctx, docs); err != nil {
			return nil, err
		}
		if err := m.load(ctx, long...); err != nil {
			return nil, err
		}
	}
	former := make([]bool, len(hits))
	for i, doc := range docs {
		former[i] = doc.former
		if stored := m.loaded[doc.key()]; stored != nil {
			former[i] = stored.former
		}
	}
	return former, nil
}

// EditedHash reports whether a document is an edited version, and returns the hash by which MayBeCurrent names it. It
// reads the document's texts only if it must.
func EditedHash(metadata []byte, texts iter.Seq2[string, error]) (hash string, isEdited bool, _ error) {
	if !HasLink(metadata) || unlessEdited.Matches(metadata) {
		return "", false, nil
	}
	doc := document{Document: wire.Document{Metadata: metadata}, link: linkIn(metadata)}
	if err := doc.inspectTexts(texts); err != nil || doc.former {
		return "", false, err
	}
	hash, isEdited = decodeFields(metadata)[hashField].(string)
	return hash, isEdited, nil
}

// currentFilter returns MayBeCurrent for the owners of a recall. It returns nil if the recall needs the former
// versions, or if not all edited versions are known.
func (r *recallCall) currentFilter(ctx context.Context) (json.RawMessage, error) {
	if r.in.History || r.hasAskedForFilter {
		return r.filter, nil
	}
	r.hasAskedForFilter = true
	owners := r.owners
	if r.owner != nil {
		owners = []snippet.Owner{snippet.Owner(*r.owner)}
	}
	edited, complete, err := r.m.store.Edited(ctx, owners)
	if complete {
		r.filter = MayBeCurrent(edited)
	}
	return r.filter, err
}

package facts

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A fact that is replaced every hour soon has more former versions than a read can afford to look at. So a read that
// meets many of them adds a filter, which leaves them out.

// mayBeCurrent returns a filter that every current document passes. A former version passes only if its link is
// undated.
func mayBeCurrent(now time.Time) json.RawMessage {
	return encode(fields{"$or": []any{
		fields{returnsPath: fields{"$exists": false}},
		fields{returnsPath: fields{"$gt": 0, "$lte": now.UnixMilli()}},
	}})
}

// CurrentFilters returns the filters that keep former versions from crowding a search. The first filter passes every
// current document. The second may drop some, so it is the last resort.
func CurrentFilters(now time.Time) []json.RawMessage {
	return []json.RawMessage{mayBeCurrent(now), likelyCurrent(now)}
}

// HasLink reports whether a document with this metadata may be a former version. It doesn't decode the metadata.
func HasLink(metadata []byte) bool { return bytes.Contains(metadata, []byte(replacedByField)) }

// WithLink selects the documents that may be former versions. It is a valid filter, so there is no error.
var WithLink, _ = snippet.ParseFilter("filter", withLink)

// WithoutEndedLink returns stored metadata without a link that has run out. The shard's leader removes such a link only
// after its successor has been deleted, and a list must not mark a current document until then.
func WithoutEndedLink(metadata []byte, now func() int64) []byte {
	link, _ := snippet.LinkOf(metadata)
	if link.ReturnsMs == 0 || link.ReturnsMs > now() {
		return metadata
	}
	shown, _ := snippet.MergeMetadata(metadata, []byte(snippet.UnlinkPatch)) // both are valid
	return shown
}

// Former reports for each hit whether its document is a former version.
func Former(ctx context.Context, s Store, found *snippet.SearchResult) ([]bool, error) {
	former := make([]bool, len(found.Hits))
	nowMs := s.Now().UnixMilli()
	var undated []int
	for i, hit := range found.Hits {
		link, isDated := snippet.LinkOf(hit.Document.Metadata)
		former[i] = link.At(nowMs).To != ""
		if former[i] && !isDated {
			undated = append(undated, i)
		}
	}
	// If the search has left out a shard, a read might need that shard. An undated link is then trusted.
	if len(undated) == 0 || len(found.MissingShards) > 0 {
		return former, nil
	}
	keys := make([]snippet.Key, len(undated))
	for n, i := range undated {
		keys[n] = snippet.KeyOf(found.Hits[i].Document.Key().ID(), found.Hits[i].Document.Owner)
	}
	m := newMemory(s)
	err := m.load(ctx, keys...)
	for n, i := range undated {
		former[i] = m.loaded[keys[n]] == nil || m.loaded[keys[n]].former
	}
	return former, err
}

// mayWait selects the former versions that outlive their successors, and the replaced notes.
var mayWait = encode(fields{"$or": []any{
	fields{markField + "." + suspendedByMember: fields{"$exists": true}},
	fields{markField + "." + needsSuccessorMember: true},
}})

// waitingFor returns the documents that are current again when one of an owner's facts expires.
func (m *memory) waitingFor(ctx context.Context, owner *wire.Owner, ids ...string) ([]document, error) {
	found, err := m.predecessors(ctx, owner, ids, mayWait)
	return slices.DeleteFunc(found, func(d document) bool { return !d.waits() }), err
}

// addReturning sets WillReturn in the temporary facts. shorten is applied to each text.
func (m *memory) addReturning(ctx context.Context, facts []wire.Fact, shorten func(string) string) error {
	temporary := map[snippet.Key]*wire.Fact{}
	var keys []snippet.Key
	for i, f := range facts {
		key := keyOf(f.ID, f.Owner)
		if f.ExpiresAt != nil && f.ReplacedBy == "" && temporary[key] == nil {
			temporary[key] = &facts[i]
			keys = append(keys, key)
		}
	}
	for _, group := range byOwner(keys) {
		waiting, err := m.waitingFor(ctx, group.Owner, group.IDs...)
		if err != nil {
			return err
		}
		for _, doc := range waiting {
			first, err := m.beginning(ctx, &doc, 0)
			if err != nil {
				return err
			}
			fact := temporary[keyOf(doc.link.To, doc.Owner)]
			fact.WillReturn = append(fact.WillReturn, wire.Returning{
				ID: doc.ID, Text: shorten(first.Text), Partial: hasPassages(&doc), Ordinary: !doc.remembered,
			})
		}
	}
	return nil
}

package mcpserver

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// No threshold tells a correction ("moved to Lyon") from a second true fact ("also allergic to penicillin"). But an
// outdated fact is nearly always among the nearest neighbours of its correction. So remember offers those, and the
// model decides.

const (
	// similarMemories is how many neighbours remember offers at most.
	similarMemories = 3
	// similarRelevance is the lowest relevance of a neighbour. An offer costs only tokens, so it includes weak hits.
	similarRelevance = 0.4
	// similarQueryBytes is how much of a long text is searched for. A model reads about as much.
	similarQueryBytes = 1_000
	// similarHits is how many hits the neighbours are chosen from. A search can leave out neither chats and
	// files nor the documents that have an owner.
	similarHits = 100
)

// onlyRemembered is the filter for the current memories that remember has written.
const onlyRemembered = `{"$and":[{"` + hashField + `":{"$exists":true}},` + onlyCurrent + `]}`

// similar returns the owner's current memories that are nearest to the text of the memory with this id. It offers no
// chats and files, which can't be replaced: see passages.go.
func (m *memories) similar(
	ctx context.Context, cl *client.Client, owner *wire.Owner, id, text string,
) ([]foundMemory, error) {
	text = strings.TrimSpace(text)
	request := wire.SearchInput{
		Text:      strings.ToValidUTF8(text[:min(len(text), similarQueryBytes)], ""),
		Syntax:    "plain",
		GroupBy:   "document",
		Limit:     new(similarHits),
		Highlight: true,
		// The text is no question. Its names and dates are what an outdated fact shares with it, or differs in.
		Understand: new(false),
		Typos:      new(false),
		Rerank:     new(false),
	}
	if owner != nil {
		request.Owners = []wire.Owner{*owner}
	}
	var neighbours []foundMemory
	for _, filter := range []string{onlyCurrent, onlyRemembered} {
		request.Filter = json.RawMessage(filter)
		found, _, err := cl.Search(ctx, m.collection, request, remote.Linearizable)
		if err != nil {
			return nil, err
		}
		// Hits aren't ordered by their relevance, so the last one alone doesn't tell whether neighbours follow.
		mayHaveMore := len(found.Hits) == similarHits && slices.ContainsFunc(found.Hits[similarHits/2:], isNeighbour)
		hits := slices.DeleteFunc(found.Hits, func(hit wire.Hit) bool {
			return hit.ID == id || !remote.SameOwner(hit.Owner, owner) || !isNeighbour(hit)
		})
		neighbours, err = m.addNeighbours(ctx, cl, neighbours, hits)
		if err != nil {
			return nil, err
		}
		// The second search is for when chats or files have crowded out the memories.
		if len(neighbours) == similarMemories || !mayHaveMore {
			break
		}
	}
	return neighbours, nil
}

// addNeighbours appends the hits that are current memories, until there are similarMemories.
func (m *memories) addNeighbours(
	ctx context.Context, cl *client.Client, neighbours []foundMemory, hits []wire.Hit,
) ([]foundMemory, error) {
	hits = slices.DeleteFunc(hits, func(hit wire.Hit) bool {
		isOffered := slices.ContainsFunc(neighbours, func(f foundMemory) bool { return f.ID == hit.ID })
		// A later passage shows that there are several, which saves the lookup of most chats and files.
		ofRecord := hit.Index > 0 && decodeFields(hit.Metadata)[hashField] == nil
		return isOffered || ofRecord
	})
	docs, err := m.documentsOf(ctx, cl, hits)
	if err != nil {
		return nil, err
	}
	for _, hit := range hits {
		doc := findDocument(docs, hit.ID, hit.Owner)
		canOffer := doc != nil && isCurrent(doc) && !isRecord(doc)
		if canOffer && len(neighbours) < similarMemories {
			neighbours = append(neighbours, m.shown(doc, hit.Content))
		}
	}
	return neighbours, nil
}

// isNeighbour reports whether a hit is near enough to be offered.
func isNeighbour(hit wire.Hit) bool {
	if hit.Relevance >= similarRelevance {
		return true
	}
	// A correction often shares only a name with the outdated fact, which gives a low relevance by words. So without
	// vectors, one shared word is enough. Highlights don't mark stop words.
	sharesWord := slices.ContainsFunc(hit.Highlights, func(h string) bool { return strings.Contains(h, "<em>") })
	return hit.Similarity == nil && sharesWord
}

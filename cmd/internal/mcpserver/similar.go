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
	// similarHits is how many hits the neighbours are chosen from. A search can't be limited to the documents without
	// an owner, so for those it takes ownerlessHits.
	similarHits   = 10
	ownerlessHits = 100
)

// similar returns the owner's current memories that are nearest to the text of the memory with this id.
func (m *memories) similar(
	ctx context.Context, cl *client.Client, owner *wire.Owner, id, text string,
) ([]foundMemory, error) {
	text = strings.TrimSpace(text)
	request := wire.SearchInput{
		Text:      strings.ToValidUTF8(text[:min(len(text), similarQueryBytes)], ""),
		Syntax:    "plain",
		GroupBy:   "document",
		Filter:    json.RawMessage(onlyCurrent),
		Limit:     new(ownerlessHits),
		Highlight: true,
		// The text is no question. Its names and dates are what an outdated fact shares with it, or differs in.
		Understand: new(false),
		Typos:      new(false),
		Rerank:     new(false),
	}
	if owner != nil {
		request.Owners = []wire.Owner{*owner}
		request.Limit = new(similarHits)
	}
	found, _, err := cl.Search(ctx, m.collection, request, remote.Linearizable)
	if err != nil {
		return nil, err
	}
	hits := slices.DeleteFunc(found.Hits, func(hit wire.Hit) bool {
		return hit.ID == id || !remote.SameOwner(hit.Owner, owner) || !isNeighbour(hit)
	})
	hits = hits[:min(len(hits), similarMemories)]
	docs, err := m.documentsOf(ctx, cl, hits)
	if err != nil {
		return nil, err
	}
	var neighbours []foundMemory
	for _, hit := range hits {
		if doc := findDocument(docs, hit.ID, hit.Owner); doc != nil && isCurrent(doc) {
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

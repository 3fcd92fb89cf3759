package query

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A reply such as "Ana: Yes, last May!" means little without the question. So the reranker reads each turn of a
// conversation after the end of the turn before it.
const (
	// previousTurnRunes is the length of that end: about a sentence.
	previousTurnRunes = 120
	// previousTurnsTimeout limits the reads. They may need a shard that the search didn't, and that is down.
	previousTurnsTimeout = time.Second
)

// previousTurns returns, for each hit that is a turn, the end of the snippet before it. The other entries are empty.
// After an error, so are the entries of the turns that were not read.
func (s *Searcher) previousTurns(ctx context.Context, r Request, hits []snippet.Hit) ([]string, error) {
	previous := make([]string, len(hits))
	var turns []int
	var keys []snippet.Key
	for i := range hits {
		if h := &hits[i]; h.Index > 0 && text.IsTurn(h.Content) {
			turns = append(turns, i)
			keys = append(keys, h.Document.Key())
		}
	}
	if len(turns) == 0 {
		return previous, nil
	}
	ctx, cancel := context.WithTimeout(ctx, previousTurnsTimeout)
	defer cancel()
	v, err := Open(ctx, s.Backend, r.Consistency)
	if err != nil {
		return previous, err
	}
	defer v.Close()
	coll, err := v.Collection(r.Collection)
	if err != nil || coll == nil {
		return previous, err
	}
	slices.Sort(keys)
	if err := Gather(ctx, v, slices.Compact(keys)); err != nil {
		return previous, err
	}
	for _, i := range turns {
		if previous[i], err = previousTurn(ctx, v, coll, &hits[i]); err != nil {
			break
		}
	}
	return previous, err
}

// previousTurn returns the end of the snippet before a hit. The view may be newer than that of the search, so the
// result is empty if the hit is no longer in its place, or its id now belongs to another owner.
func previousTurn(ctx context.Context, v View, coll *snippet.Collection, h *snippet.Hit) (string, error) {
	doc, err := Document(v, coll.ID, h.Document.Key())
	if err != nil {
		return "", err
	}
	if doc == nil || doc.Owner != h.Document.Owner || h.Index >= doc.SnippetCount {
		return "", nil
	}
	// The hit is read too, to see whether it is still in its place.
	pair, err := v.Snippets(ctx, coll.ID, doc, h.Index-1, 2, false)
	if err != nil {
		return "", err
	}
	if len(pair) < 2 || pair[1].Content != h.Content {
		return "", nil
	}
	runes := []rune(strings.TrimSpace(pair[0].Content))
	return string(runes[max(len(runes)-previousTurnRunes, 0):]), nil
}

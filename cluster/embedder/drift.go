package embedder

import (
	"context"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/storage/snippet"
)

// A model server may get other weights under the same name. Only the vectors show that, so this file embeds a few
// stored texts again.

// comparedTexts is how many are taken from each end of a collection. A call of a model server may cost money.
const comparedTexts = 5

// VectorsDiffer reports whether a collection's embedder no longer makes the vectors that it has stored. It compares
// both ends of the collection: the oldest vectors differ after a change of the weights, and the newest after that was
// undone.
func (e *Embedders) VectorsDiffer(
	ctx context.Context, view snippet.Reader, c *snippet.Collection,
) (bool, error) {
	for _, order := range []snippet.Order{snippet.ByUpdated, snippet.ByUpdatedDesc} {
		sample, err := sampleVectors(ctx, view, c, order)
		if err != nil {
			return false, err
		}
		var texts []snippet.NumberedText
		var vectors []snippet.Vector
		for _, s := range sample {
			texts = append(texts, snippet.NumberedText{Title: s.title, Content: s.content})
			vectors = append(vectors, s.vector)
		}
		same, err := e.Reproduces(ctx, c, texts, vectors)
		if err != nil {
			return false, err
		}
		if !same {
			return true, nil
		}
	}
	return false, nil
}

type embeddedText struct {
	title, content string
	vector         snippet.Vector
}

// sampleVectors returns the shortest among the first texts that the embedder has embedded. They cost least, and no
// model has truncated them.
func sampleVectors(
	ctx context.Context, view snippet.Reader, c *snippet.Collection, order snippet.Order,
) (sample []embeddedText, err error) {
	const listed, snippetsEach, candidates = 100, 4, 2 * comparedTexts
	page, err := view.Documents(ctx, c.ID, snippet.ListQuery{Order: order, Limit: listed})
	if err != nil {
		return nil, err
	}
	for _, d := range page.Documents {
		snippets, err := view.Snippets(ctx, c.ID, &d, 0, snippetsEach, true)
		if err != nil {
			return nil, err
		}
		for _, s := range snippets {
			if s.ByEmbedder && len(s.Vector) > 0 && strings.TrimSpace(s.Content) != "" {
				sample = append(sample, embeddedText{d.Title, s.Content, s.Vector})
			}
		}
		if len(sample) >= candidates {
			break
		}
	}
	slices.SortStableFunc(sample, func(a, b embeddedText) int { return len(a.content) - len(b.content) })
	return sample[:min(len(sample), comparedTexts)], nil
}

package embedder

import (
	"context"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/storage/snippet"
)

// A model server may replace a model's weights and keep its name. Only the vectors reveal such a change, so this file
// embeds a few stored texts again, and compares the results with the stored vectors.

// comparedTexts is how many of a collection's oldest texts are compared, and how many of its newest. It is small,
// because calls of a model server may cost money.
const comparedTexts = 5

// VectorsDiffer reports whether a collection's embedder now makes different vectors than the stored ones. It checks the
// oldest vectors, which differ if the weights have changed. It also checks the newest vectors, which differ if the
// weights were changed and later changed back.
func (e *Embedders) VectorsDiffer(
	ctx context.Context, view snippet.Reader, c *snippet.Collection,
) (bool, error) {
	// The fingerprints of a local model prove more than a sample, and can't time out.
	m, recorded := e.models[c.Embedder], parseModelName(c.Model)
	if m != nil && m.local != nil && recorded.settings != "" && m.fits(c) == nil {
		return false, nil
	}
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

// sampleVectors reads the first few texts, in the given order, whose vectors the embedder has made, and returns the
// shortest of them. Short texts are the cheapest to embed, and the least likely to have been truncated.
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

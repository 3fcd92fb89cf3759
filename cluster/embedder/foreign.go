package embedder

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/storage/snippet"
)

// sameModelCosine is the lowest similarity at which two vectors of one text count as made by the same model. A
// quantized copy of a model reaches it. Different models don't, even if they were derived from the same base model.
const sameModelCosine = 0.95

// Similarities embeds texts with a collection's embedder, and returns the cosine between each result and the vector
// that a client has sent for that text. Each text is embedded with and without its title and prefix, because the client
// may have done either, and the higher cosine counts. The error is meant to be shown to clients.
func (e *Embedders) Similarities(
	ctx context.Context, c *snippet.Collection, texts []snippet.NumberedText, vectors []snippet.Vector,
) ([]float64, error) {
	if e.models[c.Embedder] == nil {
		return nil, e.unknown(c.Embedder)
	}
	m, err := e.forCollection(ctx, c)
	if err != nil {
		return nil, err
	}
	var inputs []string
	var textOf []int // the index in texts of each input
	for i, full := range m.inputs(slices.Clone(texts)) {
		for _, input := range slices.Compact([]string{full.Content, compose(texts[i].Content)}) {
			inputs = append(inputs, cut(input, m.MaxBytes))
			textOf = append(textOf, i)
		}
	}
	var made []snippet.Vector
	for batch := range slices.Chunk(inputs, m.batchSize()) {
		some, _, err := m.embedForClient(ctx, batch)
		if err != nil {
			return nil, err
		}
		made = append(made, some...)
	}
	if m.local != nil {
		// The vector may also be the backlog's, which treats unknown tokens differently than embedForClient.
		asStored, err := m.call(ctx, bert.Foreground, m.Timeout, inputs)
		if err != nil {
			return nil, err
		}
		made = append(made, asStored...)
	}
	cosines := make([]float64, len(texts))
	for at, v := range made {
		if i := textOf[at%len(inputs)]; len(v) == len(vectors[i]) {
			cosines[i] = max(cosines[i], v.Cosine(vectors[i]))
		}
	}
	return cosines, nil
}

// Reproduces reports whether a collection's embedder turns the texts into nearly the given vectors. See Similarities.
func (e *Embedders) Reproduces(
	ctx context.Context, c *snippet.Collection, texts []snippet.NumberedText, vectors []snippet.Vector,
) (bool, error) {
	cosines, err := e.Similarities(ctx, c, texts, vectors)
	if err != nil {
		return false, err
	}
	differing := slices.DeleteFunc(cosines, func(cosine float64) bool { return cosine >= sameModelCosine })
	// Up to a third may differ, because a text may have been edited after it was embedded.
	return 3*len(differing) <= len(texts), nil
}

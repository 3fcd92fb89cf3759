package embedder

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// sameModelCosine leaves room for quantization. Models that share an ancestor stay below it.
const sameModelCosine = 0.95

// Similarities embeds texts with a collection's embedder, and returns the cosine of each to the vector that a client
// has sent for it. The client may or may not have embedded the title and the prefix too, so the higher of both counts.
// The error is meant to be shown to clients.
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
	for batch := range slices.Chunk(inputs, m.Batch) {
		some, _, err := m.embedForClient(ctx, batch)
		if err != nil {
			return nil, err
		}
		made = append(made, some...)
	}
	cosines := make([]float64, len(texts))
	for at, v := range made {
		if i := textOf[at]; len(v) == len(vectors[i]) {
			cosines[i] = max(cosines[i], v.Cosine(vectors[i]))
		}
	}
	return cosines, nil
}

// Reproduces reports whether a collection's embedder makes these vectors of these texts. See Similarities.
func (e *Embedders) Reproduces(
	ctx context.Context, c *snippet.Collection, texts []snippet.NumberedText, vectors []snippet.Vector,
) (bool, error) {
	cosines, err := e.Similarities(ctx, c, texts, vectors)
	if err != nil {
		return false, err
	}
	differing := slices.DeleteFunc(cosines, func(cosine float64) bool { return cosine >= sameModelCosine })
	return 3*len(differing) <= len(texts), nil // one text may have been edited after it was embedded
}

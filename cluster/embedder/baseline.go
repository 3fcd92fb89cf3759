package embedder

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/storage/snippet"
)

// maxBaselineCosine leaves room for the cosines of related texts.
const maxBaselineCosine = 0.9

// A static model averages the vectors of a text's tokens, so one shared word brings two texts near, whatever they say.
const (
	// staticBaselineCosine replaces the measured baseline, whose texts share no words.
	staticBaselineCosine = 0.2
	// staticAlpha gives the vector less weight in a hybrid search, because it mostly repeats what the words have found.
	staticAlpha = 0.25
)

// Alpha returns the weight of the model's vector in a hybrid search that gives none; 0 for the usual one.
func (o Options) Alpha() float64 {
	if o.local != nil && o.local.IsStatic() {
		return staticAlpha
	}
	return 0
}

// unrelatedQueries have nothing to do with unrelatedTexts.
var (
	unrelatedQueries = []string{
		"how do I renew my passport", "best soil for tomatoes", "why is the build failing", "who wrote this symphony",
	}
	unrelatedTexts = []string{
		"The ferry leaves the harbour at nine.",
		"Copper conducts heat better than steel.",
		"She told me that her brother plays chess on Sundays.",
		"Invoices are due within thirty days of delivery.",
	}
)

// WithMeasuredBaseline sets BaselineCosine of a local model to the mean cosine of some unrelated queries and texts,
// unless it is set. The mean is rounded down to a tenth. That hides the rounding errors by which the nodes' kernels
// differ, and gives 0 for the many models that need no baseline.
func (o Options) WithMeasuredBaseline(ctx context.Context) (Options, error) {
	if o.BaselineCosine != 0 {
		return o, nil
	}
	if o.local.IsStatic() {
		o.BaselineCosine = staticBaselineCosine
		return o, nil
	}
	inputs := slices.Concat(unrelatedQueries, unrelatedTexts)
	for i := range inputs {
		if i < len(unrelatedQueries) {
			inputs[i] = o.QueryPrefix + inputs[i]
		} else {
			inputs[i] = o.DocumentPrefix + inputs[i]
		}
	}
	embeddings, err := o.local.Embed(ctx, bert.Interactive, inputs)
	if err != nil {
		return o, fmt.Errorf("measure the baseline cosine: %w", err)
	}
	sum := 0.0
	for _, query := range embeddings[:len(unrelatedQueries)] {
		for _, text := range embeddings[len(unrelatedQueries):] {
			sum += snippet.VectorOf(query).Cosine(snippet.VectorOf(text))
		}
	}
	mean := sum / float64(len(unrelatedQueries)*len(unrelatedTexts))
	if mean > 0 { // false for NaN too
		o.BaselineCosine = min(math.Floor(10*mean)/10, maxBaselineCosine)
	}
	return o, nil
}

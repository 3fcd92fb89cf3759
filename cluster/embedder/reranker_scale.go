package embedder

import (
	"math"
	"slices"
	"sync/atomic"
)

const (
	// maxBoundedScore is the largest magnitude of a probability or a cosine, with the rounding errors of float16.
	maxBoundedScore = 1.01
	// probabilityMargin keeps the logits of 0 and 1 finite.
	probabilityMargin = 1e-7
	// cosineScale turns a difference of cosines into one of logits. It is the inverse of the temperature with which
	// sentence-transformers trains embedding models.
	cosineScale = 20

	scaleProbeQuery = "What is the capital of France?"
)

// scaleProbeTexts are a plain answer to scaleProbeQuery and an unrelated text. Their logits are far from 0.
var scaleProbeTexts = []string{"Paris is the capital of France.", "Knead the dough, and let it rise for an hour."}

// scoreScale detects the scale of a rerank API's scores. Most servers return probabilities, llama.cpp returns logits,
// and vLLM returns cosines for an embedding model. No response says which, and the scores of one call don't tell
// either, since logits may happen to be small. So the scale is found once, and then holds for all calls.
type scoreScale struct {
	// logits is set once any score has been too large for a probability or a cosine.
	logits atomic.Bool
	// probed is set once the server has scored scaleProbeTexts.
	probed atomic.Bool
}

// toLogits converts a server's scores in place. While the scale is unknown, it calls probe for the scores of
// scaleProbeTexts. If that fails, the scores count as bounded, as most servers' are, and the next call probes again.
func (s *scoreScale) toLogits(scores []float32, probe func() ([]float32, error)) {
	s.observe(scores)
	if !s.logits.Load() && !s.probed.Load() {
		if extremes, err := probe(); err == nil {
			s.observe(extremes)
			s.probed.Store(true)
		}
	}
	if s.logits.Load() {
		return
	}
	for i, score := range scores {
		scores[i] = boundedToLogit(float64(score))
	}
}

func (s *scoreScale) observe(scores []float32) {
	if slices.ContainsFunc(scores, func(score float32) bool { return max(score, -score) > maxBoundedScore }) {
		s.logits.Store(true)
	}
}

// boundedToLogit converts a probability or a cosine. One function serves both, because the cosines of many models are
// never negative, and can't be told from probabilities. Negative cosines keep their order, below all other scores.
func boundedToLogit(score float64) float32 {
	p := min(max(score, probabilityMargin), 1-probabilityMargin)
	return float32(math.Log(p/(1-p)) + float64(cosineScale*min(score, 0)))
}

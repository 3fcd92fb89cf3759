package bert

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"runtime"
	"time"

	"github.com/snipdb/snipdb/cluster/embedder/bert/internal/tokenizer"
	"github.com/snipdb/snipdb/cluster/embedder/hub"
	"github.com/snipdb/snipdb/cluster/embedder/internal/callqueue"
)

// usualMultiplications is how many weights a typical CPU multiplies in a second. It gives the estimate of a model's
// speed until calls have been measured.
const usualMultiplications = 25e9

// maxPairTokens is the most that a cross-encoder reads of a query and a text. With a window of 8,192 tokens, one long
// hit would take more time than a search has.
const maxPairTokens = 1024

// CrossEncoder is a model that reads a query and a text together, and scores the text's relevance. It is safe for
// concurrent use.
type CrossEncoder struct {
	model
	head *head
	// queue has a slot for each of the cpus. A call's work is its tokens per slot.
	queue *callqueue.Queue
	cpus  int
}

// LoadCrossEncoder loads a reranking model. The error says why a model can't be had or can't run.
func LoadCrossEncoder(ctx context.Context, source *hub.Source) (*CrossEncoder, error) {
	e, err := loadCrossEncoder(ctx, source, bestKernel())
	if err != nil {
		return nil, fmt.Errorf("model %s: %w", source, err)
	}
	return e, nil
}

func loadCrossEncoder(ctx context.Context, source *hub.Source, k kernel) (*CrossEncoder, error) {
	c, err := readConfig(ctx, source)
	switch {
	case err != nil:
		return nil, err
	case !c.isCrossEncoder() && hasHeadInModules(ctx, source):
		return nil, errHeadInModules
	case !c.isCrossEncoder():
		return nil, errors.New("it is not a cross-encoder; for reranking, take one such as " +
			"cross-encoder/ms-marco-MiniLM-L6-v2")
	case len(c.Labels) > 1:
		return nil, fmt.Errorf("it is a classifier with %d labels, and a reranker has a single score", len(c.Labels))
	}
	weights := c.Layers * c.layerWeights() // each token is multiplied with each of them once
	e := &CrossEncoder{cpus: runtime.GOMAXPROCS(0)}
	e.queue = callqueue.New(callqueue.Options{
		Slots: int64(e.cpus), UnitTime: time.Duration(float64(weights) / usualMultiplications * float64(time.Second)),
	})
	err = e.load(ctx, source, c, 0, k, func(file *tensorFile) (err error) {
		e.head, err = architectures[c.Type].readHead(c, file)
		return err
	})
	if err != nil {
		return nil, err
	}
	e.maxTokens = min(e.maxTokens, maxPairTokens)
	return e, nil
}

var errHeadInModules = unsupported("it is a reranker whose head is in modules.json, as sentence-transformers lays " +
	"it out, and only a head in the model itself (…ForSequenceClassification) is supported")

// hasHeadInModules reports whether the last of a model's modules is a linear layer with a single output, the score.
// It serves only to explain a refusal, so a file that can't be read means no.
func hasHeadInModules(ctx context.Context, source *hub.Source) bool {
	var modules []module
	if err := readJSON(ctx, source, "modules.json", &modules); err != nil || len(modules) == 0 {
		return false
	}
	last := modules[len(modules)-1]
	if last.class() != ".Dense" || !fs.ValidPath(last.Path) {
		return false
	}
	var dense struct {
		Outputs int `json:"out_features"`
	}
	err := readJSON(ctx, source, path.Join(last.Path, "config.json"), &dense)
	return err == nil && dense.Outputs == 1
}

// Score returns a logit for each text: the higher, the better the text answers the query. If the two have more than
// MaxTokens tokens, the longer one is truncated. Calls wait for their turn, fairly among the owners of
// their contexts. Score fails if the context ends, or without beginning if it can't finish before the deadline.
func (e *CrossEncoder) Score(ctx context.Context, query string, texts []string) ([]float32, error) {
	inputs := make([]tokenizer.Encoding, len(texts))
	for i, text := range texts {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		inputs[i] = e.tokenizer.EncodePair(query, text, e.maxTokens)
	}
	logits := make([]float32, len(texts))
	classify := func(text int, s states) { logits[text] = e.head.logit(s) }
	err := e.queue.Do(ctx, e.size(inputs), func() error {
		return e.network.run(ctx, reranking, inputs, !e.head.mean, classify)
	})
	if err != nil {
		return nil, err
	}
	return logits, nil
}

// size returns how many CPUs the inputs keep busy, and how many tokens each of these gets.
func (e *CrossEncoder) size(inputs []tokenizer.Encoding) callqueue.Size {
	var tokens, passes int
	for _, input := range inputs {
		tokens += len(input.IDs)
	}
	for rest := inputs; len(rest) > 0; passes++ {
		rest = rest[len(nextPass(rest)):]
	}
	cpus := min(max(passes, 1), e.cpus) // a pass runs on one CPU
	return callqueue.Size{Slots: int64(cpus), Work: float64(max(tokens, 1)) / float64(cpus)}
}

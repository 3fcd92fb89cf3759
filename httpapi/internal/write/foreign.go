package write

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A client needn't say which model made its vectors. If that model differs from the embedder's but has the same
// dimension, searches rank at random without any error. So when an import or a change of the collection combines such
// vectors with an embedder, a few of their texts are embedded again, and the vectors are compared. A mismatch is only a
// warning, because the client may have embedded different text, or may search with its own vectors.

const (
	// sampleTexts is how many texts are embedded for one request.
	sampleTexts = 5
	// compareTimeout bounds how long the comparison delays the response to a write that has been applied.
	compareTimeout = 3 * time.Second
	// comparePause is how long imports skip the comparison after it has timed out. Otherwise a slow embedder would
	// delay every request of an import.
	comparePause = time.Minute
)

// Sample keeps up to sampleTexts texts that came with a client's vector. It prefers texts whose vector names no model,
// and then short texts, which are cheapest to embed and least likely to have been truncated by a model. It is safe for
// concurrent use.
type Sample struct {
	mu    sync.Mutex // guards texts
	texts []sampledText
	// stored is set if the sample comes from stored documents instead of a request. missed is set if the collection has
	// vectors, but the sampled documents have none.
	stored, missed bool
}

type sampledText struct {
	title, content, model string
	vector                snippet.Vector
}

func (s *Sample) add(text sampledText) {
	if strings.TrimSpace(text.content) == "" {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	at, found := slices.BinarySearchFunc(s.texts, text, func(a, b sampledText) int {
		return cmp.Or(len(a.model)-len(b.model), len(a.content)-len(b.content), strings.Compare(a.content, b.content))
	})
	if !found && at < sampleTexts {
		s.texts = slices.Insert(s.texts[:min(len(s.texts), sampleTexts-1)], at, text)
	}
}

// Add samples the documents of a proposal that has been applied.
func (s *Sample) Add(p *Proposal) {
	if len(p.vectors.slots) == 0 || p.Vectors.OtherModel > 0 {
		// No vectors, or the response already reports another model.
		return
	}
	for _, m := range p.command.Mutations() {
		doc := m.GetPutDocument()
		for _, in := range doc.GetSnippets() {
			if len(in.GetVector()) > 0 && !in.GetByEmbedder() {
				s.add(sampledText{doc.GetTitle(), in.GetContent(), in.GetModel(), in.GetVector()})
			}
		}
	}
}

// sampleStored samples the first documents of a collection that have vectors.
func sampleStored(ctx context.Context, v query.View, coll *snippet.Collection) (*Sample, error) {
	const listed, read, snippetsEach = 1000, 20, 4
	page, err := v.Documents(ctx, coll.ID, snippet.ListQuery{Order: snippet.ByID, Limit: listed})
	if err != nil {
		return nil, err
	}
	docs := slices.DeleteFunc(page.Documents, func(d snippet.Document) bool { return d.EmbeddedCount == 0 })
	sample := &Sample{stored: true, missed: len(docs) == 0 && coll.Embedded > 0 && coll.Embedder == ""}
	for i := 0; i < len(docs); i += 1 + len(docs)/read {
		snippets, err := v.Snippets(ctx, coll.ID, &docs[i], 0, snippetsEach, true)
		if err != nil {
			return nil, err
		}
		for _, s := range snippets {
			if len(s.Vector) > 0 && !s.ByEmbedder {
				sample.add(sampledText{docs[i].Title, s.Content, s.Model, s.Vector})
			}
		}
	}
	return sample, nil
}

// CompareVectors embeds the sample's texts with the collection's embedder, if there is one. It returns a warning if the
// vectors differ from the client's, or can't be compared. Nothing may be added to the sample during the call. The
// warning contains no counts, so that it is the same for many requests, and clients show it only once.
func (o *Operation) CompareVectors(ctx context.Context, sample *Sample) apierr.Warning {
	return apierr.Warn(wire.WarningModelMismatch, o.compareVectors(ctx, sample))
}

func (o *Operation) compareVectors(ctx context.Context, sample *Sample) (warning string) {
	switch {
	case o.w.opts.Embedders == nil, sample == nil:
		return ""
	case sample.missed:
		return o.notCompared("the first documents have no vectors")
	case len(sample.texts) == 0:
		return ""
	}
	timeout := compareTimeout
	if deadline, ok := ctx.Deadline(); ok { // the response must still be in time
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// This node may not have applied the write yet.
	coll, err := query.CollectionAt(ctx, o.w.node, o.Collection, contract.Linearizable)
	if err != nil || coll == nil {
		return ""
	}
	waiting, known := coll.Identify(sample.texts[0].vector.Dimension(), sample.texts[0].model)
	if waiting && known && !sample.stored {
		coll = coll.Waiting()
	}
	if coll.Embedder == "" {
		return ""
	}
	coll = query.WithStandIn(ctx, o.w.opts.Embedders, coll)
	var texts []snippet.NumberedText
	var vectors []snippet.Vector
	for _, text := range sample.texts {
		if text.model != "" && o.w.opts.Embedders.CheckModel(coll.Embedder, text.model) == nil {
			continue // its model is known to be the embedder's
		}
		texts = append(texts, snippet.NumberedText{Title: text.title, Content: text.content})
		vectors = append(vectors, text.vector)
	}
	if len(texts) == 0 {
		return ""
	}
	unavailable := o.notCompared(fmt.Sprintf("the embedder %+q has failed or is busy", coll.Embedder))
	timedOut, isSlow := o.w.slowEmbedders.Load(coll.Embedder)
	if isSlow && !sample.stored && time.Since(timedOut.(time.Time)) < comparePause {
		return unavailable
	}
	same, err := o.w.opts.Embedders.Reproduces(ctx, coll, texts, vectors)
	if err != nil {
		if timeout == compareTimeout && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			o.w.slowEmbedders.Store(coll.Embedder, time.Now())
		}
		return unavailable
	}
	if same {
		return ""
	}
	return fmt.Sprintf("the vectors that came with the texts of %q differ from those of its embedder %+q. They are "+
		"of another model, or were made of other text, so searches by text may rank them wrongly. They are kept. %s",
		o.Collection, coll.Embedder, o.reembedAdvice())
}

func (o *Operation) notCompared(why string) string {
	return fmt.Sprintf("%s, so the vectors that came with the texts of %q were not compared with the embedder's. "+
		"If they are of another model, searches by text rank them wrongly. %s", why, o.Collection, o.reembedAdvice())
}

func (o *Operation) reembedAdvice() string {
	return "To replace them, run: snipctl collection reembed " + o.Collection + " (it deletes all vectors of the " +
		"collection and embeds every text again, which costs the model's time or fees; until then, a text is found " +
		"by its words only)"
}

package ingest

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A node embeds a text again if its exported vector names a different model than the collection uses. But a model
// server may have been given new weights under the same name, which the node can't detect. So the import decides
// whether to keep a document's vectors, by the time at which the document was created:
//
//   - After the collection's last update, which is a reembed or any PUT of its settings: the vectors are kept.
//   - Between the collection's creation and its last update: the vectors are left out, and the embedder makes new ones.
//   - Before the collection's creation: the times prove nothing. A plain import trusts the model's name. An undo
//     (--only-missing) has one document embedded again as a sample. If the sample gets the vector that it has in the
//     export, the other documents keep their vectors.
//
// A client's own vectors are never left out.

const (
	// sampleTimeout is how long an import with --only-missing waits for its sample document to be embedded.
	sampleTimeout = 20 * time.Second
	// sameModelCosine is the least cosine similarity of two vectors that one model makes of one text. It is below 1,
	// because the results of a model server vary with its hardware and its batches.
	sameModelCosine = 0.999
)

// modelHistory decides which vectors of an export may be from before a change of model. Its zero value, which is for a
// collection without an embedder, keeps all vectors.
type modelHistory struct {
	// created is when the collection was created, and changed is when its settings were last updated.
	created, changed time.Time
	// distrustsOlder is set if the documents that are older than the collection are embedded again.
	distrustsOlder bool
	sampled        bool
}

// hasUnprovenVector reports whether a snippet's vector comes from an embedder whose model is identified only by a name,
// so that its weights may have changed. That isn't so for a model that runs inside a node: its name includes a
// checksum, which the node compares.
func hasUnprovenVector(s wire.SnippetInput) bool {
	return s.EmbeddedBy == wire.EmbeddedByEmbedder && !strings.Contains(s.Model, "@sha256:")
}

func createdBefore(doc *importer.Document, t time.Time) bool {
	return doc.First.CreatedAt != nil && doc.First.CreatedAt.Before(t)
}

func (h *modelHistory) mayPredateModel(doc *importer.Document) bool {
	if createdBefore(doc, h.created) {
		return h.distrustsOlder
	}
	return createdBefore(doc, h.changed)
}

// dropOldVectors removes the embedder's vectors from a document that may be from before a change of model.
func (r *importRun) dropOldVectors(doc *importer.Document) {
	if !r.models.mayPredateModel(doc) {
		return
	}
	dropped := 0
	for _, part := range append([][]wire.SnippetInput{doc.First.Snippets}, doc.Rest...) {
		for i, s := range part {
			if hasUnprovenVector(s) {
				part[i] = wire.SnippetInput{Content: s.Content}
				dropped++
			}
		}
	}
	r.countVectors(wire.VectorReport{Reembedded: dropped})
}

// storeSample tests whether the model still makes the export's vectors, by storing one missing document without its
// vectors. It does so once, with a document that is older than the collection. It returns the documents that remain to
// be stored.
func (w *missingWriter) storeSample(ctx context.Context, missing []sentDocument) ([]sentDocument, error) {
	i := slices.IndexFunc(missing, func(doc sentDocument) bool {
		isOlder := createdBefore(&doc.Document, w.models.created)
		return isOlder && slices.ContainsFunc(doc.First.Snippets, hasUnprovenVector)
	})
	if w.models.sampled || i < 0 {
		return missing, nil
	}
	sample := missing[i]
	exported := slices.Clone(sample.First.Snippets) // create removes the vectors
	outcome := w.create(ctx, &sample.Document)
	if outcome == nil {
		w.models.sampled = true
		w.models.distrustsOlder = !w.getsSameVector(ctx, &sample.First, exported)
	}
	return slices.Delete(missing, i, i+1), w.settle(ctx, sample, outcome)
}

// getsSameVector waits until the embedder has embedded a snippet of the sample, and compares the vector with the
// export's. After an error or a timeout it returns false, because embedding the texts again is always correct.
func (w *missingWriter) getsSameVector(
	ctx context.Context, doc *wire.DocumentInput, exported []wire.SnippetInput,
) bool {
	const pollEvery = 100 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	i := slices.IndexFunc(exported, hasUnprovenVector)
	for {
		stored, _, err := w.cl.GetSnippet(ctx, w.name, doc.ID, i,
			client.OwnedBy(doc.Owner), client.WithEmbeddings(client.AsBase64), remote.Linearizable)
		if err != nil {
			return false
		}
		if stored.Embedded {
			a, b := vectorOf(exported[i]), decodeVector(stored.VectorBase64)
			return len(a) == len(b) && dot(a, b) >= sameModelCosine*math.Sqrt(dot(a, a)*dot(b, b))
		}
		time.Sleep(pollEvery)
	}
}

package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/probe"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A model server may get other weights under the same name. Only the vectors show that, so the report embeds a few
// stored texts again.

// These limit what a report sends to a model server, which may cost money.
const (
	comparedCollections = 8
	comparedTexts       = 5 // at each end of a collection
)

// vectorsProbe fails if an embedder no longer makes the vectors that it has stored. A server that fails or is slow is
// the finding of another probe, so this one ends early, with what it has found until then.
func (r *reporter) vectorsProbe(name string) probe.Probe {
	return check(probe.Vectors, "embedder "+name, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, probe.Timeout*2/3)
		defer cancel()
		var differing []string
		for _, c := range r.collectionsToCompare(name) {
			differ, err := r.vectorsDiffer(ctx, &c)
			if err == nil && differ {
				differing = append(differing, c.Name)
			}
		}
		if len(differing) == 0 {
			return nil
		}
		return fmt.Errorf("its model now makes other vectors than it made for %s", strings.Join(differing, ", "))
	})
}

// collectionsToCompare returns collections with vectors of an embedder. Those whose settings are oldest come first, so
// one that is embedded again makes room for the next.
func (r *reporter) collectionsToCompare(name string) []snippet.Collection {
	all := slices.DeleteFunc(storedCollections(r.s.store), func(c snippet.Collection) bool {
		// No model is recorded for clients' vectors, or for those that are being dropped. The status reports a model
		// with another name.
		return c.Embedder != name || c.Embedded == 0 || c.Model == "" || !r.s.embedders.Serves(&c)
	})
	slices.SortStableFunc(all, func(a, b snippet.Collection) int { return cmp.Compare(a.Revision, b.Revision) })
	return all[:min(len(all), comparedCollections)]
}

// vectorsDiffer compares both ends of a collection. The oldest vectors differ after a change of the weights, and the
// newest after that was undone.
func (r *reporter) vectorsDiffer(ctx context.Context, c *snippet.Collection) (bool, error) {
	for _, order := range []snippet.Order{snippet.ByUpdated, snippet.ByUpdatedDesc} {
		sample, err := r.sampleVectors(ctx, c, order)
		if err != nil {
			return false, err
		}
		var texts []snippet.NumberedText
		var vectors []snippet.Vector
		for _, s := range sample {
			texts = append(texts, snippet.NumberedText{Title: s.title, Content: s.content})
			vectors = append(vectors, s.vector)
		}
		same, err := r.s.embedders.Reproduces(ctx, c, texts, vectors)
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
func (r *reporter) sampleVectors(
	ctx context.Context, c *snippet.Collection, order snippet.Order,
) (sample []embeddedText, err error) {
	const listed, snippetsEach, candidates = 100, 4, 2 * comparedTexts
	view, err := r.s.store.View()
	if err != nil {
		return nil, err
	}
	defer view.Close()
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

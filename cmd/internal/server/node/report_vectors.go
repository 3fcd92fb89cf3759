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

// comparedCollections is how many collections a report checks for each embedder. Each check calls the model server,
// which may cost money.
const comparedCollections = 8

// vectorsProbe returns a probe that fails if an embedder now returns different vectors for texts that it has embedded
// before. Another probe reports a model server that fails or is slow. So this probe ignores errors, stops before the
// timeout, and reports the differences that it has found by then.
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

// collectionsToCompare returns up to comparedCollections collections that have vectors from an embedder. It prefers the
// collections whose settings are oldest. A reembed updates the settings, so once the operator has repaired a
// collection, the next report checks another.
func (r *reporter) collectionsToCompare(name string) []snippet.Collection {
	all := slices.DeleteFunc(storedCollections(r.s.store), func(c snippet.Collection) bool {
		// Skip a collection without a recorded model: its vectors come from clients, or are being dropped. Also skip
		// one whose model has a different name than the embedder's, because the status already reports that.
		fits := r.s.embedderOptions[name].CheckCollection(&c) == nil
		return c.Embedder != name || c.Changing() || c.Embedded == 0 || c.Model == "" || !fits
	})
	slices.SortStableFunc(all, func(a, b snippet.Collection) int { return cmp.Compare(a.Revision, b.Revision) })
	return all[:min(len(all), comparedCollections)]
}

func (r *reporter) vectorsDiffer(ctx context.Context, c *snippet.Collection) (bool, error) {
	if served := r.s.embedders.WithStandIn(ctx, c); served.Embedder != c.Embedder {
		return false, nil // the embedder has a new model on purpose, and a stand-in has the old one
	}
	view, err := r.s.store.View()
	if err != nil {
		return false, err
	}
	defer view.Close()
	return r.s.embedders.VectorsDiffer(ctx, view, c)
}

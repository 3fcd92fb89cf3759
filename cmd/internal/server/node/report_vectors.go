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

// comparedCollections limits what a report sends to a model server, which may cost money.
const comparedCollections = 8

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
		fits := r.s.embedderOptions[name].CheckCollection(&c) == nil
		return c.Embedder != name || c.Changing() || c.Embedded == 0 || c.Model == "" || !fits
	})
	slices.SortStableFunc(all, func(a, b snippet.Collection) int { return cmp.Compare(a.Revision, b.Revision) })
	return all[:min(len(all), comparedCollections)]
}

func (r *reporter) vectorsDiffer(ctx context.Context, c *snippet.Collection) (bool, error) {
	view, err := r.s.store.View()
	if err != nil {
		return false, err
	}
	defer view.Close()
	return r.s.embedders.VectorsDiffer(ctx, view, c)
}

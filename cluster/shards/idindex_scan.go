package shards

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The id index is derived from the documents, so it can be compared with them and rebuilt. This file has the scan that
// finds the documents to which the index doesn't lead. idindex_repair.go repairs one such document, and
// idindex_rebuild.go decides when to do both.

// scanTimeout is how long a step of the scan is retried. It allows for an election, for the locks of an orphaned
// transaction, and for the other shards to find a recovered one.
func (ix *idIndex) scanTimeout() time.Duration { return 10 * ix.o.orphanAfter }

var linearizable = contract.Consistency{Level: contract.Linearizable}

// suspect is a document to which the id index did not lead. The document and the index were read at different times, so
// a concurrent write may be the reason.
type suspect struct {
	collection string
	shard      string // which has the document
	doc        snippet.Document
	// noEntry is true if the id's shard has nothing for the id. Otherwise it has another document, or an entry for
	// another owner.
	noEntry bool
}

// idScan compares documents with the id index, a page at a time. It reads through the RPCs of lists and multi-gets, but
// without their validation, so it also works on a closed shard. No view stays open between pages.
type idScan struct {
	ids *idIndex
	// wanted selects the documents to compare, by their shard and the slot of their id; nil selects all.
	wanted func(shard string, idSlot byte) bool
	// visit is called with the suspects of each page, and is retried if it fails.
	visit func(ctx context.Context, suspects []suspect) error
	// pageDone is called after each page, with the number of its documents.
	pageDone func(documents int)
	// throttled makes the scan pause after each page, like a migration.
	throttled bool
}

// run scans collections in shards. If one shard fails, it continues with the others.
func (sc *idScan) run(ctx context.Context, shards, collections []string) error {
	var errs []error
	for _, shard := range shards {
		for _, collection := range collections {
			if err := sc.scanCollection(ctx, shard, collection); err != nil {
				errs = append(errs, fmt.Errorf("collection %q in shard %s: %w", collection, shard, err))
				break
			}
		}
	}
	return errors.Join(errs...)
}

func (sc *idScan) scanCollection(ctx context.Context, shard, collection string) error {
	in := &listRequest{Order: snippet.ByID, Limit: snippet.MaxPage}
	for {
		begun := time.Now()
		in.NowMs = sc.ids.now().UnixMilli()
		var page *listResponse
		err := sc.ids.retry(ctx, func(ctx context.Context) error {
			err := sc.ids.reads.withView(ctx, collection, func(v *view) (err error) {
				page, err = v.list(ctx, shard, in)
				return err
			})
			if err != nil {
				return err
			}
			suspects, err := sc.suspects(ctx, shard, collection, page.Documents)
			if err != nil || len(suspects) == 0 {
				return err
			}
			return sc.visit(ctx, suspects)
		})
		if err != nil {
			return err
		}
		sc.pageDone(len(page.Documents))
		in.From = page.End
		if in.From == nil {
			return nil
		}
		if sc.throttled {
			contract.Pause(ctx, pauseFactor*time.Since(begun))
		}
	}
}

// suspects looks up the ids of a shard's documents in the id index. Like view.lookup, it reads the source of a
// migrating slot first, and then a newer view of the target.
func (sc *idScan) suspects(
	ctx context.Context, shard, collection string, documents []snippet.Document,
) (suspects []suspect, err error) {
	c := sc.ids.catalog.current()
	open := map[string]snippet.Document{} // the documents for whose ids no shard has had anything so far
	probes := map[string]probe{}
	for _, d := range documents {
		slot := command.Slot(collection, d.ID)
		// A lookup finds a document without an entry if its key names the owner, or if it is in the shard of its id.
		needsEntry := !snippet.KeyHasOwner(d.ID) && shardOf(c, slot) != shard
		if !needsEntry {
			continue
		}
		if sc.wanted != nil && !sc.wanted(shard, slot) {
			continue
		}
		// A suspect may be kept for long, so drop its large fields.
		d.Title = ""
		d.Metadata = nil
		open[d.ID] = d
		probes[d.ID] = probe{slot: slot}
	}
	for round, shardFor := range []func(*command.Catalog, byte) string{shardOf, targetOf} {
		byShard := map[string][]string{}
		for id := range open {
			name := shardFor(c, probes[id].slot)
			slotMigrates := name != shardOf(c, probes[id].slot)
			if round == 0 || slotMigrates {
				byShard[name] = append(byShard[name], id)
			}
		}
		for name, ids := range byShard {
			var found []*lookupResult
			err := sc.ids.reads.withView(ctx, collection, func(v *view) (err error) {
				found, err = v.locate(ctx, name, ids, probes)
				return err
			})
			if err != nil {
				return nil, err
			}
			for i, result := range found {
				if result.empty() {
					continue
				}
				if d := open[ids[i]]; !result.leadsTo(d.Owner) {
					suspects = append(suspects, suspect{collection: collection, shard: shard, doc: d})
				}
				delete(open, ids[i])
			}
		}
	}
	for _, d := range open {
		suspects = append(suspects, suspect{collection: collection, shard: shard, doc: d, noEntry: true})
	}
	return suspects, nil
}

// leadsTo reports whether the result from an id's slot is a document of the owner, or an entry for that owner.
func (r *lookupResult) leadsTo(owner snippet.Owner) bool {
	if r.Document != nil {
		return r.Document.Owner == owner
	}
	return !r.IDEntry.IsZero() && r.IDEntry == owner
}

// retry runs an idempotent step until it succeeds, or until scanTimeout is over.
func (ix *idIndex) retry(ctx context.Context, step func(context.Context) error) error {
	begun := time.Now()
	for {
		attempt, cancel := context.WithTimeout(ctx, moveTimeout)
		err := step(attempt)
		cancel()
		if err == nil || time.Since(begun) > ix.scanTimeout() || !contract.Pause(ctx, ix.o.pollInterval) {
			return err
		}
	}
}

type collectionsRequest struct {
	After string `json:"after,omitempty"`
}

type collectionsResponse struct {
	Names []string `json:"names"`
}

// onCollections serves routeCollections.
func (ix *idIndex) onCollections(ctx context.Context, in *collectionsRequest) (*collectionsResponse, error) {
	out := &collectionsResponse{}
	return out, ix.reads.withView(ctx, "", func(v *view) error {
		page, err := v.Collections(in.After, collectionsPage)
		for _, c := range page {
			out.Names = append(out.Names, c.Name)
		}
		return err
	})
}

// collectionsIn returns the names of a shard's collections.
func (ix *idIndex) collectionsIn(ctx context.Context, shard string) (names []string, err error) {
	in := &collectionsRequest{}
	for {
		out := &collectionsResponse{}
		if shard == ix.o.Name {
			out, err = ix.onCollections(ctx, in)
		} else {
			err = ix.client.remote(shard).callJSON(ctx, routeCollections, in, out)
		}
		if err != nil || len(out.Names) == 0 {
			return names, err
		}
		names = append(names, out.Names...)
		in.After = names[len(names)-1]
	}
}

// allCollections returns the names of the collections that any of the shards has. These differ only if a shard has lost
// the creation or deletion of a collection. With repair, such a collection is created where it is missing, so that no
// document is lost. After an error, the names are those of the shards that are not in down.
func (ix *idIndex) allCollections(
	ctx context.Context, shards []string, repair bool,
) (names, down []string, err error) {
	holders := map[string][]string{} // the shards that have each collection
	var errs []error
	var responded []string
	for _, shard := range shards {
		err := ix.retry(ctx, func(ctx context.Context) error {
			names, err := ix.collectionsIn(ctx, shard)
			if err == nil {
				responded = append(responded, shard)
				for _, name := range names {
					holders[name] = append(holders[name], shard)
				}
			}
			return err
		})
		if err != nil {
			errs = append(errs, err)
			down = append(down, shard)
		}
	}
	names = slices.Sorted(maps.Keys(holders))
	if len(errs) > 0 {
		return names, down, errs[0] // no repair, because a change of a collection needs all shards
	}
	if !repair {
		return names, nil, nil
	}
	for _, name := range names {
		lacking := slices.IndexFunc(responded, func(in string) bool { return !slices.Contains(holders[name], in) })
		if lacking < 0 {
			continue
		}
		err := ix.retry(ctx, func(ctx context.Context) error {
			return ix.recreateCollection(ctx, name, holders[name][0], responded[lacking])
		})
		if err != nil {
			return names, nil, fmt.Errorf("create collection %q in all shards: %w", name, err)
		}
	}
	return names, nil, nil
}

// recreateCollection writes the settings that a collection has in the shard holder to all shards. It does so only if
// holder has the collection both before and after the shard lacking is seen without it. Otherwise a client has created
// or deleted the collection meanwhile.
func (ix *idIndex) recreateCollection(ctx context.Context, name, holder, lacking string) error {
	before, err := ix.reads.settledCollection(ctx, name, holder)
	if err != nil || before == nil {
		return err
	}
	if there, err := ix.reads.settledCollection(ctx, name, lacking); err != nil || there != nil {
		return err
	}
	c, err := ix.reads.settledCollection(ctx, name, holder)
	if err != nil || c == nil || c.ID != before.ID {
		return err
	}
	r, err := ix.writes.proposeFor(ctx, contract.Write{Authenticated: true}, &command.Command{
		Op: &command.Command_Mutation{Mutation: &command.Mutation{
			Collection: name,
			Place:      &command.Place{}, // marks the change as implicit: the collection keeps its revision
			Op:         &command.Mutation_PutCollection{PutCollection: settingsOf(c)},
		}},
	})
	if err == nil && !r.GetOutcome().Applied() {
		err = errors.New(r.GetDetail())
	}
	return err
}

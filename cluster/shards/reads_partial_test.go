package shards

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// fill writes documents with and without owners, and returns their sorted ids by the shard that has them.
func (n *node) fill(documents int) map[string][]string {
	n.tb.Helper()
	ids := map[string][]string{}
	for i := range documents {
		id, owner := fmt.Sprintf("d%03d", i), ""
		slot := command.Slot("c", id)
		if i%2 == 1 {
			owner = fmt.Sprint("a", i%20)
			slot = ownerSlot("c", owner)
		}
		n.propose(put(id, "word", owner))
		shard := shardOf(n.shards.catalog.current(), slot)
		ids[shard] = append(ids[shard], id)
	}
	return ids
}

// filledOwnerIn returns an owner to whom fill has given documents in a shard.
func (n *node) filledOwnerIn(shard string) snippet.Owner {
	for i := 1; ; i += 2 {
		if id := fmt.Sprint("a", i); shardOf(n.shards.catalog.current(), ownerSlot("c", id)) == shard {
			return snippet.Owner{Type: "agent", ID: id}
		}
	}
}

// list returns the ids of all pages of a linearizable list, and the shards that the last page has left out.
func (n *node) list(ctx context.Context, q snippet.ListQuery, partial bool) (ids, missing []string, err error) {
	for more := true; more; more = q.Cursor != "" {
		v, err := n.shards.View(ctx, contract.Consistency{Level: contract.Linearizable})
		if err != nil {
			return nil, nil, err
		}
		defer v.Close()
		if partial {
			v.(*view).AllowPartial()
		}
		coll, err := v.Collection("c")
		must(n.tb, err)
		page, err := v.Documents(ctx, coll.ID, q)
		if err != nil {
			return nil, nil, err
		}
		for _, d := range page.Documents {
			ids = append(ids, d.ID)
		}
		if q.Cursor = page.NextCursor; partial {
			missing = v.(*view).MissingShards()
		}
	}
	return ids, missing, nil
}

func sorted(lists ...[]string) []string { return slices.Sorted(slices.Values(slices.Concat(lists...))) }

func TestPartialResultsNameTheMissingShards(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b", "c")
	ids, reader := all[0].fill(60), all[2]
	check := func(owner snippet.Owner, want []string, wantMissing ...string) {
		t.Helper()
		got, missing, err := reader.list(t.Context(), snippet.ListQuery{Owner: owner, Limit: 7}, true)
		if err != nil || !slices.Equal(got, want) || !slices.Equal(missing, wantMissing) {
			t.Errorf("a list has %v without %v, %v; want %v without %v", got, missing, err, want, wantMissing)
		}
		q := textSearch(t, "word")
		if q.Partial = true; !owner.IsZero() {
			q.Owners = []snippet.Owner{owner}
		}
		found, _, _, err := reader.shards.Search(t.Context(), contract.Consistency{Level: contract.Linearizable}, "c", q)
		must(t, err)
		got = sorted(convert(found.Hits, func(h snippet.Hit) string { return h.Document.ID }))
		if !slices.Equal(got, want) || !slices.Equal(found.MissingShards, wantMissing) ||
			found.Exact != (len(wantMissing) == 0) {
			t.Errorf("a search finds %v without %v, exact: %v; want %v without %v",
				got, found.MissingShards, found.Exact, want, wantMissing)
		}
	}
	check(snippet.Owner{}, sorted(ids[Default], ids["b"], ids["c"]))
	ofOwner, _, err := reader.list(t.Context(), snippet.ListQuery{Owner: reader.filledOwnerIn("c")}, false)
	must(t, err)

	must(t, all[1].shards.Close(t.Context()))
	_, _, err = reader.list(t.Context(), snippet.ListQuery{}, false)
	wantShardError(t, "a list that allows no partial results", err, "b")
	check(snippet.Owner{}, sorted(ids[Default], ids["c"]), "b")
	check(reader.filledOwnerIn("c"), ofOwner)
	check(reader.filledOwnerIn("b"), nil, "b")

	must(t, all[0].shards.Close(t.Context()))
	check(snippet.Owner{}, ids["c"], "b", Default)
}

// A shard without a majority refuses nothing: its reads wait for a leader until their deadline.
func TestAPartialListLeavesOutAShardThatHangs(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	ids := all[0].fill(20)
	release := make(chan struct{})
	defer close(release)
	all[1].readFault.Store(new(readFault(func(string) error { <-release; return contract.ErrNoLeader })))
	ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
	defer cancel()
	got, missing, err := all[0].list(ctx, snippet.ListQuery{}, true)
	if err != nil || !slices.Equal(got, ids[Default]) || !slices.Equal(missing, []string{"b"}) {
		t.Errorf("the list has %v without %v, %v", got, missing, err)
	}
}

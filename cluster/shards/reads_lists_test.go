package shards

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// Between a list's views of two shards, a document is deleted in the first shard and its id is reused in the second.
// The list has the id once, with the new document.
func TestAListHasEachIDOnce(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	id, owner, catalog := all[0].idIn(Default), "", all[0].shards.catalog.current()
	for i := 0; owner == "" || shardOf(catalog, ownerSlot("c", owner)) != "b"; i++ {
		owner = fmt.Sprint("a", i)
	}
	all[0].propose(titled(put(id, "x", ""), "old"))
	written := time.Now().UnixMilli()
	eventually(t, "a millisecond is over", func() error {
		if now := time.Now().UnixMilli(); now == written {
			return fmt.Errorf("it is %d", now)
		}
		return nil
	})
	v := all[0].view(contract.Linearizable) // opens the view of the first shard
	defer v.Close()
	all[0].propose(&command.Mutation{
		Collection: "c", Op: &command.Mutation_DeleteDocument{DeleteDocument: &command.DeleteDocument{Id: id}},
	})
	all[0].propose(titled(put(id, "x", owner), "new"))
	coll, err := v.Collection("c")
	must(t, err)
	page, err := v.Documents(t.Context(), coll.ID, snippet.ListQuery{})
	must(t, err)
	if len(page.Documents) != 1 || page.Documents[0].Title != "new" {
		t.Errorf("the list is %+v", page.Documents)
	}
}

func TestLongPagesKeepWhatAllShardsHaveSent(t *testing.T) {
	t.Parallel()
	n := startNodes(t, Default, "b")[0]
	var want, got []string
	for i := range 38 {
		want = append(want, n.idLike(fmt.Sprintf("d%02d-", i), []string{Default, "b"}[i%2]))
		n.propose(put(want[i], "x", ""))
	}
	v := n.view(contract.Linearizable).(*view)
	defer v.Close()
	v.AllowLongPages()
	coll, err := v.Collection("c")
	must(t, err)
	q := snippet.ListQuery{Limit: 10}
	for range 2 {
		page, err := v.Documents(t.Context(), coll.ID, q)
		must(t, err)
		got = append(got, convert(page.Documents, func(d snippet.Document) string { return d.ID })...)
		q.Cursor = page.NextCursor
	}
	if !slices.Equal(got, want) {
		t.Errorf("two pages have %v", got)
	}
}

// ownerSlot returns the slot of an agent's documents.
func ownerSlot(collection, owner string) byte {
	return command.Slot(collection, command.OwnerKey(snippet.Owner{Type: "agent", ID: owner}))
}

// A shard joins while a client pages through a list. Cursors work in both directions between nodes that know of the new
// shard and nodes that don't yet.
func TestCursorsOutlastANewShard(t *testing.T) {
	t.Parallel()
	first := startNodes(t, Default)[0]
	first.propose(&command.Mutation{Collection: "earlier", Op: put("d", "x", "").GetOp()}) // so that c has another id
	const count = 20
	for i := range count {
		first.propose(put(fmt.Sprintf("d%02d", i), "x", ""))
	}
	alone, err := first.ReadView(t.Context(), contract.Consistency{Level: contract.Local})
	must(t, err)
	defer alone.Close()
	all := []*node{first, startNode(t, "b", first)}
	awaitBalanced(t, all)
	views := []View{alone, all[0].view(contract.Linearizable), all[1].view(contract.Linearizable)}
	defer views[1].Close()
	defer views[2].Close()
	var ids []string
	q := snippet.ListQuery{Limit: count / 5}
	for _, at := range []int{0, 1, 0, 2, 0} {
		coll, err := views[at].Collection("c")
		must(t, err)
		page, err := views[at].Documents(t.Context(), coll.ID, q)
		must(t, err)
		for _, d := range page.Documents {
			ids = append(ids, d.ID)
		}
		q.Cursor = page.NextCursor
	}
	if len(slices.Compact(ids)) != count || !slices.IsSorted(ids) {
		t.Errorf("the list is %v", ids)
	}
}

// Documents of one batch have the same time. Clients page through them by time while shards join and leave, and must
// get each document once, in the order of a single page.
func TestPagingByTimeOutlastsMigrations(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	first := startNodeWith(t, Default, func(n *node) { n.stepBytes = stepBytes; n.bootstrap() })
	all, written := []*node{first}, 0
	writeBatches := func() {
		for range 2 {
			batch := &command.Batch{}
			for range 40 {
				m := put(fmt.Sprint("d", written*37%1000), "x", []string{"", "a1", fmt.Sprint("a", written)}[written%3])
				m.GetPutDocument().CreatedMs = new(int64(1000 + written%2))
				m.GetPutDocument().Metadata = fmt.Appendf(nil, `{"rare":%v}`, written%40 > 35)
				batch.Mutations = append(batch.Mutations, m)
				written++
			}
			r, err := first.shards.ProposeFor(t.Context(), contract.Write{Operations: 1},
				&command.Command{Op: &command.Command_Batch{Batch: batch}})
			if err != nil || !r.GetOutcome().Applied() {
				t.Fatal(r, err)
			}
		}
	}
	rare, err := snippet.ParseFilter("filter", []byte(`{"rare":true}`))
	must(t, err)
	// across reads one page of each list, then runs the migration, and then reads the other pages.
	across := func(what string, migrate func()) {
		type paging struct {
			q         snippet.ListQuery
			want, got []string
		}
		var lists []paging
		for _, order := range []snippet.Order{
			snippet.ByCreated, snippet.ByCreatedDesc, snippet.ByUpdated, snippet.ByUpdatedDesc,
		} {
			for _, q := range []snippet.ListQuery{
				{Limit: 1}, {Limit: 23}, {Limit: 2, Filter: rare}, {Limit: 5, Owner: snippet.Owner{Type: "agent", ID: "a1"}},
			} {
				q.Order = order
				whole := q
				whole.Limit = snippet.MaxPage
				want, _, err := first.list(t.Context(), whole, false)
				must(t, err)
				v, err := first.shards.View(t.Context(), contract.Consistency{Level: contract.Linearizable})
				must(t, err)
				coll, err := v.Collection("c")
				must(t, err)
				page, err := v.Documents(t.Context(), coll.ID, q)
				must(t, err)
				v.Close()
				q.Cursor = page.NextCursor
				lists = append(lists, paging{q, want, convert(page.Documents, func(d snippet.Document) string { return d.ID })})
			}
		}
		migrate()
		for _, l := range lists {
			rest, _, err := all[len(all)-1].list(t.Context(), l.q, false)
			must(t, err)
			if got := append(l.got, rest...); !slices.Equal(got, l.want) {
				t.Fatalf("%s: %+v:\ngot  %v\nwant %v", what, l.q, got, l.want)
			}
		}
	}
	join := func(name string) func() {
		return func() {
			all = append(all, startNodeWith(t, name, func(n *node) { n.stepBytes = stepBytes; n.bootstrap() }, first))
			awaitBalanced(t, all)
		}
	}
	writeBatches()
	across("b joins", join("b"))
	// Each shard now gives out the same ordinals for the same times. The new shard's name sorts after theirs.
	writeBatches()
	across("e joins", join("e"))
	across("b is drained", func() {
		must(t, first.shards.Drain(t.Context(), "b"))
		all = slices.Delete(all, 1, 2)
		awaitBalanced(t, all)
	})
}

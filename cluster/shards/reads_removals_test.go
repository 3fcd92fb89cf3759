package shards

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// removeVersions stores and deletes versions that link to the id "next". These nodes never settle the records.
func (n *node) removeVersions(owner string, ids ...string) {
	var puts, deletions []*command.Mutation
	for _, id := range ids {
		m := put(id, "text", owner)
		m.GetPutDocument().Metadata = []byte(`{"` + snippet.LinkField + `":"next"}`)
		puts = append(puts, m)
		deletions = append(deletions, &command.Mutation{
			Collection: "c", Links: command.Links_FOLLOW,
			Op: &command.Mutation_DeleteDocument{DeleteDocument: &command.DeleteDocument{Id: id}},
		})
	}
	n.proposeAs("", puts...)
	n.proposeAs("", deletions...)
}

// wantRemovals checks the ids of the removals that a view finds for a version, or for the predecessors of "next".
func (n *node) wantRemovals(t *testing.T, version snippet.Key, want ...string) {
	t.Helper()
	v := n.view(contract.Linearizable)
	defer v.Close()
	removals, err := v.Removals(t.Context(), "c", []snippet.Key{version}, version.ID() == "next")
	must(t, err)
	got := convert(removals, (*command.VersionChange).GetId)
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("shard %s finds %d removals for %v, want %d", n.name, len(got), version, len(want))
	}
}

func TestAViewHasTheRemovalsOfAllShards(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	ownerless := []string{all[0].idIn(Default)}
	for i := range removalsPage + 1 { // more than a page in the other shard
		ownerless = append(ownerless, all[0].idLike(fmt.Sprint("v", i, "-"), "b"))
	}
	for ids := range slices.Chunk(ownerless, snippet.MaxBatch) {
		all[0].removeVersions("", ids...)
	}
	all[0].removeVersions("ana", "owned", "owned-too")
	slices.Sort(ownerless)

	ana := snippet.Owner{Type: "agent", ID: "ana"}
	for _, n := range all {
		n.wantRemovals(t, "next", ownerless...)
		n.wantRemovals(t, snippet.Key(ownerless[1]), ownerless[1])
		n.wantRemovals(t, snippet.KeyOf("next", ana), "owned", "owned-too")
		n.wantRemovals(t, snippet.KeyOf("owned", ana), "owned")
		n.wantRemovals(t, "owned")
	}
}

// Records don't move with their slot, so the new shard's leader would miss them.
func TestAMigrationEndsOnlyAfterItsRemovalsAreSettled(t *testing.T) {
	t.Parallel()
	first := startNode(t, Default)
	const owners = 8
	for i := range owners {
		first.removeVersions(fmt.Sprint("a", i), fmt.Sprint("v", i))
	}
	second := startNode(t, "b", first)
	eventually(t, "the migration waits", func() error {
		if first.unsettledReads.Load() < 3 {
			return errors.New("it hasn't looked for records three times")
		}
		return nil
	})
	next := func(i int) snippet.Key {
		return snippet.KeyOf("next", snippet.Owner{Type: "agent", ID: fmt.Sprint("a", i)})
	}
	for i := range owners {
		second.wantRemovals(t, next(i), fmt.Sprint("v", i))
	}

	_, clear, _, err := first.state.Unsettled(t.Context())
	must(t, err)
	_, err = first.apply(clear)
	must(t, err)
	awaitBalanced(t, []*node{first, second})
	for i := range owners {
		first.wantRemovals(t, next(i))
	}
}

package shards

import (
	"fmt"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/status"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A collection with ids per owner keeps its setting and its documents when a shard joins, and never needs the id index.
func TestIDsPerOwnerSurviveAJoin(t *testing.T) {
	t.Parallel()
	for _, createdEarly := range []bool{false, true} {
		t.Run(fmt.Sprint("the new shard has the collection already: ", createdEarly), func(t *testing.T) {
			t.Parallel()
			first := startNode(t, Default)
			first.mustApply(&command.Mutation{Collection: "c", Op: &command.Mutation_PutCollection{
				PutCollection: &command.PutCollection{IdsPerOwner: new(true)},
			}})
			var keys []string
			write := func(n *node) {
				for range 20 {
					owner := snippet.Owner{Type: "agent", ID: fmt.Sprint("a", len(keys))}
					keys = append(keys, snippet.DocumentKey("profile", owner))
					n.mustApply(put(keys[len(keys)-1], "of "+owner.ID, owner.ID))
				}
			}
			write(first)
			second := startNodeWith(t, "b", func(n *node) {
				n.bootstrap()
				if createdEarly { // as by a change of another setting that reaches the shard before the copy
					create := &command.Command_Mutation{Mutation: implicitCollection("c", 0, nil)}
					_, err := n.apply(&command.Command{Op: create})
					must(t, err)
				}
			}, first)
			all := []*node{first, second}
			awaitBalanced(t, all)
			write(second)
			for _, n := range all {
				for i, key := range keys {
					if got := n.read(contract.Linearizable, key); got != fmt.Sprint("of a", i) {
						t.Errorf("%q reads as %q at %s", key, got, n.name)
					}
					if !n.storedIDEntry("c", key).IsZero() || !n.storedIDEntry("c", "profile").IsZero() {
						t.Errorf("shard %s has an id index entry for %q", n.name, key)
					}
				}
				v, coll := n.collection()
				v.Close()
				if !coll.IDsPerOwner || coll.Documents == 0 {
					t.Errorf("shard %s has the collection %+v", n.name, coll)
				}
				if slices.ContainsFunc(n.logged(), func(c *command.Command) bool { return c.GetSetIdEntries() != nil }) {
					t.Errorf("shard %s has logged an id index entry", n.name)
				}
			}
			if got := first.checkIDs(false); got.Status != status.VerifyOK {
				t.Errorf("%+v", got)
			}
		})
	}
}

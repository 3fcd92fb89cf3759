package shards

import (
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// Of many programs that create a collection at once, all but one are refused. If each of them locked the collection to
// find that out, they would have to take turns, and retry against each other meanwhile.
func TestAContendedCreationIsRefusedWithoutALock(t *testing.T) {
	t.Parallel()
	var locked atomic.Bool // the next Prepare meets the lock of another creation
	all := []*node{startNode(t, Default)}
	all = append(all, startNodeWith(t, "b", func(n *node) {
		n.intercept = func(n *node, _ contract.Write, c *command.Command) (*command.Result, error) {
			if c.GetPrepare() != nil && locked.Swap(false) {
				return &command.Result{Outcome: command.Outcome_WRITE_CONFLICT}, nil
			}
			c.ProposedMs = max(1, c.GetProposedMs())
			r, err := n.apply(c)
			for _, item := range r.GetItems() {
				if c.GetPrepare() != nil && item.GetOutcome() == command.Outcome_UPDATED {
					t.Error("a part was prepared for the collection, which exists")
				}
			}
			return r, err
		}
		n.bootstrap()
	}, all...))
	awaitBalanced(t, all)
	for _, want := range []command.Outcome{command.Outcome_CREATED, command.Outcome_ALREADY_EXISTS} {
		locked.Store(true)
		r := all[0].propose(&command.Mutation{
			Collection: "c",
			Condition:  &command.Condition{IfAbsent: true},
			Op:         &command.Mutation_PutCollection{PutCollection: &command.PutCollection{}},
		})
		if r.GetOutcome() != want {
			t.Errorf("got %v, want %v", r, want)
		}
	}
}

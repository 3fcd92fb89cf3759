package shards

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// heldMigration is a migration that moves nothing until finish is called. The owner's slot, which has the document
// "old", is leaving the source. Both shards refuse a divisible write that costs any work.
type heldMigration struct {
	source, target *node
	owner          string
	released       atomic.Bool
}

// startHeldMigration sets up a heldMigration. It calls the function before while the source is still the only shard.
func startHeldMigration(t *testing.T, before func(source *node, owner string)) *heldMigration {
	m := &heldMigration{owner: "a"}
	for shardOf(catalogOf(t, "b"), ownerSlot("c", m.owner)) != "b" {
		m.owner += "a"
	}
	hold := func(n *node) {
		n.bootstrap()
		n.intercept = func(n *node, w contract.Write, c *command.Command) (*command.Result, error) {
			parts := c.GetPrepare().GetMutations()
			moves := len(parts) > 0 && parts[0].GetMoveAway() != nil || c.GetMoveKeys() != nil
			if moves && !m.released.Load() {
				return nil, &contract.NotAppliedError{Cause: contract.ErrNoLeader}
			}
			c.ProposedMs = max(1, c.GetProposedMs())
			if w.Divisible {
				cost, err := n.state.Cost(t.Context(), c, c.GetProposedMs())
				if err != nil {
					return nil, err
				}
				if cost.Work > 0 && !cost.Mandatory {
					return nil, &contract.CostError{Detail: "too much"}
				}
			}
			return n.apply(c)
		}
	}
	m.source = startNodeWith(t, Default, hold)
	m.source.result(ownersWrite("a key that has to move", m.owner, put("old", "text", m.owner)))
	before(m.source, m.owner)
	m.target = startNodeWith(t, "b", hold, m.source)
	eventually(t, "the migration begins", func() error {
		if m.source.position().Leaving == nil || !migrating(m.target.shards.catalog.current()) {
			return errors.New("not yet")
		}
		return nil
	})
	return m
}

func (m *heldMigration) finish() {
	m.released.Store(true)
	awaitBalanced(m.source.tb, []*node{m.source, m.target})
}

func (n *node) position() readPosition {
	v, _ := n.collection()
	defer v.Close()
	return readPositionOf(v, "c")
}

// A document is deleted in the source and created again in the target, without a transaction between the two. A view of
// the source that still has it must count as lagging, or searches and counts would include both.
func TestNoReadHasADeletedDocumentBesideItsSuccessor(t *testing.T) {
	t.Parallel()
	for name, finishFirst := range map[string]bool{"during the migration": false, "after it": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := startHeldMigration(t, func(*node, string) {})
			stale := m.source.position()
			deletion := &command.Mutation_DeleteDocument{DeleteDocument: &command.DeleteDocument{Id: "old"}}
			m.source.result(ownersWrite("delete", m.owner, &command.Mutation{Op: deletion}))
			if finishFirst {
				m.finish()
			}
			m.source.propose(put("old", "again", m.owner))
			if m.target.documents() != 1 {
				t.Fatal("the target lacks the new document")
			}
			behind := laggingShards(map[string]readPosition{Default: stale, "b": m.target.position()})
			if behind[Default] <= stale.Index {
				t.Errorf("the source's view at %d is accepted: %v", stale.Index, behind)
			}
		})
	}
}

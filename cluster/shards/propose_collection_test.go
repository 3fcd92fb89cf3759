package shards

import (
	"errors"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// putAssuming sends puts of these documents under one key, as a node that has or hasn't seen their collection.
func (n *node) putAssuming(exists bool, ids ...string) *command.Result {
	n.tb.Helper()
	batch := &command.Batch{}
	for _, id := range ids {
		batch.Mutations = append(batch.Mutations, put(id, "text", ""))
	}
	c := &command.Command{Idempotency: &command.Idempotency{Key: "key"}, Op: &command.Command_Batch{Batch: batch}}
	c.AssumeCollection(exists)
	r, err := n.shards.ProposeFor(n.tb.Context(), contract.Write{Operations: len(ids)}, c)
	must(n.tb, err)
	return r
}

func TestAPutThatAssumesItsCollectionDoesNotCreateIt(t *testing.T) {
	t.Parallel()
	for name, shards := range map[string][]string{"in one shard": {"b"}, "across shards": {"b", Default}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startNodes(t, Default, "b")[1]
			eventually(t, "the catalog has the level", func() error {
				if n.shards.writes.commonLevel() < command.AssumedCollectionLevel {
					return errors.New("not yet")
				}
				return nil
			})
			ids := convert(shards, n.idIn)
			if r := n.putAssuming(true, ids...); r.GetOutcome() != command.Outcome_COLLECTION_GONE {
				t.Fatalf("the result is %v", r)
			}
			if r := n.putAssuming(false, ids...); !r.GetOutcome().Applied() || r.GetReplayed() {
				t.Errorf("the retry under the same key gets %v", r)
			}
		})
	}
}

func TestNoPutAssumesItsCollectionWhileAShardHasTheLastRelease(t *testing.T) {
	t.Parallel()
	bootstrapOld := func(n *node) {
		n.level = command.AssumedCollectionLevel - 1
		n.bootstrap()
	}
	alone := startNodeWith(t, Default, bootstrapOld)
	if r := alone.putAssuming(true, "d"); !r.GetOutcome().Applied() {
		t.Errorf("with one shard, the result is %v", r)
	}

	first := startNodeWith(t, Default, bootstrapOld)
	awaitBalanced(t, []*node{first, startNodeWith(t, "b", bootstrapOld, first)})
	first.raiseToNewestLevel()
	if r := first.putAssuming(true, first.idIn("b")); !r.GetOutcome().Applied() {
		t.Errorf("with two shards, the result is %v", r)
	}
}

package shards

import (
	"fmt"
	"sync"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// Id index entries that arrive while a command is in flight share the next command. An invalid entry doesn't fail the
// others in its batch.
func TestIDEntriesAreBatched_Race(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	first := all[0]
	first.propose(put("x", "makes the collection", ""))
	owner := first.ownersIn("b", 1)[0]
	var ids []string
	for i := 0; len(ids) < 20; i++ {
		if id := fmt.Sprint("d", i); shardOf(first.shards.catalog.current(), command.Slot("c", id)) == Default {
			ids = append(ids, id)
		}
	}
	waiting := func(want int) {
		t.Helper()
		batcher := first.shards.ids.batcher(Default)
		eventually(t, "id index entries wait", func() error {
			batcher.mu.Lock()
			defer batcher.mu.Unlock()
			if n := len(batcher.waiting["c"]); !batcher.flushing || n != want {
				return fmt.Errorf("%d wait, not %d", n, want)
			}
			return nil
		})
	}
	var clients sync.WaitGroup
	first.logMu.Lock() // nothing is applied
	clients.Go(func() { first.propose(put(ids[0], ids[0], owner)) })
	waiting(0)
	for _, id := range ids[1:] {
		clients.Go(func() { first.propose(put(id, id, owner)) })
	}
	waiting(len(ids) - 1)
	first.logMu.Unlock()
	clients.Wait()
	set := 0
	must(t, first.Commands(func(c *command.Command) {
		if c.GetSetIdEntries() != nil {
			set++
		}
	}))
	if set != 2 {
		t.Errorf("%d commands set the id index entries of %d documents", set, len(ids))
	}
	for _, id := range ids {
		if got := first.read(contract.Session, id); got != id {
			t.Errorf("%s is %q", id, got)
		}
	}

	w := contract.Write{Authenticated: true}
	setEntry := func(id string) (*command.Result, error) {
		return first.shards.ids.writeIDEntry(t.Context(), w, "c", command.Slot("c", ids[0]), false,
			&command.IDEntry{Id: id, Owner: &command.Owner{Type: "agent", Id: owner}})
	}
	first.logMu.Lock()
	clients.Go(func() { _, _ = setEntry(ids[0]) })
	waiting(0)
	clients.Go(func() {
		if _, err := setEntry("an id that is\nrefused"); err == nil {
			t.Error("a wrong id gets an id index entry")
		}
	})
	clients.Go(func() {
		if r, err := setEntry(ids[1]); err != nil || r.GetOutcome() != command.Outcome_DONE {
			t.Errorf("together with a wrong id: %v, %v", r, err)
		}
	})
	waiting(2)
	first.logMu.Unlock()
	clients.Wait()
}

// ownersIn returns owners whose slots belong to a shard.
func (n *node) ownersIn(shard string, some int) (owners []string) {
	for i := 0; len(owners) < some; i++ {
		owner := fmt.Sprint("a", i)
		if shardOf(n.shards.catalog.current(), ownerSlot("c", owner)) == shard {
			owners = append(owners, owner)
		}
	}
	return owners
}

// A shard's request for an id index entry may carry a version that the shard has fenced long ago, and that the id has
// reached again since. That version must not allow the entry of a live document to be replaced.
func TestTheIDEntryOfALiveDocumentIsNotReplaced(t *testing.T) {
	t.Parallel()
	n := startNodes(t, Default, "b")[0]
	id := n.idIn(Default)
	owners := n.ownersIn("b", 2)
	n.propose(put(id, "text", owners[0]))
	p, err := n.shards.writes.newPlan(t.Context(), &command.Command{
		Op: &command.Command_Mutation{Mutation: put(id, "text", owners[1])},
	})
	must(t, err)
	must(t, n.shards.writes.ensureIDEntry(t.Context(), contract.Write{Authenticated: true}, p, &command.IDEntry{
		Id: id, Owner: &command.Owner{Type: "agent", Id: owners[1]}, Version: 1 << 60,
	}))
	if to := p.routes[id].followed.GetOwner().GetId(); to != owners[0] {
		t.Errorf("the id index entry leads to %q, want %q", to, owners[0])
	}
}

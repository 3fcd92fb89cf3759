package shards

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/testenv"
)

// A client repeats its writes with their idempotency keys after the ids have gone to other owners' documents. Each
// write gets its original result, as with one shard, and changes nothing.
func TestRepeatedWritesTouchNoOtherDocument(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	one := startNodes(t, Default)[0]
	all := startNodes(t, Default, "b", "c")
	both := func(at int, c *command.Command) string {
		t.Helper()
		want := one.result(proto.CloneOf(c))
		if got := all[at%3].result(proto.CloneOf(c)); got != want {
			t.Errorf("%v\nthree shards: %s\none:          %s", c, got, want)
		}
		return want
	}
	keyed := func(key string, m ...*command.Mutation) *command.Command {
		c := &command.Command{Idempotency: &command.Idempotency{Key: key, RequestHash: []byte{1}, RequestId: "r"}}
		if c.Op = (&command.Command_Batch{Batch: &command.Batch{Mutations: m}}); len(m) == 1 {
			c.Op = &command.Command_Mutation{Mutation: m[0]}
		}
		return c
	}
	remove := func(id string) *command.Mutation {
		in := &command.DeleteDocument{Id: id}
		return &command.Mutation{Collection: "c", Op: &command.Mutation_DeleteDocument{DeleteDocument: in}}
	}
	owners := []string{"", "a1", "a2", "a3", "a7", "a9"}
	for i := range 36 {
		id, other := fmt.Sprint("d", i), fmt.Sprint("e", i)
		first, next := owners[i%6], owners[i/6]
		both(i, keyed(id+" put", put(id, "first", first)))
		requests := []*command.Command{
			keyed(id+" taken", put(id, "second", "a8")),
			keyed(id+" delete", remove(id)),
			keyed(id+" batch", remove(id), put(other, "text", "")),
			keyed(id+" delete 2", remove(id)),
		}
		for n, c := range requests {
			if n == 2 {
				both(i, keyed(id+" again", put(id, "third", first)))
			}
			both(i+n, c)
		}
		both(i, keyed(id+" next", put(id, "next", next)))
		for n, c := range requests {
			both(i+n+1, c)
		}
		for _, id := range []string{id, other} {
			if got, want := all[i%3].read(contract.Linearizable, id), one.read(contract.Linearizable, id); got != want {
				t.Errorf("%s of %q, then %q, is %q, with one shard %q", id, first, next, got, want)
			}
		}
	}
}

// A client repeats the deletion of an owner's documents while the owner's slot is migrating. The documents that the
// owner has got since the first request are not deleted.
func TestARepeatedDeletionWhileItsOwnerMoves(t *testing.T) {
	t.Parallel()
	var all []*node
	join := func(name string) {
		all = append(all, startNodeWith(t, name, func(n *node) {
			n.orphanAfter = time.Hour // no shard resolves the transaction
			n.bootstrap()
		}, all...))
	}
	join(Default)
	join("b")
	awaitBalanced(t, all)
	n := all[0]
	remove := func(owner string) string {
		t.Helper()
		in := &command.DeleteOwner{Owner: &command.Owner{Type: "agent", Id: owner}}
		return n.result(&command.Command{
			Idempotency: &command.Idempotency{Key: owner, RequestHash: []byte{1}, RequestId: "r"},
			Op: &command.Command_Mutation{Mutation: &command.Mutation{
				Collection: "c", Op: &command.Mutation_DeleteOwner{DeleteOwner: in},
			}},
		})
	}
	owners, responses := n.ownersIn(Default, 8), map[string]string{}
	for _, owner := range owners {
		n.propose(put("old "+owner, "text", owner))
		responses[owner] = remove(owner)
	}
	other := put(n.idIn(Default), "text", "")
	other.Collection = "other"
	n.propose(other)
	r, err := n.apply(&command.Command{ // this prepared part holds up the migration
		Idempotency: &command.Idempotency{Key: "j"},
		Op: &command.Command_Prepare{Prepare: &command.Prepare{
			Id: "j", CommitShard: "b", Mutations: []*command.Mutation{other},
		}},
	})
	if must(t, err); !r.GetOutcome().Applied() {
		t.Fatal(r)
	}
	join("c")
	moved := 0
	for _, owner := range owners {
		slot := ownerSlot("c", owner)
		eventually(t, "slots move", func() error {
			v, err := n.ReadView(t.Context(), contract.Consistency{})
			must(t, err)
			defer v.Close()
			c := n.shards.catalog.current()
			if !migrating(c) || targetOf(c, slot) != Default && v.Slot(slot).Leaving == 0 {
				return errors.New("not yet")
			}
			return nil
		})
		if targetOf(n.shards.catalog.current(), slot) == Default {
			continue
		}
		moved++
		n.propose(put("new "+owner, "text", owner))
		if got := remove(owner); got != responses[owner] {
			t.Errorf("owner %s: %s, first %s", owner, got, responses[owner])
		}
		if n.read(contract.Linearizable, "new "+owner) == "" {
			t.Errorf("a new document of %s was deleted", owner)
		}
	}
	if moved == 0 {
		t.Error("no owner moves")
	}
	_, err = n.apply(&command.Command{Op: &command.Command_Finish{Finish: &command.Finish{Id: "j", Abort: true}}})
	must(t, err)
	awaitBalanced(t, all)
}

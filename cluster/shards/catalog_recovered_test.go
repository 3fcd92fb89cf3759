package shards

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// recoverAs gives a running shard a new id, as a recovery does.
func (n *node) recoverAs(cluster string, ended uint64) {
	n.tb.Helper()
	n.restoreAs(cluster, ended, 0, 0)
}

// restoreAs does the same for a restore to ms. awaitedMs is the time to which the other shards must be restored, or 0.
func (n *node) restoreAs(cluster string, ended uint64, ms, awaitedMs int64) {
	n.tb.Helper()
	init := &command.InitCluster{
		ClusterId: cluster, Replaces: []string{n.state.ClusterID()}, EndIndex: ended, RestoredMs: ms,
	}
	for _, c := range append(RecoveryCommands(n.state.Catalog(), cluster, awaitedMs),
		&command.Command{Op: &command.Command_InitCluster{InitCluster: init}}) {
		r, err := n.apply(c)
		if err == nil && !r.GetOutcome().Applied() {
			err = errors.New(r.GetDetail())
		}
		must(n.tb, err)
	}
}

// A recovery gives a shard a new id. The other shards learn the new id, even that of the default shard, and all
// documents can still be read.
func TestShardsFollowARecovery(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b", "c")
	for _, shard := range []string{Default, "b", "c"} {
		all[0].propose(put(all[0].idIn(shard), "in "+shard, ""))
	}
	for i, n := range []*node{all[1], all[0], all[2], all[0]} {
		id := n.state.ClusterID() + "+"
		index, _ := n.state.Applied()
		n.recoverAs(id, index)
		eventually(t, "all know the new id of "+n.id, func() error {
			for _, other := range all {
				if got := other.shards.Clusters()[n.shards.Name()]; got != id {
					return errors.New(other.id + " knows " + got)
				}
			}
			return nil
		})
		for _, reader := range all {
			for _, shard := range []string{Default, "b", "c"} {
				if got := reader.read(contract.Linearizable, reader.idIn(shard)); got != "in "+shard {
					t.Errorf("after recovery %d, %s reads %q from %s", i, reader.id, got, shard)
				}
			}
		}
	}
}

// A recovery loses a shard's part of a transaction. The other shard logs its own documents of that transaction, and no
// others.
func TestLostPartsAreLogged(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	both := func(text string) {
		t.Helper()
		batch := &command.Batch{Mutations: []*command.Mutation{
			put(text+all[0].idIn(Default), text, "a1"), put(text+all[0].idIn("b"), text, "a2"),
			put(text, text, "a3"), put(text+"2", text, "a4"),
		}}
		r, err := all[0].shards.ProposeFor(t.Context(), contract.Write{Operations: 4},
			&command.Command{Op: &command.Command_Batch{Batch: batch}})
		if err != nil || !r.GetOutcome().Applied() {
			t.Fatalf("%v, %v", r, err)
		}
	}
	for i, n := range all {
		both(fmt.Sprint("whole", i))
		end, _ := n.state.Applied()
		both(fmt.Sprint("half", i))
		n.recoverAs(n.state.ClusterID()+"+", end)
		other := all[1-i]
		eventually(t, other.id+" logs what "+n.id+" has lost", func() error {
			if said := other.errorLog.String(); !strings.Contains(said, fmt.Sprint("c/half", i)) {
				return errors.New(said)
			}
			return nil
		})
		if said := other.errorLog.String(); strings.Contains(said, "whole") {
			t.Error(said)
		}
	}
}

// restored starts a new shard from the log of another, up to a point in time.
func restored(t *testing.T, from *node, ms int64, join ...*node) *node {
	t.Helper()
	return startNodeWith(t, from.shards.Name(), func(n *node) {
		from.logMu.Lock()
		defer from.logMu.Unlock()
		n.replays = true
		for _, c := range from.commands {
			if c.GetProposedMs() > ms {
				break
			}
			_, err := n.apply(proto.CloneOf(c))
			must(t, err)
		}
		end := n.index
		n.index += recoveryIndexGap
		n.restoreAs(n.state.ClusterID()+"+", end, ms, ms)
		n.replays = false
	}, join...)
}

// knowsRestored returns an error until a node's catalog has the restored shards' addresses in place of the old ones.
func knowsRestored(n *node, restored ...*node) error {
	for _, r := range restored {
		shard := findShard(n.shards.catalog.current(), r.shards.Name())
		if shard.GetAwaitedMs() != 0 || len(shard.GetNodes()) != 1 ||
			shard.GetNodes()[0].GetRaftAddr() != r.port.Addr() {
			return fmt.Errorf("%s doesn't know the restored shard %s yet", n.id, r.shards.Name())
		}
	}
	return nil
}

// One shard's clock is behind. Whatever point in time both shards are restored to, each transaction is in both or in
// neither (R4).
func TestPointInTimeRestoreKeepsTxnsAtomic(t *testing.T) {
	t.Parallel()
	first := startNodes(t, Default)[0]
	late := startNodeWith(t, "b", func(n *node) {
		n.clockLagMs = 200
		n.bootstrap()
	}, first)
	all := []*node{first, late}
	eventually(t, "both shards have slots", func() error {
		if c := late.shards.catalog.current(); len(dataShards(c)) != 2 || migrating(c) {
			return errors.New("not yet")
		}
		return nil
	})
	ids := []string{first.idIn(Default), first.idIn("b")}
	var times []int64
	for i := range 24 {
		text := fmt.Sprint(i)
		batch := &command.Batch{Mutations: []*command.Mutation{put(ids[i%2], text, ""), put(ids[1-i%2], text, "")}}
		r, err := all[i/2%2].shards.ProposeFor(t.Context(), contract.Write{Operations: 2},
			&command.Command{Op: &command.Command_Batch{Batch: batch}})
		if err != nil || !r.GetOutcome().Applied() {
			t.Fatalf("%v, %v", r, err)
		}
		if i%4 == 3 {
			times = append(times, r.GetMs()-int64(i%3))
		}
	}
	for _, at := range times {
		d := restored(t, first, at)
		b := restored(t, late, at, d)
		eventually(t, "the restored shards know each other", func() error {
			return knowsRestored(b, d, b)
		})
		one, other := b.read(contract.Linearizable, ids[0]), b.read(contract.Linearizable, ids[1])
		if one != other || one == "" {
			t.Errorf("at %d the documents of one write are %q and %q", at, one, other)
		}
	}
}

// Both shards are restored to several points in time during a migration. Each time they complete the migration, and
// have each document once.
func TestRestoredShardsFinishAMove(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	first := startNodes(t, Default)[0]
	for i := range stableDocuments {
		first.propose(stable(i))
	}
	all := []*node{first, startNode(t, "b", first)}
	eventually(t, "the documents have moved", func() error {
		for _, n := range all {
			if c := n.shards.catalog.current(); len(dataShards(c)) != 2 || migrating(c) {
				return errors.New("not yet")
			}
		}
		return nil
	})
	var steps []int64 // the timestamps of the migration steps
	must(t, all[1].Commands(func(c *command.Command) {
		if c.GetCommit() != nil {
			steps = append(steps, c.GetProposedMs())
		}
	}))
	const points = 3
	halfway := 0
	for i := range points {
		at := steps[len(steps)*i/points] + int64(i%2) - 1
		d := restored(t, first, at)
		b := restored(t, all[1], at, d)
		if migrating(b.shards.catalog.current()) {
			halfway++
		}
		eventually(t, "the restored shards have finished the move", func() error {
			for _, n := range []*node{d, b} {
				if c := n.shards.catalog.current(); len(dataShards(c)) != 2 || migrating(c) {
					return errors.New(n.id + ": not yet")
				}
				if err := knowsRestored(n, d, b); err != nil {
					return err
				}
			}
			return nil
		})
		count := uint64(0)
		for _, n := range []*node{d, b} {
			v, err := n.ReadView(t.Context(), contract.Consistency{})
			must(t, err)
			coll, err := v.Collection("stable")
			must(t, err)
			count += coll.Documents
			v.Close()
			random := rand.New(rand.NewPCG(uint64(i), count))
			for range stableDocuments {
				view := n.view(contract.Linearizable) // a view has the deadline of one request
				err := readOne(t.Context(), view, random)
				view.Close()
				must(t, err)
			}
		}
		if count != stableDocuments {
			t.Errorf("at point %d of %d there are %d documents, want %d", i+1, points, count, stableDocuments)
		}
	}
	if halfway < points/2 {
		t.Errorf("only %d of %d points in time were during the migration", halfway, points)
	}
}

func TestWhichShardsAreAdmitted(t *testing.T) {
	slots := func(first byte) []byte { return append([]byte{first}, make([]byte, 31)...) }
	catalog := func(awaited int64) *command.Catalog {
		c := &command.Catalog{Slots: make([]byte, 256), Next: make([]byte, 256)}
		c.Slots[0], c.Next[0] = 1, 1
		c.Shards = []*command.Shard{{Name: Default, ClusterId: "d"}, {Name: "b", ClusterId: "b1", AwaitedMs: awaited}}
		return c
	}
	for _, c := range []struct {
		what    string
		awaited int64
		in      shardIdentity
		refusal string
	}{
		{"as ever", 0, shardIdentity{Cluster: "b1", Slots: slots(1)}, ""},
		{"recovered", 0, shardIdentity{Cluster: "b2", Replaces: []string{"b1"}, Slots: slots(1)}, ""},
		{
			"recovered, with slots that it had before", 0,
			shardIdentity{Cluster: "b2", Replaces: []string{"b1"}, Slots: slots(3)},
			"",
		},
		{
			"restored alone", 0,
			shardIdentity{Cluster: "b2", Replaces: []string{"b1"}, RestoredMs: 1, Slots: slots(1)},
			"",
		},
		{
			"restored from before a move", 0,
			shardIdentity{Cluster: "b2", Replaces: []string{"b1"}, RestoredMs: 1, Slots: slots(0)},
			"documents have moved",
		},
		{"another one", 0, shardIdentity{Cluster: "x", Slots: slots(1)}, "there is another shard b"},
		{"replaced", 0, shardIdentity{Cluster: "b0", Slots: slots(1)}, "with an empty data directory"},
		{
			"restored with the default one", 5,
			shardIdentity{Cluster: "b2", Replaces: []string{"b1"}, RestoredMs: 5, Slots: slots(0)},
			"",
		},
		{"not restored", 5, shardIdentity{Cluster: "b1", Slots: slots(1)}, "restore it into an empty directory"},
		{
			"restored to another point in time", 5,
			shardIdentity{Cluster: "b2", Replaces: []string{"b1"}, RestoredMs: 6, Slots: slots(1)},
			"--to-time 1970-01-01T00:00:00.005Z",
		},
	} {
		c.in.Name = "b"
		err := checkAdmissible(catalog(c.awaited), &c.in)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: %v", c.what, err)
		}
	}
}

// A shard loses the end of its log during a migration, or just after it. From then on, readers find each document
// exactly once, unless its loss was logged.
func TestAShardIsRecoveredDuringAMove(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, c := range []struct {
		what    string
		source  bool  // the source shard is recovered, not the target
		allowed int32 // the shard is cut off after this many commands; 0: the migration completes
		lost    int   // entries
		mayLack bool
	}{
		{what: "the old shard", source: true, allowed: 60, lost: 25},
		{what: "the old shard, little", source: true, allowed: 61, lost: 3},
		{what: "the old shard, after the move", source: true, lost: 40},
		{what: "the new shard", allowed: 60, lost: 15, mayLack: true},
	} {
		t.Run(c.what, func(t *testing.T) {
			first := startNodes(t, Default)[0]
			for i := range stableDocuments {
				first.propose(stable(i))
			}
			second := startNode(t, "b", first)
			victim, other := second, first
			if c.source {
				victim, other = first, second
			}
			if c.allowed > 0 {
				stall := &networkFault{}
				stall.allowed.Store(c.allowed)
				victim.fault.Store(stall)
				eventually(t, "the move stands still", func() error {
					if left := stall.allowed.Load(); left >= 0 {
						return fmt.Errorf("%d commands are left", left)
					}
					return nil
				})
			} else {
				awaitBalanced(t, []*node{first, second})
			}
			victim.recover(len(victim.logged()) - c.lost)
			all := []*node{first, second}
			ids := func() (found map[string]int) {
				t.Helper()
				eventually(t, "a list succeeds", func() error {
					view := other.view(contract.Linearizable)
					defer view.Close()
					coll, err := view.Collection("stable")
					must(t, err)
					page, err := view.Documents(t.Context(), coll.ID, snippet.ListQuery{Limit: snippet.MaxPage})
					if err != nil {
						return err
					}
					found = map[string]int{}
					for _, d := range page.Documents {
						found[d.ID]++
					}
					return nil
				})
				return found
			}
			check := func(when string) {
				t.Helper()
				found, lacks := ids(), 0
				for i := range stableDocuments {
					id := stable(i).GetPutDocument().GetId()
					switch {
					case found[id] > 1:
						t.Errorf("%s: %s is there %d times", when, id, found[id])
					case found[id] == 0 && !(c.mayLack && strings.Contains(other.errorLog.String(), id)):
						t.Errorf("%s: %s is lost, and not logged", when, id)
					case found[id] == 0:
						lacks++
					}
				}
				if c.mayLack && lacks == 0 {
					t.Errorf("%s: nothing was lost", when)
				}
			}
			if c.mayLack {
				eventually(t, "the losses are logged", func() error {
					if other.errorLog.String() == "" {
						return errors.New("not yet")
					}
					return nil
				})
			}
			check("at once")
			awaitBalanced(t, all)
			check("after the move")
			if sum := first.count("stable") + second.count("stable"); sum != len(ids()) {
				t.Errorf("the shards have %d documents, a list %d", sum, len(ids()))
			}
		})
	}
}

// The recovery of the default shard loses the start of a migration to a new shard. The default shard learns of the
// migration from another node's copy of the catalog.
func TestALostCatalogIsAdoptedFromACopy(t *testing.T) {
	for _, before := range [][]string{{Default}, {Default, "b"}} {
		t.Run(fmt.Sprint(before), func(t *testing.T) {
			testLostCatalog(t, before, func(all []*node, end int) { all[0].recover(end) })
		})
	}
}

// The other shards are down, so the default shard reopens before it learns of the migration.
func TestALostCatalogIsAdoptedAfterReopening(t *testing.T) {
	t.Parallel()
	testLostCatalog(t, []string{Default, "b"}, func(all []*node, end int) {
		for _, n := range all[1:] {
			must(t, n.close(t.Context()))
		}
		all[0].recover(end)
		eventually(t, "the default shard reopens", func() error {
			if all[0].state.Closed() {
				return errors.New("it is closed")
			}
			return nil
		})
		for _, n := range all[1:] {
			n.open()
		}
		eventually(t, "the default shard has the catalog", func() error {
			own, copied := all[0].shards.catalog.current(), all[1].shards.catalog.current()
			if own.GetMove() != copied.GetMove() {
				return fmt.Errorf("it knows move %d, not %d", own.GetMove(), copied.GetMove())
			}
			return nil
		})
	})
}

// A purge has fenced the id index after the last backup of the default shard. No document has moved, so the other
// shards needn't be restored.
func TestADefaultShardIsRestoredAloneToBeforeAFence(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	first, other := all[0], all[1]
	id := first.idIn(Default)
	first.propose(put(id, "kept", ""))
	end := len(first.logged())
	lost, err := other.shards.FenceIDIndex(t.Context())
	must(t, err)
	must(t, other.shards.Refresh(t.Context()))

	first.restoreAlone(end, 1)
	eventually(t, "both shards serve with one move number", func() error {
		for _, n := range all {
			if move, settled := n.state.SettledMove(); move <= lost || !settled {
				return fmt.Errorf("%s has move %d, and move %d was lost", n.id, move, lost)
			}
		}
		return other.shards.Refresh(t.Context())
	})
	if got := other.read(contract.Linearizable, id); got != "kept" {
		t.Errorf("the other shard reads %q", got)
	}
}

func TestWhichLostCatalogsHaveOnlyFences(t *testing.T) {
	catalog := func(shards int, slots, next string) *command.Catalog {
		return &command.Catalog{Shards: make([]*command.Shard, shards), Slots: []byte(slots), Next: []byte(next)}
	}
	settled, moving := catalog(2, "ab", "ab"), catalog(2, "ab", "aa")
	for _, test := range []struct {
		name              string
		restored, offered *command.Catalog
		want              bool
	}{
		{"nothing has moved", settled, settled, true},
		{"a migration has begun", settled, moving, false},
		{"a migration has ended", settled, catalog(2, "aa", "aa"), false},
		{"a migration was running", moving, settled, false},
		{"a shard has come and gone", settled, catalog(3, "ab", "ab"), false},
		{"there was one shard", nil, settled, false},
	} {
		if got := samePlacement(test.restored, test.offered); got != test.want {
			t.Errorf("%s: got %v", test.name, got)
		}
	}
}

func testLostCatalog(t *testing.T, before []string, recoverDefault func(all []*node, end int)) {
	all := startNodes(t, before...)
	for i := range stableDocuments {
		all[0].propose(stable(i))
	}
	all = append(all, startNode(t, "c", all...))
	awaitBalanced(t, all)
	end := 0
	for i, c := range all[0].logged() {
		next := c.GetSetCatalog().GetCatalog()
		if len(before) == 1 && c.GetSetSlots() != nil || next != nil && len(dataShards(next)) == len(all) {
			end = i // just before the migration to the last shard, or the first slot assignment
			break
		}
	}
	recoverDefault(all, end)
	for i := range 2 * stableDocuments {
		eventually(t, "a read succeeds", func() error {
			view := all[1+i%(len(all)-1)].view(contract.Linearizable)
			defer view.Close()
			err := readOne(t.Context(), view, rand.New(rand.NewPCG(uint64(i), 1)))
			if errors.Is(err, contract.ErrNoLeader) || errors.Is(err, contract.ErrBehind) {
				return err // the nodes haven't found the recovered shard yet
			}
			must(t, err)
			return nil
		})
	}
	awaitBalanced(t, all)
	eventually(t, "each document is in one shard", func() error {
		sum := 0
		for _, n := range all {
			sum += n.count("stable")
		}
		if sum != stableDocuments {
			return fmt.Errorf("the shards have %d documents, want %d", sum, stableDocuments)
		}
		return nil
	})
}

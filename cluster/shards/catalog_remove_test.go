package shards

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestTheSlotsOfARemovedShard(t *testing.T) {
	settled := catalogOf(t, "b", "c")
	joining, err := registerShard(settled, nil, &command.Shard{Name: "d", ClusterId: "cluster-d"})
	must(t, err)
	draining, err := beginDrain(settled, "c")
	must(t, err)
	for name, before := range map[string]*command.Catalog{
		"settled": settled, "d joins": joining, "slots move to d": rebalance(joining), "c drains": rebalance(draining),
	} {
		for _, removed := range liveShards(before)[1:] {
			after, err := removeShard(before, removed)
			must(t, err)
			for i := range slotCount {
				slot := byte(i)
				was := slices.DeleteFunc([]string{shardOf(before, slot), targetOf(before, slot)},
					func(shard string) bool { return shard == removed })
				is := []string{shardOf(after, slot), targetOf(after, slot)}
				if slices.Contains(is, removed) || len(was) > 0 && !slices.Equal(slices.Compact(was), slices.Compact(is)) {
					t.Fatalf("%s, without %s: slot %d had documents in %v, and is now in %v", name, removed, slot, was, is)
				}
			}
			if again, err := removeShard(after, removed); again != nil || err != nil {
				t.Errorf("%s: removing %s again: %v, %v", name, removed, again, err)
			}
			for next := afterMigration(after); next != nil; next = afterMigration(rebalance(after)) {
				after = next
			}
			counts := slices.Collect(maps.Values(slotCounts(after)))
			if slices.Max(counts) > slices.Min(counts)+1 || len(counts) != len(liveShards(after)) {
				t.Errorf("%s, without %s: the slots end up as %v", name, removed, slotCounts(after))
			}
		}
	}
}

func wantRefusal(t *testing.T, err error, text string) {
	t.Helper()
	if refused, ok := errors.AsType[*contract.MembershipError](err); !ok || !strings.Contains(refused.Detail, text) {
		t.Errorf("%v, want a refusal with %q", err, text)
	}
}

// wantDocuments waits until each node lists exactly these documents, and finds each by its id.
func wantDocuments(t *testing.T, nodes []*node, ids []string) {
	t.Helper()
	for _, n := range nodes {
		eventually(t, n.id+" lists the remaining documents", func() error {
			got, _, err := n.list(t.Context(), snippet.ListQuery{}, false)
			if err == nil && !slices.Equal(got, ids) {
				err = fmt.Errorf("it lists %v, want %v", got, ids)
			}
			return err
		})
		for _, id := range ids { // the id index entries in the removed shard are rebuilt
			eventually(t, n.id+" finds "+id, func() error {
				if n.read(contract.Linearizable, id) == "" {
					return errors.New("it is not found by its id")
				}
				return nil
			})
		}
	}
}

func TestADeadShardIsRemoved(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b", "c")
	first, b, c := all[0], all[1], all[2]
	ids := first.fill(60)
	wantRefusal(t, c.shards.Remove(t.Context(), Default, true), "can't be removed")
	wantRefusal(t, c.shards.Remove(t.Context(), "x", true), "there is no shard")
	eventually(t, "a running shard is refused", func() error { // under load, its status may take too long
		if err := c.shards.Remove(t.Context(), "b", false); !strings.Contains(fmt.Sprint(err), "drain it") {
			return fmt.Errorf("the error is %v", err)
		}
		return nil
	})

	// The shard dies with a transaction whose commit record it would have had.
	locked := first.idLike("locked", Default)
	must(t, b.close(t.Context()))
	_, err := first.shards.client.proposeApplied(t.Context(), Default, &command.Command{
		Idempotency: &command.Idempotency{Key: "k"},
		Op: &command.Command_Prepare{Prepare: &command.Prepare{
			Id: "t", CommitShard: "b", Coordinator: b.id, Mutations: []*command.Mutation{put(locked, "never", "")},
		}},
	})
	must(t, err)
	wantRefusal(t, c.shards.Remove(t.Context(), "b", false),
		fmt.Sprintf("All documents in its %d of 256 slots would be lost", slotCounts(c.shards.catalog.current())["b"]))
	must(t, c.shards.Remove(t.Context(), "b", true))
	rest := []*node{first, c}
	wantDocuments(t, rest, sorted(ids[Default], ids["c"]))

	for _, id := range append(ids["b"], locked) {
		if r := c.propose(put(id, "again", "")); r.GetOutcome() != command.Outcome_CREATED {
			t.Errorf("writing %s again: %v", id, r)
		}
	}
	c.propose(&command.Mutation{Collection: "other", Op: put("d", "x", "").GetOp()})

	for _, defaultIsUp := range []bool{true, false} {
		if !defaultIsUp {
			must(t, first.close(t.Context()))
		}
		b.open()
		_, err := b.shards.ProposeFor(t.Context(), contract.Write{Operations: 1},
			&command.Command{Op: &command.Command_Mutation{Mutation: put(c.idIn("c"), "lost", "")}})
		if !strings.Contains(fmt.Sprint(err), "was removed") || b.shards.Ready() == nil || b.serves() {
			t.Errorf("its node is back, and the default shard is up: %v. A write: %v", defaultIsUp, err)
		}
		must(t, b.close(t.Context()))
	}
}

// The node of the default shard stands for a follower that applies the removal only when a read makes it catch up.
func TestALaggingFollowerAdmitsNoRemovedShard(t *testing.T) {
	t.Parallel()
	t.Run("with its copy", func(t *testing.T) { testLaggingFollower(t, true) })
	t.Run("without a copy", func(t *testing.T) { testLaggingFollower(t, false) })
}

func testLaggingFollower(t *testing.T, hasCopy bool) {
	all := startNodes(t, Default, "b")
	first, b := all[0], all[1]
	must(t, b.close(t.Context()))
	next, err := removeShard(first.state.Catalog(), "b")
	must(t, err)
	removal := sync.OnceValue(func() error {
		_, err := first.apply(&command.Command{
			Op: &command.Command_SetCatalog{SetCatalog: &command.SetCatalog{Catalog: next}},
		})
		return err
	})
	first.readFault.Store(new(readFault(func(string) error { return removal() })))
	if !hasCopy {
		must(t, os.Remove(b.file))
		wantRefusal(t, b.tryOpen(), "was removed")
		return
	}
	eventually(t, "the node starts before its poll times out", func() error { // a busy machine may stall it
		begun := time.Now()
		b.open()
		if time.Since(begun) < rpcTimeout {
			return nil
		}
		return errors.Join(errors.New("it was too slow"), b.close(t.Context()))
	})
	if err := b.shards.catalog.excluded(); !strings.Contains(fmt.Sprint(err), "was removed") {
		t.Errorf("the node has started, and its exclusion is: %v", err)
	}
}

// A shard dies while it joins, or in the middle of the migration to it. Its removal unblocks the collections and the
// next shard.
func TestAShardIsRemovedWhileItJoins(t *testing.T) {
	for name, diesAt := range map[string]func(c *command.Command, commits int32) bool{
		"before it has slots":  func(c *command.Command, _ int32) bool { return c.GetPrepare() != nil },
		"during its migration": func(_ *command.Command, commits int32) bool { return commits > 3 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first := startNode(t, Default)
			ids := first.fill(60)[Default]
			var commits atomic.Int32
			var dead atomic.Bool
			b := startNodeWith(t, "b", func(n *node) {
				n.bootstrap()
				n.intercept = func(n *node, _ contract.Write, c *command.Command) (*command.Result, error) {
					if c.GetCommit() != nil {
						commits.Add(1)
					}
					if dead.Load() || diesAt(c, commits.Load()) {
						dead.Store(true)
						return nil, contract.ErrNoLeader
					}
					c.ProposedMs = 1
					return n.apply(c)
				}
			}, first)
			eventually(t, "it dies", func() error {
				if !dead.Load() {
					return errors.New("not yet")
				}
				return nil
			})
			must(t, b.close(t.Context()))
			v, coll := b.collection()
			defer v.Close()
			if coll != nil { // what has arrived is lost
				ids = slices.DeleteFunc(ids, func(id string) bool { d, _ := v.Document(coll.ID, id); return d != nil })
			}
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			must(t, first.shards.Remove(ctx, "b", true))
			first.propose(&command.Mutation{Collection: "other", Op: put("d", "x", "").GetOp()})
			rest := []*node{first, startNode(t, "c", first)}
			awaitBalanced(t, rest)
			wantDocuments(t, rest, ids)
		})
	}
}

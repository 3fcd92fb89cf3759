package shards

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// drainRace is a cluster of the shards default, b, c and e. A test drains b, and holds single commands that go there.
type drainRace struct {
	t          *testing.T
	d, b, c, e *node
	// frozen keeps the migrator from moving anything.
	frozen atomic.Bool

	mu    sync.Mutex // guards holds, and their counts
	holds []*hold
}

// hold delays the next commands for shard b that match, until release is called.
type hold struct {
	matches   func(*command.Command) bool
	remaining int
	released  context.Context
	release   func()
}

func startDrainRace(t *testing.T) *drainRace {
	t.Helper()
	r := &drainRace{t: t}
	hooked := func(n *node) {
		n.bootstrap()
		n.intercept = r.propose
		n.pollInterval = 20 * time.Millisecond
	}
	r.d = startNodeWith(t, Default, hooked)
	r.b = startNodeWith(t, "b", hooked, r.d)
	r.c = startNodeWith(t, "c", hooked, r.d)
	r.e = startNodeWith(t, "e", hooked, r.d)
	awaitBalanced(t, []*node{r.d, r.b, r.c, r.e})
	r.d.propose(put("creates the collection", "text", ""))
	r.frozen.Store(true)
	return r
}

// propose is the nodes' intercept.
func (r *drainRace) propose(n *node, _ contract.Write, c *command.Command) (*command.Result, error) {
	prepared := c.GetPrepare().GetMutations()
	if r.frozen.Load() && len(prepared) > 0 && prepared[0].GetMoveAway() != nil {
		return &command.Result{Outcome: command.Outcome_WRITE_CONFLICT}, nil
	}
	if h := r.holdFor(n, c); h != nil {
		<-h.released.Done()
	}
	c.ProposedMs = 1
	return n.apply(c)
}

func (r *drainRace) holdFor(n *node, c *command.Command) *hold {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, h := range r.holds {
		if n.name == "b" && h.remaining > 0 && h.matches(c) {
			h.remaining--
			return h
		}
	}
	return nil
}

// hold calls cause, and returns once it has led to a number of matching commands for shard b, which are held.
func (r *drainRace) hold(commands int, matches func(*command.Command) bool, cause func()) *hold {
	r.t.Helper()
	h := &hold{matches: matches, remaining: commands}
	h.released, h.release = context.WithCancel(r.t.Context())
	r.mu.Lock()
	r.holds = append(r.holds, h)
	r.mu.Unlock()
	cause()
	eventually(r.t, "the commands are held", func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if h.remaining > 0 {
			return fmt.Errorf("%d have not come", h.remaining)
		}
		return nil
	})
	return h
}

// delay starts a write at a node, and holds its first matching command. finish lets the write go on, and returns its
// outcome.
func (r *drainRace) delay(
	n *node, m *command.Mutation, matches func(*command.Command) bool,
) (finish func() command.Outcome) {
	r.t.Helper()
	var result *command.Result
	var err error
	var write sync.WaitGroup
	r.t.Cleanup(write.Wait)
	h := r.hold(1, matches, func() {
		write.Go(func() {
			result, err = n.shards.ProposeFor(r.t.Context(), contract.Write{Operations: 1},
				&command.Command{Op: &command.Command_Mutation{Mutation: m}})
		})
	})
	return func() command.Outcome {
		r.t.Helper()
		h.release()
		write.Wait()
		must(r.t, err)
		return result.GetOutcome()
	}
}

func (r *drainRace) drain() {
	r.t.Helper()
	eventually(r.t, "drain b", func() error { return r.d.shards.Drain(r.t.Context(), "b") })
}

// awaitMigrating waits until these nodes and their shards know of the migration.
func (r *drainRace) awaitMigrating(nodes ...*node) {
	r.t.Helper()
	eventually(r.t, "the migration has begun", func() error {
		for _, n := range nodes {
			c := n.shards.catalog.current()
			if !migrating(c) || n.shards.syncer.assignment().GetMove() != c.GetMove() {
				return errors.New(n.id + " doesn't know")
			}
		}
		return nil
	})
}

// afterDrain returns the catalog with the migration that the drain of b starts.
func (r *drainRace) afterDrain() *command.Catalog {
	r.t.Helper()
	draining, err := beginDrain(r.d.shards.catalog.current(), "b")
	must(r.t, err)
	return rebalance(draining)
}

// leavingName returns a name whose slot moves from b to a target.
func (r *drainRace) leavingName(target string, slotOf func(collection, name string) byte) string {
	c := r.afterDrain()
	for i := 0; ; i++ {
		name := fmt.Sprint("leaving", i)
		if slot := slotOf("c", name); shardOf(c, slot) == "b" && targetOf(c, slot) == target {
			return name
		}
	}
}

func (r *drainRace) wantOnlyIn(want *node, id string) {
	r.t.Helper()
	holders := slices.DeleteFunc([]*node{r.d, r.b, r.c, r.e}, func(n *node) bool { return !n.has(id) })
	if len(holders) != 1 || holders[0] != want {
		r.t.Errorf("the id has a document in %v, want only in %s",
			convert(holders, func(n *node) string { return n.name }), want.name)
	}
}

func carriesFencedVersion(c *command.Command) bool {
	entries := c.GetSetIdEntries().GetIdEntries()
	return c.GetMutation().GetPlace().GetFencedVersion() != 0 || len(entries) > 0 && entries[0].GetVersion() != 0
}

func carriesEntryVersion(c *command.Command) bool {
	return c.GetMutation().GetPlace().GetIdEntryVersion() != 0
}

// The slot of an id moves. A write fences an entry that the source has written during the migration, and is delayed.
// The source's entry is cleared, so the target never learns its version, and the id gets a new document and a new
// entry. The delayed write must not take that entry for the one that it has fenced.
func TestAFenceDoesNotCoverTheEntriesOfTheSlotsTarget(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ lateHasOwner, reassigned, afterMigration bool }{
		"a creation in the id's slot meets a written entry":    {},
		"a creation in the id's slot meets a reassigned entry": {reassigned: true},
		"a new entry meets a written entry":                    {lateHasOwner: true},
		"a new entry meets a reassigned entry":                 {lateHasOwner: true, reassigned: true},
		"the entry is written after the migration":             {afterMigration: true},
		"the entry is reassigned after the migration":          {afterMigration: true, reassigned: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startDrainRace(t)
			id := r.leavingName(Default, command.Slot)
			former := r.d.ownersIn("e", 2)
			owner := r.d.ownersIn("c", 1)[0]
			late := put(id, "late", "")
			want := command.Outcome_UPDATED
			if test.lateHasOwner {
				late = put(id, "late", r.d.ownersIn(Default, 1)[0])
				want = command.Outcome_OWNER_CONFLICT
			}

			// The source changes an entry during the migration only if it has one from before.
			r.c.propose(put(id, "before", former[0]))
			r.c.propose(remove(id, false))
			r.drain()
			r.awaitMigrating(r.d, r.b, r.c, r.e)
			r.c.propose(put(id, "stale", former[1]))
			r.c.propose(remove(id, false))

			finish := r.delay(r.d, late, carriesFencedVersion)
			r.c.batch(remove(id, true), put(id, "clears the entry", ""))
			if test.afterMigration {
				r.frozen.Store(false)
				awaitBalanced(t, []*node{r.d, r.c, r.e})
			}
			if test.reassigned {
				r.c.batch(remove(id, false), put(id, "live", owner))
			} else {
				r.c.propose(remove(id, false))
				r.c.propose(put(id, "live", owner))
			}
			if got := finish(); got != want {
				t.Errorf("the delayed write is %v, want %v", got, want)
			}
			r.wantOnlyIn(r.c, id)
		})
	}
}

// The slot of an owner moves, and its source learns of that late. A creation for the owner has got an entry of this
// migration, and is delayed while the id goes to another document. The fence of that entry must be in the slot's
// target, where the creation ends up.
func TestAFenceIsNotLeftInTheSlotsSource(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ reassigned, staleCatalog bool }{
		"the entry is replaced":                    {},
		"the id is reassigned":                     {reassigned: true},
		"a node with a stale catalog replaces it":  {staleCatalog: true},
		"a node with a stale catalog reassigns it": {staleCatalog: true, reassigned: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startDrainRace(t)
			id := r.d.idIn("c")
			owner := r.leavingName(Default, ownerSlot)
			before := r.b.shards.catalog.current()

			// Both default and b's own leader send b its new slots.
			newSlots := r.hold(2, func(c *command.Command) bool {
				return countBits(c.GetSetSlots().GetLeaving()) > 0
			}, r.drain)
			r.awaitMigrating(r.d, r.c)
			if test.staleCatalog {
				r.b.shards.catalog.swapCopy(r.b.shards.catalog.storedCopy(), before) // its polls are held too
			}

			finish := r.delay(r.c, put(id, "late", owner), carriesEntryVersion)
			if test.reassigned {
				r.b.propose(put(id, "shares the entry", owner))
				r.b.batch(remove(id, false), put(id, "live", ""))
			} else {
				r.b.propose(put(id, "live", ""))
			}
			newSlots.release()
			r.awaitMigrating(r.b)
			if got := finish(); got != command.Outcome_OWNER_CONFLICT {
				t.Errorf("the delayed write is %v, want OWNER_CONFLICT", got)
			}
			r.wantOnlyIn(r.c, id)
		})
	}
}

package shards

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/testenv"
)

// stalledMove is two shards that exchange half of their slots. Nothing moves until resume is called.
type stalledMove struct {
	t       *testing.T
	nodes   []*node
	catalog *command.Catalog // during the migration
	resumed atomic.Bool
	names   int // how many names have been tried
	// held is a node that moves no data even after the migration has been resumed, or nil.
	held atomic.Pointer[node]
	// catalogFrozen keeps the migration from completing, even if all data has moved.
	catalogFrozen atomic.Bool
	// afterRedirect, if it is set, runs once after a shard has refused a batch with REDIRECTED.
	afterRedirect atomic.Pointer[func()]
}

// slotPath is the indexes of the shards that have a slot before and after a migration.
type slotPath struct{ source, target byte }

var slotPaths = []slotPath{{0, 0}, {0, 1}, {1, 0}, {1, 1}}

func newStalledMove(t *testing.T) *stalledMove {
	m := &stalledMove{t: t}
	for _, name := range []string{Default, "b"} {
		m.nodes = append(m.nodes, startNodeWith(t, name, func(n *node) {
			n.bootstrap()
			n.intercept, n.pollInterval = m.propose, 20*time.Millisecond
		}, m.nodes...))
	}
	awaitBalanced(t, m.nodes)
	m.catalog = proto.CloneOf(m.nodes[0].state.Catalog())
	m.catalog.Version++
	m.catalog.Move = m.catalog.GetVersion()
	var slots [2]int
	for slot, shard := range m.catalog.GetSlots() {
		slots[shard]++
		m.catalog.Next[slot] = shard ^ byte(slots[shard]%2)
	}
	return m
}

func (m *stalledMove) propose(n *node, _ contract.Write, c *command.Command) (*command.Result, error) {
	part := c.GetPrepare().GetMutations()
	if len(part) > 0 && part[0].GetMoveAway() != nil && (!m.resumed.Load() || m.held.Load() == n) ||
		c.GetSetCatalog() != nil && m.catalogFrozen.Load() {
		return nil, &contract.NotAppliedError{Cause: contract.ErrNoLeader}
	}
	c.ProposedMs = 1
	r, err := n.apply(c)
	if c.GetBatch() != nil && r.GetOutcome() == command.Outcome_REDIRECTED {
		if hook := m.afterRedirect.Swap(nil); hook != nil {
			(*hook)()
		}
	}
	return r, err
}

// begin starts the migration, and waits until both shards know of it.
func (m *stalledMove) begin() {
	_, err := m.propose(m.nodes[0], contract.Write{},
		&command.Command{Op: &command.Command_SetCatalog{SetCatalog: &command.SetCatalog{Catalog: m.catalog}}})
	must(m.t, err)
	eventually(m.t, "the move has begun", func() error {
		for _, n := range m.nodes {
			if n.shards.syncer.assignedSlots.Load().GetMove() != m.catalog.GetMove() {
				return fmt.Errorf("not in %s", n.name)
			}
		}
		return nil
	})
}

// resume lets the migration complete.
func (m *stalledMove) resume() {
	m.resumed.Store(true)
	m.catalogFrozen.Store(false)
	awaitBalanced(m.t, m.nodes)
}

// moveData lets one shard and then the other move its documents and copy its idempotency keys, but keeps the migration
// from completing.
func (m *stalledMove) moveData(first int) {
	m.catalogFrozen.Store(true)
	m.held.Store(m.nodes[1-first])
	m.resumed.Store(true)
	for _, n := range []*node{m.nodes[first], m.nodes[1-first]} {
		eventually(m.t, "the data has moved", func() error {
			if done := n.shards.migration.completed.Load(); done != m.catalog.GetMove() {
				return fmt.Errorf("the last complete move of %s is %d", n.name, done)
			}
			return nil
		})
		m.held.Store(nil)
	}
}

// completeSecond ends the migration for the second shard alone, and waits until both shards know of that.
func (m *stalledMove) completeSecond() {
	next := completeMigration(m.nodes[0].state.Catalog(), m.nodes[1].name, m.catalog.GetMove())
	r := m.nodes[0].applyNow(
		&command.Command{Op: &command.Command_SetCatalog{SetCatalog: &command.SetCatalog{Catalog: next}}})
	if !r.GetOutcome().Applied() {
		m.t.Fatalf("complete the move: %v", r)
	}
	eventually(m.t, "the second shard's slots have moved", func() error {
		for _, n := range m.nodes {
			if n.shards.syncer.assignedSlots.Load().GetVersion() < next.GetVersion() {
				return fmt.Errorf("not in %s", n.name)
			}
		}
		return nil
	})
}

// keyedBatch sends mutations to the first shard's node under an idempotency key.
func (m *stalledMove) keyedBatch(key string, mutations ...*command.Mutation) *command.Result {
	m.t.Helper()
	r, err := m.nodes[0].shards.ProposeFor(m.t.Context(), contract.Write{Operations: 1}, &command.Command{
		Idempotency: &command.Idempotency{Key: key},
		Op:          &command.Command_Batch{Batch: &command.Batch{Mutations: mutations}},
	})
	must(m.t, err)
	return r
}

// name returns a new id or owner whose slot takes a path. slotOf is command.Slot or ownerSlot.
func (m *stalledMove) name(path slotPath, slotOf func(collection, name string) byte) string {
	for {
		m.names++
		name := fmt.Sprint("n", m.names)
		if slot := slotOf("c", name); path == (slotPath{m.catalog.GetSlots()[slot], m.catalog.GetNext()[slot]}) {
			return name
		}
	}
}

// recreation is a document that a batch deletes and creates again with another owner.
type recreation struct {
	id, oldOwner, newOwner string
	paths                  string // of the three slots, for failure messages
}

// recreations stores a document for each combination of the paths of its id's, its old and its new owner's slots.
func (m *stalledMove) recreations() (all []recreation) {
	owner := func(i int) string {
		if i == len(slotPaths) {
			return ""
		}
		return m.name(slotPaths[i], ownerSlot)
	}
	for _, idPath := range slotPaths {
		for old := range len(slotPaths) + 1 {
			for next := range len(slotPaths) + 1 {
				d := recreation{m.name(idPath, command.Slot), owner(old), owner(next), fmt.Sprint(idPath, old, next)}
				m.nodes[0].propose(put(d.id, "old", d.oldOwner))
				all = append(all, d)
			}
		}
	}
	return all
}

// A batch deletes a document and creates it again while slots move. If the batch is refused on the way, the document is
// still in its source shard, so no operation may conclude that it has left.
func TestABatchRecreatesADocumentWhileSlotsMove(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	type batch = []*command.Mutation
	owner := func(d recreation) *command.Owner { return &command.Owner{Type: "agent", Id: d.oldOwner} }
	for _, tc := range []struct {
		name       string
		needsOwner bool
		// deletion returns the operations before the creation. others create documents in slots that are moving.
		deletion func(d recreation, others batch) batch
	}{
		{"by id", false, func(d recreation, others batch) batch {
			return slices.Concat(batch{remove(d.id, false)}, others)
		}},
		{"by id, if it exists", false, func(d recreation, others batch) batch {
			return slices.Concat(batch{remove(d.id, true)}, others)
		}},
		{"by owner", true, func(d recreation, _ batch) batch {
			patch := &command.Mutation_PatchDocument{PatchDocument: &command.PatchDocument{Id: d.id}}
			byOwner := &command.Mutation_DeleteOwner{DeleteOwner: &command.DeleteOwner{Owner: owner(d)}}
			return batch{{Collection: "c", Op: patch}, {Collection: "c", Op: byOwner}}
		}},
		{"by id and owner", true, func(d recreation, _ batch) batch {
			deletion := remove(d.id, false)
			deletion.Condition = &command.Condition{IfOwner: owner(d)}
			return batch{put(d.id, "between", ""), deletion}
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			m := newStalledMove(t)
			all := slices.DeleteFunc(m.recreations(), func(d recreation) bool {
				return tc.needsOwner && d.oldOwner == ""
			})
			check := func(d recreation) {
				t.Helper()
				if got := m.nodes[0].read(contract.Linearizable, d.id); got != "new" {
					t.Fatalf("%+v has the text %q", d, got)
				}
				// Poll, because a write is answered before a slow participant has applied its part, and node.has
				// doesn't wait for locks.
				eventually(t, "the document is in one shard", func() error {
					if inFirst := m.nodes[0].has(d.id); inFirst == m.nodes[1].has(d.id) {
						return fmt.Errorf("%+v is in both: %t", d, inFirst)
					}
					return nil
				})
			}
			m.begin()
			for _, d := range all {
				others := batch{
					put(m.name(slotPath{0, 1}, command.Slot), "", ""),
					put(m.name(slotPath{1, 0}, command.Slot), "", ""),
				}
				r := m.nodes[0].batch(append(tc.deletion(d, others), put(d.id, "new", d.newOwner))...)
				if !r.GetOutcome().Applied() {
					t.Fatalf("%+v: %v", d, r)
				}
				check(d)
			}
			m.resume()
			for _, d := range all {
				check(d)
			}
		})
	}
}

// The id's shard has the first document of a batch, and redirects only a later operation, so it stores nothing under
// the idempotency key. Then the document moves. A retry starts at the id's shard, and must still find the result.
func TestABatchWhoseFirstDocumentMovesIsAppliedOnce(t *testing.T) {
	t.Parallel()
	m := newStalledMove(t)
	n, id := m.nodes[0], m.name(slotPath{0, 0}, command.Slot)
	// A reassignment writes an id index entry even for a document in the id's own shard.
	n.propose(put(id, "first", m.name(slotPath{1, 1}, ownerSlot)))
	n.batch(remove(id, false), put(id, "old", m.name(slotPath{0, 1}, ownerSlot)))
	m.begin()
	m.afterRedirect.Store(new(m.resume))
	send := func() *command.Result { return m.keyedBatch("k", remove(id, false), put(id, "new", "")) }
	if r := send(); !r.GetOutcome().Applied() || !m.resumed.Load() {
		t.Fatalf("got %v; the document has moved: %t", r, m.resumed.Load())
	}
	n.propose(put(id, "newer", ""))
	if r, got := send(), n.read(contract.Linearizable, id); !r.GetReplayed() || got != "newer" {
		t.Errorf("the document is %q after the retry: %v", got, r)
	}
}

// An id's slot leaves a shard, and its document stays or arrives. A write that names only the id comes after the shard
// has copied its idempotency keys. After the migration, a retry starts in the slot's new shard, and must find the
// result.
func TestAWriteAfterTheKeysHaveMovedIsAppliedOnce(t *testing.T) {
	t.Parallel()
	for first, order := range []string{"the entry leaves first", "the document arrives first"} {
		for _, completed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, its slot has arrived: %t", order, completed), func(t *testing.T) {
				t.Parallel()
				writeAfterTheKeysHaveMoved(t, first, completed)
			})
		}
	}
}

// writeAfterTheKeysHaveMoved runs one case of TestAWriteAfterTheKeysHaveMovedIsAppliedOnce. first is the shard that
// moves its data first. If completed is true, the migration ends for the second shard before the write.
func writeAfterTheKeysHaveMoved(t *testing.T, first int, completed bool) {
	m := newStalledMove(t)
	n, ids := m.nodes[0], map[string]string{}
	owners := map[string]string{
		"stays": m.name(slotPath{0, 0}, ownerSlot), "arrives": m.name(slotPath{1, 0}, ownerSlot),
	}
	for slot, owner := range owners {
		for _, kind := range []string{", older than the move", ", newer", ", reassigned"} {
			ids[slot+kind] = m.name(slotPath{0, 1}, command.Slot)
		}
		n.propose(put(ids[slot+", older than the move"], "old", owner))
		n.propose(put(ids[slot+", reassigned"], "first", ""))
	}
	m.begin()
	m.moveData(first)
	for slot, owner := range owners {
		n.propose(put(ids[slot+", newer"], "old", owner))
		n.batch(remove(ids[slot+", reassigned"], false), put(ids[slot+", reassigned"], "old", owner))
	}
	if completed {
		m.completeSecond()
	}
	for name, id := range ids {
		other := m.name(slotPath{0, 0}, ownerSlot)
		if r := n.propose(put(id, "", other)); r.GetOutcome() != command.Outcome_OWNER_CONFLICT {
			t.Errorf("%s: another owner's put: %v", name, r)
		}
		if r := m.keyedBatch(id, remove(id, false)); !r.GetOutcome().Applied() {
			t.Errorf("%s: %v", name, r)
		}
	}
	m.resume()
	for name, id := range ids {
		n.propose(put(id, "new", ""))
		r := m.keyedBatch(id, remove(id, false))
		if got := n.read(contract.Linearizable, id); !r.GetReplayed() || got != "new" {
			t.Errorf("%s: the document is %q after the retry: %v", name, got, r)
		}
	}
}

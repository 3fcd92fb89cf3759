package shards

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

func ownersWrite(key, owner string, m *command.Mutation) *command.Command {
	m.Collection = "c"
	return &command.Command{
		Idempotency: &command.Idempotency{Key: key, RequestHash: []byte{1}},
		Scope:       &command.Owner{Type: "agent", Id: owner},
		Op:          &command.Command_Mutation{Mutation: m},
	}
}

func ownersDeletion(key, owner string, ids ...string) *command.Command {
	op := &command.Mutation_DeleteDocuments{DeleteDocuments: &command.DeleteDocuments{Ids: ids}}
	return ownersWrite(key, owner, &command.Mutation{Op: op})
}

// wantChanged sends a client's command, checks how many documents it reports, and returns whether that was a replay.
func (n *node) wantChanged(c *command.Command, want uint32) (replayed bool) {
	n.tb.Helper()
	r, err := n.shards.ProposeFor(n.tb.Context(), contract.Write{Operations: 1}, c)
	if err != nil || !r.GetOutcome().Applied() || r.GetUpdated() != want {
		n.tb.Fatalf("%v: %v, %v; want %d documents", c, r, err, want)
	}
	return r.GetReplayed()
}

func bootstrapBelowBaseLevel(n *node) {
	n.level = command.BaseLevel - 1
	n.bootstrap()
}

func (n *node) raiseToNewestLevel() {
	n.tb.Helper()
	in := &command.SetLevel{Level: storage.NewestLevel, Release: "test"}
	_, err := n.apply(&command.Command{Op: &command.Command_SetLevel{SetLevel: in}})
	must(n.tb, err)
}

func TestAnOwnersListedDocumentsNeedNoOtherShard(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	b := all[1]
	owners := b.ownersIn("b", 2)
	id := b.idIn(Default)
	revision := b.propose(put(id, "text", owners[0])).GetDocument().GetRevision()
	b.propose(put("another's", "text", owners[1]))
	must(t, all[0].close(context.Background()))
	defer all[0].open()

	patch := &command.Mutation_PatchDocuments{PatchDocuments: &command.PatchDocuments{
		Documents: []*command.FoundDocument{{Id: id, Revision: revision}}, MetadataPatch: []byte(`{"a":1}`),
	}}
	b.wantChanged(ownersWrite("patch", owners[0], &command.Mutation{Op: patch}), 1)
	b.wantChanged(ownersDeletion("delete", owners[0], id, "another's", "missing"), 1)
	b.wantChanged(ownersDeletion("nothing", owners[0]), 0)
}

// startAtLevel9 starts a shard with the log that it had in a cluster of the shards default, b and c at format level 9.
// The first owner in b has put the document d, deleted it with the key "before", and put it again. The router of that
// level stored the key in default.
//
// The log has the addresses of that cluster, so startAtLevel9 waits until the nodes know each other's new ones.
func startAtLevel9(t *testing.T, name string, join ...*node) *node {
	t.Helper()
	started := startNodeWith(t, name, func(n *node) {
		stored, err := os.ReadFile(filepath.Join("testdata", "level9", name+".bin"))
		must(t, err)
		log, err := command.Decode(stored)
		must(t, err)
		for _, c := range log.GetCommands() {
			_, err := n.apply(c)
			must(t, err)
		}
	}, join...)
	all := append([]*node{started}, join...)
	eventually(t, "the shards know each other's addresses", func() error {
		for _, n := range all {
			for _, other := range all {
				if m, _ := findMember(n.shards.catalog.current(), other.id); m.GetRaftAddr() != other.addr {
					return fmt.Errorf("%s looks for %s at %s", n.id, other.id, m.GetRaftAddr())
				}
			}
		}
		return nil
	})
	return started
}

func TestAShardThatAnUpgradeHasLeftOutExchangesNoData(t *testing.T) {
	t.Parallel()
	first := startAtLevel9(t, Default)
	first.raiseToNewestLevel()
	b := startAtLevel9(t, "b", first)
	send := func(from *node, to string) error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := from.shards.client.proposeTo(ctx, to, contract.Write{}, ownersDeletion("new", "nobody"))
		return err
	}
	err := send(first, "b")
	if contract.Outcome(err) != contract.OutcomeNotApplied || !strings.Contains(fmt.Sprint(err), "upgrade and start") {
		t.Errorf("the write to the old shard got %v", err)
	}
	if err := send(b, Default); !remoteSays(err, contract.ErrOldData) {
		t.Errorf("the old shard's write got %v", err)
	}
	b.raiseToNewestLevel()
	must(t, send(first, "b"))
	must(t, send(b, Default))
}

func TestAnOwnersDeletionIsAppliedOnceAcrossAnUpgrade(t *testing.T) {
	t.Parallel()
	first := startAtLevel9(t, Default)
	first.raiseToNewestLevel()
	b := startAtLevel9(t, "b", first)
	b.raiseToNewestLevel()
	owner := b.ownersIn("b", 1)[0]

	// While c is down, the catalog has no level, and doesn't say when the old keys expire.
	if !b.wantChanged(ownersDeletion("before", owner, "d"), 1) {
		t.Fatal("the request from before the upgrade was applied again")
	}

	startAtLevel9(t, "c", first, b).raiseToNewestLevel()
	eventually(t, "the catalog has the level", func() error {
		if b.shards.catalog.current().GetLevel() == 0 {
			return errors.New("not yet")
		}
		return nil
	})
	if b.wantChanged(ownersDeletion("after", owner, "d"), 1) {
		t.Error("a new request was replayed")
	}
	b.propose(put("d", "third", owner))
	for _, key := range []string{"before", "after"} {
		if !b.wantChanged(ownersDeletion(key, owner, "d"), 1) {
			t.Fatalf("the request from %s the upgrade was applied again", key)
		}
	}

	// Send the default shard what a router would send whose catalog doesn't have the new format level yet.
	r, err := first.apply(ownersDeletion("after", owner))
	must(t, err)
	if r.GetOutcome() != command.Outcome_WRONG_SHARD {
		t.Errorf("a stale router gets %v", r)
	}

	expired := proto.CloneOf(b.shards.catalog.current())
	expired.OldKeysExpireMs -= fsm.IdempotencyRetentionMs
	p := &plan{cmd: ownersDeletion("later", owner, "d"), nowMs: time.Now().UnixMilli(), collection: "c"}
	p.planInOwnerSlot(expired, 0, p.cmd.GetMutation())
	if p.operations[0].shard != "b" || keyRetention != fsm.IdempotencyRetentionMs*time.Millisecond {
		t.Errorf("after %v, the write goes to %s", keyRetention, p.operations[0].shard)
	}
}

func TestAnOldShardJoinsOnlyAfterItsUpgrade(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	c := startNodeWith(t, "c", bootstrapBelowBaseLevel, all...)
	eventually(t, "the shard is rejected", func() error {
		if why := fmt.Sprint(c.shards.catalog.excluded()); !strings.Contains(why, "upgrade all its nodes") {
			return errors.New(why)
		}
		return nil
	})
	c.raiseToNewestLevel()
	awaitBalanced(t, append(all, c))
}

func TestAnOwnersDeletionIsAppliedOnceAcrossAMigration(t *testing.T) {
	t.Parallel()
	m := startHeldMigration(t, func(source *node, owner string) {
		source.wantChanged(ownersDeletion("before", owner, "new"), 0)
	})
	m.target.propose(put("new", "in the target", m.owner))
	m.target.wantChanged(ownersDeletion("before", m.owner, "new"), 0)
	m.target.wantChanged(ownersDeletion("nothing", m.owner), 0)
	m.target.wantChanged(ownersDeletion("during", m.owner, "old", "new"), 2)
	m.target.propose(put("new", "again", m.owner))
	m.target.wantChanged(ownersDeletion("during", m.owner, "old", "new"), 2)
	m.finish()
	m.target.wantChanged(ownersDeletion("before", m.owner, "new"), 0)
	m.target.wantChanged(ownersDeletion("during", m.owner, "old", "new"), 2)
	if got := m.source.read(contract.Linearizable, "new"); got != "again" {
		t.Errorf("the later document is %q", got)
	}
}

// A node divides a write that is refused for its cost into steps without keys. So the source must not refuse a retry
// whose result is stored in the target.
func TestARetryIsNotRefusedForItsCostWhileItsOwnerMoves(t *testing.T) {
	t.Parallel()
	m := startHeldMigration(t, func(*node, string) {})
	m.target.wantChanged(ownersDeletion("answered", m.owner), 0) // as the closing command of a divided request
	for name, mutation := range map[string]*command.Mutation{
		"an owner's deletion": {Op: &command.Mutation_DeleteOwner{
			DeleteOwner: &command.DeleteOwner{Owner: &command.Owner{Type: "agent", Id: m.owner}},
		}},
		"a deletion by ids": ownersDeletion("", m.owner, "old").GetMutation(),
		"an update": {Op: &command.Mutation_PatchDocuments{PatchDocuments: &command.PatchDocuments{
			Documents: []*command.FoundDocument{{Id: "old", Revision: 1}}, MetadataPatch: []byte(`{"a":1}`),
		}}},
	} {
		send := func(key string) (*command.Result, error) {
			c := ownersWrite(key, m.owner, mutation)
			return m.target.shards.ProposeFor(t.Context(), contract.Write{Divisible: true}, c)
		}
		if r, err := send("answered"); err != nil || !r.GetReplayed() {
			t.Errorf("%s: the retry got %v, %v", name, r, err)
		}
		if r, err := send("new"); !isTooCostly(err) {
			t.Errorf("%s: a new request got %v, %v", name, r, err)
		}
	}
}

// The source of a migration may have stored the result of an earlier attempt at a write. Only a refusal during the
// current migration proves that it hasn't.
func TestARefusalHoldsOnlyForItsMigration(t *testing.T) {
	t.Parallel()
	m := startHeldMigration(t, func(*node, string) {})
	router := m.source.shards.migration.writes
	move := router.catalog.current().GetMove()
	byIDs := ownersDeletion("key", m.owner, "old")
	whole := &command.Mutation_DeleteOwner{DeleteOwner: &command.DeleteOwner{Owner: byIDs.GetScope()}}
	for _, c := range []*command.Command{byIDs, ownersWrite("key", m.owner, &command.Mutation{Op: whole})} {
		for refusedIn, want := range map[uint64]string{move - 1: Default, move: "b"} {
			p, err := router.newPlan(t.Context(), c)
			must(t, err)
			_, err = router.handleWrongShard(t.Context(), contract.Write{}, p, &command.Result{Move: refusedIn})
			must(t, err)
			if got := p.operations[0].shard; got != want {
				t.Errorf("%v, refused in migration %d of %d, commits in %s", c, refusedIn, move, got)
			}
		}
	}
}

func TestAStaleRouterIsFencedWhileTheSlotArrivesInDefault(t *testing.T) {
	t.Parallel()
	m := startHeldMigration(t, func(*node, string) {})
	m.finish()
	m.released.Store(false)
	drain := func(_ context.Context, c *command.Catalog) (*command.Catalog, error) { return beginDrain(c, "b") }
	must(t, m.source.shards.syncer.changeCatalog(t.Context(), drain))
	eventually(t, "the slot comes back", func() error {
		if m.source.position().Arriving == nil {
			return errors.New("not yet")
		}
		return nil
	})
	stale := ownersDeletion("stale", m.owner, "old")
	stale.GetMutation().Place = &command.Place{Move: m.source.state.Catalog().GetMove()}
	r, err := m.source.apply(stale)
	must(t, err)
	if r.GetOutcome() != command.Outcome_WRONG_SHARD {
		t.Errorf("got %v", r)
	}
	whole := &command.Mutation_DeleteOwner{DeleteOwner: &command.DeleteOwner{Owner: stale.GetScope()}}
	m.source.wantChanged(ownersWrite("current", m.owner, &command.Mutation{Op: whole}), 1)
}

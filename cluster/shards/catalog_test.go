package shards

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// catalogOf returns the catalog after shards have joined the default one, one after the other.
func catalogOf(t *testing.T, names ...string) *command.Catalog {
	t.Helper()
	var c *command.Catalog
	for _, name := range names {
		c = afterJoin(t, c, name)
	}
	return c
}

func afterJoin(t *testing.T, c *command.Catalog, name string) *command.Catalog {
	t.Helper()
	next, err := registerShard(c, &command.Shard{Name: Default},
		&command.Shard{Name: name, ClusterId: "cluster-" + name})
	must(t, err)
	return afterMigration(rebalance(next))
}

// afterMigration returns the catalog after all shards have completed the running migration.
func afterMigration(c *command.Catalog) *command.Catalog {
	for _, s := range c.GetShards() {
		if next := completeMigration(c, s.GetName(), c.GetMove()); next != nil {
			c = next
		}
	}
	return c
}

func slotCounts(c *command.Catalog) map[string]int {
	n := map[string]int{}
	for slot := range slotCount {
		n[shardOf(c, byte(slot))]++
	}
	return n
}

// A new shard gets an equal share of the slots from the others, and a drained shard's slots go to the others. No other
// slot moves.
func TestSlotsAreDividedEqually(t *testing.T) {
	now := catalogOf(t, "b")
	for _, name := range []string{"c", "d", "e"} {
		next := afterJoin(t, now, name)
		for slot := range slotCount {
			if to := shardOf(next, byte(slot)); to != name && to != shardOf(now, byte(slot)) {
				t.Errorf("slot %d moved from %s to %s when %s joined", slot, shardOf(now, byte(slot)), to, name)
			}
		}
		for shard, n := range slotCounts(next) {
			if equal := slotCount / len(next.GetShards()); n < equal || n > equal+1 {
				t.Errorf("%s has %d slots after %s joined", shard, n, name)
			}
		}
		now = next
	}
	next, err := beginDrain(now, "c")
	must(t, err)
	next = afterMigration(rebalance(next))
	for slot := range slotCount {
		if was := shardOf(now, byte(slot)); was != "c" && was != shardOf(next, byte(slot)) {
			t.Errorf("slot %d moved from %s when c was drained", slot, was)
		}
	}
	if n := slotCounts(next); n["c"] != 0 || n[Default] != 64 || n["e"] != 64 {
		t.Errorf("slots after c was drained: %v", n)
	}
	next = rebalance(next)
	if findShard(next, "c").GetState() != command.ShardState_DRAINED || len(liveShards(next)) != 4 {
		t.Errorf("after the drain: %v", next)
	}
	if rebalance(next) != nil {
		t.Error("slots move without a reason")
	}
}

func TestInvalidDrainsAreRefused(t *testing.T) {
	moving, err := registerShard(catalogOf(t, "b"), nil, &command.Shard{Name: "c"})
	must(t, err)
	for _, test := range []struct {
		name   string
		c      *command.Catalog
		shard  string
		want   string
		absent bool
	}{
		{"the default shard", catalogOf(t, "b"), Default, "can't be drained", false},
		{"an unknown shard", catalogOf(t, "b"), "x", `no shard "x"`, true},
		{"a cluster without shards", nil, "b", `no shard "b"`, true},
		{"a shard that joins", moving, "c", "try again", false},
		{"while slots move", rebalance(moving), "b", "try again", false},
	} {
		_, err := beginDrain(test.c, test.shard)
		var refused *contract.MembershipError
		if !errors.As(err, &refused) || refused.NotFound != test.absent || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v", test.name, err)
		}
	}
}

// A shard's late report about an earlier migration changes nothing.
func TestAStaleMigrationReportIsIgnored(t *testing.T) {
	now := catalogOf(t, "b")
	next, err := registerShard(now, nil, &command.Shard{Name: "c"})
	must(t, err)
	next = rebalance(next)
	if late := completeMigration(next, Default, now.GetMove()); late != nil {
		t.Errorf("after a late report: %v", late)
	}
	if early := completeMigration(next, Default, next.GetMove()); early == nil || !migrating(early) {
		t.Errorf("shard b has still to give slots away: %v", early)
	}
}

// A node that used a damaged copy would crash at every start.
func TestADamagedCatalogCopyIsIgnored(t *testing.T) {
	for shard, want := range map[byte]bool{1: true, 2: false} {
		c := &command.Catalog{
			ClusterId: "c", Shards: []*command.Shard{{Name: Default}, {Name: "b"}},
			Slots: make([]byte, slotCount), Next: make([]byte, slotCount),
		}
		c.Next[7] = shard
		raw, err := encode(c)
		must(t, err)
		s := testCatalog(Options{Name: "b", File: filepath.Join(t.TempDir(), "catalog")})
		must(t, os.WriteFile(s.o.File, raw, 0o600))
		must(t, s.loadCopy())
		if got := s.stored.Load() != nil; got != want {
			t.Errorf("a slot goes to shard %d of 2: the copy is used: %v", shard, got)
		}
	}
}

// testCatalog returns the local catalog of a node that has not been started.
func testCatalog(o Options) *localCatalog {
	o.Logger = slog.New(slog.DiscardHandler)
	return newLocalCatalog(newLocalNode(o))
}

// A new shard accepts catalogs that don't list it yet. Once it has seen one that does, it refuses them as stale.
func TestWhichCatalogANewShardKeeps(t *testing.T) {
	s := testCatalog(Options{Name: "c", File: filepath.Join(t.TempDir(), "catalog")})
	without := catalogOf(t, "b")
	with, err := registerShard(without, nil, &command.Shard{Name: "c"})
	must(t, err)
	for i, step := range []struct {
		c    *command.Catalog
		kept bool
	}{{without, true}, {without, true}, {with, true}, {without, false}} {
		raw, err := encode(step.c)
		must(t, err)
		if err := s.storeCopy(raw); (err == nil) != step.kept {
			t.Errorf("catalog %d: %v", i, err)
		}
	}
}

// Requests refresh the catalog at the same time as the poll does. The file and the copy in memory must both end up with
// the newest migration.
func TestCatalogCopiesAreStoredConcurrently_Race(t *testing.T) {
	s := testCatalog(Options{Name: "b", File: filepath.Join(t.TempDir(), "catalog")})
	c := catalogOf(t, "b")
	c.ClusterId = "cluster"
	for range 10 {
		var stores sync.WaitGroup
		for range 8 {
			c.Move++
			raw, err := encode(c)
			must(t, err)
			stores.Go(func() {
				if err := s.storeCopy(raw); err != nil && !strings.Contains(err.Error(), "doesn't know yet") {
					t.Error(err)
				}
			})
		}
		stores.Wait()
		inMemory := s.stored.Swap(nil).GetMove()
		must(t, s.loadCopy())
		if onDisk := s.stored.Load().GetMove(); inMemory != c.GetMove() || onDisk != c.GetMove() {
			t.Fatalf("migration %d in memory and %d on disk, want %d", inMemory, onDisk, c.GetMove())
		}
	}
}

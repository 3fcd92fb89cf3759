package shards

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// The network fails again and again while documents move to a new shard. Every list shows each document once.
func TestMigrationSurvivesNetworkFailures(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	all := startNodes(t, Default)
	all[0].stepBytes = 1000 // many steps
	for i := range stableDocuments {
		all[0].propose(stable(i))
	}
	all = append(all, startNode(t, "b", all...))
	done, lists := make(chan struct{}), make(chan error, 1)
	go func() {
		for i := 0; ; i++ {
			select {
			case <-done:
				lists <- nil
				return
			default:
			}
			if n := all[i%2]; n.serves() {
				if err := checkListedOnce(t, n); err != nil {
					lists <- fmt.Errorf("a list at %s: %w", n.id, err)
					return
				}
			}
		}
	}()
	random := rand.New(rand.NewPCG(1, 1))
	cuts := 0
	eventually(t, "the documents have moved", func() error {
		c := all[0].shards.catalog.current()
		if len(dataShards(c)) == 2 && !migrating(c) {
			return nil
		}
		if migrating(c) && cuts < 40 {
			cuts++
			injectFault(all, random.Int32N(8), cuts%2 == 0)
		}
		return fmt.Errorf("%v", c)
	})
	close(done)
	if err := <-lists; err != nil {
		t.Errorf("after %d faults: %v", cuts, err)
	}
	awaitNoTxns(t, all)
	if a, b := all[0].count("stable"), all[1].count("stable"); a == 0 || b == 0 || a+b != stableDocuments || cuts == 0 {
		t.Errorf("after %d faults the shards have %d and %d documents", cuts, a, b)
	}
}

// injectFault installs a networkFault on all nodes, and removes it once two commands have failed or after about 100 ms.
func injectFault(all []*node, allowed int32, stillApplies bool) {
	fault := &networkFault{stillApplies: stillApplies}
	fault.allowed.Store(allowed)
	for _, n := range all {
		n.fault.Store(fault)
	}
	for i := 0; i < 100 && fault.allowed.Load() > -2; i++ {
		time.Sleep(time.Millisecond) // the poll interval
	}
	for _, n := range all {
		n.fault.Store(nil)
	}
}

// checkListedOnce lists the stable documents, and returns an error unless each appears exactly once.
func checkListedOnce(t *testing.T, n *node) error {
	t.Helper()
	v := n.view(contract.Linearizable)
	defer v.Close()
	coll, err := v.Collection("stable")
	if err != nil || coll == nil {
		return fmt.Errorf("no collection: %w", err)
	}
	page, err := v.Documents(t.Context(), coll.ID, snippet.ListQuery{Limit: snippet.MaxPage})
	if err != nil {
		return err
	}
	ids := map[string]bool{}
	for _, d := range page.Documents {
		ids[d.ID] = true
	}
	if len(page.Documents) != stableDocuments || len(ids) != stableDocuments {
		return fmt.Errorf("%d documents, %d different ones", len(page.Documents), len(ids))
	}
	return nil
}

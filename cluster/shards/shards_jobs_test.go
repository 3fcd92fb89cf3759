package shards

import (
	"testing"
	"testing/synctest"

	"github.com/snipdb/snipdb/fsm/command"
)

func TestABackupWaitsUntilTheCatalogHasItsNode(t *testing.T) {
	for node, want := range map[string]string{"": "m1", "m2": "m2", "gone": ""} {
		synctest.Test(t, func(t *testing.T) {
			catalog := &localCatalog{localNode: &localNode{o: Options{Name: "c"}}}
			found := make(chan *command.Member)
			go func() { found <- catalog.awaitMember(t.Context(), "b", node) }()
			synctest.Wait()
			members := []*command.Member{{NodeId: "m1"}, {NodeId: "m2"}}
			catalog.swapCopy(nil, &command.Catalog{Shards: []*command.Shard{{Name: "b", Nodes: members}}})
			if got := (<-found).GetNodeId(); got != want {
				t.Errorf("waiting for %q gives %q, want %q", node, got, want)
			}
		})
	}
}

package shards

import (
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
)

// An expired document can't move. If a migration waited for the leader's periodic deletion, it would hardly advance in
// a collection whose documents keep expiring. These nodes have no such deletion, so it would never end.
func TestAMigrationDeletesExpiredDocuments(t *testing.T) {
	t.Parallel()
	first := startNode(t, Default)
	const each = 20
	for i := range 2 * each {
		m := put(fmt.Sprint("d", i), "text", fmt.Sprint("a", i%7))
		m.GetPutDocument().ExpiresMs = int64(i % 2)
		first.propose(m)
	}
	second := startNode(t, "b", first)
	awaitBalanced(t, []*node{first, second})
	for i := 0; i < 2*each; i += 2 {
		if got := second.read(contract.Linearizable, fmt.Sprint("d", i)); got != "text" {
			t.Errorf("document %d, which doesn't expire, has the text %q", i, got)
		}
	}
	if got := first.documents() + second.documents(); got != each {
		t.Errorf("the shards store %d documents, want %d", got, each)
	}
}

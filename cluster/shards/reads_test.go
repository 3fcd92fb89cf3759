package shards

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A collection is deleted while a node outside the default shard sums its counts. The read reports that the collection
// is gone, because the default shard says so.
func TestACollectionIsDeletedDuringARead(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	all[0].propose(put("d", "text", ""))
	v := all[1].view(contract.Linearizable)
	defer v.Close()
	c, err := v.Collection("c")
	must(t, err)
	all[0].propose(&command.Mutation{
		Collection: "c", Op: &command.Mutation_DeleteCollection{DeleteCollection: &command.DeleteCollection{}},
	})
	counted := v.(interface {
		Total(*snippet.Collection) (*snippet.Collection, error)
	})
	if got, err := counted.Total(c); got != nil || err != nil {
		t.Errorf("it is %+v, %v", got, err)
	}
}

// A node restarts while a reader on another node still has the id of one of its views. The id must not lead to the view
// of another reader.
func TestViewIDsAreNotReusedAfterARestart(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	n := all[1]
	openView := func() uint64 {
		t.Helper()
		raw, err := n.shards.reads.onRead(t.Context(), []byte(`{"collection":"c"}`))
		must(t, err)
		var out readResponse
		must(t, json.Unmarshal(raw, &out))
		return out.View
	}
	old := openView()
	must(t, n.close(t.Context()))
	n.open()
	openView()
	_, err := n.shards.reads.onRead(t.Context(), fmt.Appendf(nil, `{"view":%d,"collection":"c"}`, old))
	if !errors.Is(err, contract.ErrNotReady) {
		t.Errorf("a read from a view of the previous run: %v", err)
	}
}

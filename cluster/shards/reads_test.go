package shards

import (
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A collection is deleted while a node outside the default shard sums its counts. The read reports that the collection
// is gone, because the default shard says so.
func TestACollectionIsDeletedDuringARead(t *testing.T) {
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

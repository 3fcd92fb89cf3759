package embedder

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// onceRefusingNode refuses the first proposal.
type onceRefusingNode struct {
	Node
	refusal error
}

func (n *onceRefusingNode) Propose(context.Context, *command.Command) (*command.Result, error) {
	err := n.refusal
	n.refusal = nil
	return &command.Result{}, err
}

func TestVectorsAreOfferedToASlowStorageAgainSoon(t *testing.T) {
	const retryAfter = 2 * time.Second
	for reason, soon := range map[contract.OverloadReason]bool{contract.StorageStalled: true, contract.DiskLow: false} {
		synctest.Test(t, func(t *testing.T) {
			node := &onceRefusingNode{refusal: &contract.OverloadError{Reason: reason, RetryAfter: retryAfter}}
			leading := &term{Embedders: &Embedders{node: node}, ctx: t.Context()}
			began := time.Now()
			_, err := leading.propose(&command.Mutation{})
			if paused := time.Since(began); err != nil || paused < retryPause || (paused < retryAfter) != soon {
				t.Errorf("%s: paused for %v; error %v", reason, paused, err)
			}
		})
	}
}

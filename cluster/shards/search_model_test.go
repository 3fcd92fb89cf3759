package shards

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestAShardThatHangsHidesNoOtherShardsModel(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b", "c")
	embedded := put(all[0].idIn("c"), "x", "")
	embedded.GetPutDocument().Metric = string(snippet.Cosine)
	embedded.GetPutDocument().GetSnippets()[0].Vector = snippet.VectorOf([]float32{1, 0})
	if r := all[0].propose(embedded); !r.GetOutcome().Applied() {
		t.Fatal(r)
	}
	// b answers only once c's model has been checked.
	checked := make(chan struct{})
	all[1].readFault.Store(new(readFault(func(string) error {
		select {
		case <-checked:
		case <-t.Context().Done():
		}
		return contract.ErrNoLeader
	})))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	err := all[0].shards.CheckOtherShards(ctx, "c", func(string) error {
		close(checked)
		return errors.New("another model")
	})
	if err == nil || !strings.Contains(err.Error(), "shard c: another model") {
		t.Errorf("got %v", err)
	}
}

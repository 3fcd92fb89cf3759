package embedder

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// changingShard is a node whose other shards change their answer.
type changingShard struct {
	shard
	now atomic.Pointer[shard]
}

func (s *changingShard) CheckOtherShards(ctx context.Context, collection string, check func(string) error) error {
	return s.now.Load().CheckOtherShards(ctx, collection, check)
}

func TestOnlyAShardWithoutVectorsWaitsForTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := &changingShard{}
		work := newTerm(newEmbedders(node, map[string]Options{"e": {Model: "m"}}, slog.New(slog.DiscardHandler), nil))
		work.ctx, work.end = context.WithCancelCause(t.Context())
		defer work.batches.Wait()
		defer work.end(nil)
		all := []snippet.Collection{
			{ID: 1, Embedder: "e", Snippets: 2, Embedded: 1, Model: "m"}, {ID: 2, Embedder: "e", Snippets: 1},
		}
		for _, test := range []struct {
			others  shard
			refusal string
		}{
			{shard{others: "m"}, ""},
			{shard{others: "another"}, "reembed"},
			{shard{}, ""},
		} {
			node.now.Store(&test.others)
			// Poll every second, for longer than a pause with its jitter.
			var cursors []*scanCursor
			for range 2 * maxOtherShardsPause / time.Second {
				time.Sleep(time.Second)
				work.withWork(all, nil)
				synctest.Wait()
				cursors = work.withWork(all, nil)
			}
			refusal := work.progress[2].refusal
			if len(cursors) == 0 || (len(cursors) == 2) != (test.refusal == "") ||
				(refusal == nil) != (test.refusal == "") || !strings.Contains(fmt.Sprint(refusal), test.refusal) {
				t.Errorf("%+v: %d collections are embedded, %v", test.others, len(cursors), refusal)
			}
		}
	})
}

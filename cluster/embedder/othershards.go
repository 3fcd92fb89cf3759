package embedder

import (
	"cmp"
	"context"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Each shard records the model of its own vectors. A shard that has none yet must not begin with another model than
// the other shards have, so its leader asks them first.

const (
	// maxOtherShardsPause is the longest that a leader waits before it asks the other shards again.
	maxOtherShardsPause = 10 * time.Second
	// otherShardsValidity is how long their answer holds. The first vectors may come much later, if the model is down.
	otherShardsValidity = 5 * time.Second
)

// otherShards is what a leader knows about the models of a collection in the other shards. Embedders.mu guards it.
type otherShards struct {
	// wanted means that texts wait for the answer. asking means that a goroutine is getting it.
	wanted, asking bool
	// The other shards' models are known to fit until fitUntil. The last check was for this revision of the
	// collection, and err is its error.
	fitUntil time.Time
	revision uint64
	err      error
}

// mayEmbed reports whether a model's vectors fit those of a collection, and notes in its progress why they don't. The
// other shards are asked in the background, so that one that is down delays no other collection. Embedders.mu must be
// held.
func (t *term) mayEmbed(m *model, c *snippet.Collection, cur *scanCursor) bool {
	err := m.matches(c)
	others := &cur.others
	// If this shard has vectors and their model's name, matches has compared the model with that, which is enough.
	hasOwnRecord := c.Embedded > 0 && c.Model != ""
	// Even if this model doesn't match, the other shards may report a model for which this node has a stand-in.
	answerMatters := err == nil || t.needsRemoteRecord(c)
	// A waiting generation needs no check here, because switchOf compares the shards' models before the switch.
	others.wanted = t.node.HasOtherShards() && answerMatters && !hasOwnRecord && !cur.waiting
	t.progress[c.VectorSpace()].refusal = err
	if !others.wanted {
		return err == nil
	}
	// A new revision invalidates the other shards' record. Without it, the model may be only similar to theirs.
	lacksRecord := t.needsRemoteRecord(c) && others.revision != c.Revision
	fit := time.Now().Before(others.fitUntil) && !lacksRecord
	if !fit && !others.asking {
		others.asking = true
		t.batches.Go(func() {
			pause := newPause(retryPause, maxOtherShardsPause)
			for !t.askOtherShards(m, c, cur) {
				if !contract.Pause(t.ctx, pause.NextBackOff()) {
					return // the term has ended
				}
			}
		})
	}
	t.progress[c.VectorSpace()].refusal = cmp.Or(err, others.err)
	return fit && err == nil
}

// askOtherShards compares the model with those of the other shards once. done is false if they must be asked again.
func (t *term) askOtherShards(m *model, c *snippet.Collection, cur *scanCursor) (done bool) {
	ctx, cancel := context.WithTimeout(t.ctx, otherShardsTimeout)
	defer cancel()
	err := t.node.CheckOtherShards(ctx, c.Name, func(model string) error {
		if model != "" {
			t.noteRemoteModel(c, model)
		}
		return m.checkModel(model)
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	cur.others.err = err
	cur.others.revision = c.Revision
	if err == nil {
		cur.others.fitUntil = time.Now().Add(otherShardsValidity)
	}
	// Another shard may drop its conflicting vectors without any write to this shard, and only such a write would
	// cause a poll. So keep asking while texts wait.
	textsWait := cur.others.wanted && !cur.deleted
	cur.others.asking = err != nil && textsWait
	t.pollAgain()
	return !cur.others.asking
}

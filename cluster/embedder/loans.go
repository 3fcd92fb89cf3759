package embedder

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file spreads the backlog of a local model over the nodes of a shard.
//
// The leader fills its own slots first. If texts are left, it lends a batch to each free slot of a helper, which is
// any other member that answers Raft's heartbeats. So each node works at its own pace, and batches leave the backlog in
// the same fair order as without helpers. A helper only turns texts into vectors (helper.go). The leader proposes them.
//
// The leader never depends on a helper. When one of its own slots is free, it recalls a loan: it embeds the same batch
// itself, and the first result counts (a hedged request). It recalls a failed or overdue loan before it takes new
// texts, and any other loan as soon as the lane has none. A helper's failure is never blamed on the texts.

const (
	// helperRest is how long a helper gets no batch after it has failed, refused, or been too slow.
	helperRest = 10 * time.Second
	// A loan is overdue once the leader has embedded overdueFactor times its bytes in each slot, and minOverdue has
	// passed. A fixed time would not do, because a batch takes milliseconds or minutes, by its model and its CPU.
	overdueFactor = 3
	minOverdue    = 500 * time.Millisecond
	// maxHelperSlots leaves half of the connections to a node to other requests.
	maxHelperSlots = 8
)

// helper is what the leader knows of another node, for one embedder and term.
type helper struct {
	// slots is how many batches the node embeds at once. It is 0 until the node has answered.
	slots atomic.Int64
	// calls counts the batches that the node is embedding, and held also those whose vectors are being stored.
	calls, held atomic.Int64
	failedAt    atomic.Pointer[time.Time]
}

func (h *helper) rests() bool {
	failedAt := h.failedAt.Load()
	return failedAt != nil && time.Since(*failedAt) < helperRest
}

func (h *helper) hasRoom() bool {
	slots := max(h.slots.Load(), 1)
	return h.calls.Load() < slots && h.held.Load() < ahead*slots
}

// loan is a batch that a helper has got.
type loan struct {
	// spare is the copy of the batch for a recall.
	spare *batch
	// ctx ends when one of the two nodes has made the vectors, which also sets settled.
	ctx     context.Context
	cancel  context.CancelFunc
	settled atomic.Bool
	// The loan is overdue when the time is past dueTime, and calls.ownBytes has reached dueBytes.
	dueTime  time.Time
	dueBytes int64
	// failed means that the helper makes no vectors, and overdue that the loan was recalled for being late.
	failed, overdue atomic.Bool
}

// settle ends a loan, and reports whether the caller is the first to have the vectors.
func (l *loan) settle() bool {
	defer l.cancel()
	return l.settled.CompareAndSwap(false, true)
}

// helpersFor returns the nodes that may get batches of a lane now.
func (t *term) helpersFor(k *batcher, q *backlog, l *lane) []contract.Member {
	// Calls of a model server stay with the leader, because they share a rate limit. So does the express lane, for
	// whose texts writes wait, unless an import for many owners has crowded it.
	isCrowded := l.turns.Len() > maxOwnTurns(k.Batch)
	if k.local == nil || l.turns.Len() == 0 || l == &q.express && !isCrowded {
		return nil
	}
	if q.helpers == nil {
		q.helpers = map[string]*helper{}
	}
	return slices.DeleteFunc(t.node.AnsweringMembers(), func(m contract.Member) bool {
		if q.helpers[m.ID] == nil {
			q.helpers[m.ID] = &helper{}
		}
		return q.helpers[m.ID].rests()
	})
}

// lend gives a batch of a lane to each free slot of the helpers.
func (t *term) lend(ctx context.Context, k *batcher, q *backlog, l *lane, helpers []contract.Member) error {
	for _, member := range helpers {
		for h := q.helpers[member.ID]; h.hasRoom(); {
			b, err := k.take(ctx, l)
			if b == nil {
				return err
			}
			b.makeInputs()
			b.loan = &loan{
				dueTime:  k.now.Add(minOverdue),
				dueBytes: k.ownBytes.Load() + int64(overdueFactor*k.Concurrency*totalBytes(b.cutInputs())),
			}
			b.loan.ctx, b.loan.cancel = context.WithCancel(t.ctx)
			b.loan.spare = new(*b)
			b.loan.spare.texts = slices.Clone(b.texts) // a failed batch is sorted in place
			l.loans = append(l.loans, b.loan)
			h.calls.Add(1)
			h.held.Add(1)
			t.batches.Go(func() { t.workAt(member, h, b) })
		}
	}
	return nil
}

// workAt is work for a batch that a helper embeds.
func (t *term) workAt(member contract.Member, h *helper, b *batch) {
	defer t.pollAgain()
	defer h.held.Add(-1)
	call := b.cachedCall(func(inputs []string) ([]snippet.Vector, error) {
		vectors, slots, err := t.askHelper(b.loan.ctx, member, b, inputs)
		h.slots.Store(int64(min(slots, maxHelperSlots)))
		return vectors, err
	})
	call.remote = true
	made, reused, err := b.stored.vectors(b.loan.ctx, call)
	// A helper isn't at fault if a leader with nothing else to do has overtaken it.
	if err != nil && (b.loan.ctx.Err() == nil || b.loan.overdue.Load()) {
		t.log.Debug("a node doesn't help with embedding", "peer", member.ID, "embedder", b.name, "error", err)
		h.failedAt.Store(new(time.Now()))
		b.loan.failed.Store(true)
	}
	h.calls.Add(-1)
	if err == nil && b.loan.settle() {
		t.pollAgain() // the helper gets its next batch while this one is being stored
		t.storeAll(b, t.accept(b, member.ID, made, reused))
	}
}

// takeOwn returns the next batch of a lane for one of the leader's own slots, or nil.
func (k *batcher) takeOwn(ctx context.Context, l *lane) (*batch, error) {
	l.loans = slices.DeleteFunc(l.loans, func(lent *loan) bool { return lent.settled.Load() })
	late := slices.IndexFunc(l.loans, func(lent *loan) bool {
		return lent.failed.Load() || k.now.After(lent.dueTime) && k.ownBytes.Load() >= lent.dueBytes
	})
	if late >= 0 {
		l.loans[late].overdue.Store(true)
		return l.recall(late), nil
	}
	b, err := k.take(ctx, l)
	switch {
	case b != nil:
		b.makeInputs()
	case err == nil && len(l.loans) > 0:
		b = l.recall(0)
	}
	return b, err
}

// recall removes a loan from the lane, and returns its batch.
func (l *lane) recall(index int) *batch {
	b := l.loans[index].spare
	l.loans = slices.Delete(l.loans, index, index+1)
	return b
}

func totalBytes(texts []string) (bytes int) {
	for _, text := range texts {
		bytes += len(text)
	}
	return bytes
}

package embedder

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// maxBacklogBytes bounds the memory of a model's backlog. While it is full, no more texts are scanned. The scan of old
	// texts stops at half of that, which leaves room for new ones.
	maxBacklogBytes = 32 << 20
	// spanBytes and pendingBytes are what a span and a pending cost, with their share of slices and maps.
	spanBytes, pendingBytes = 24, 400
)

// backlog has the numbers of the texts that a scan has found for one model, and that are in no batch yet. Only the
// goroutine that polls uses it.
//
// Like fq_codel with its sparse flows, it keeps the few new texts of an owner who has no others waiting in a lane of
// their own. Somebody probably waits for these, and they get no place behind the batches of other owners' uploads.
type backlog struct {
	express, bulk lane
	// wasExpress says from which lane the last batch came.
	wasExpress bool
}

// lane serves its owners round-robin, batch by batch, and each owner's collections in the same way.
type lane struct {
	turns fair.Queue[*pending]
	// byPlace has those in turns that are not known to be empty.
	byPlace map[*place]map[fair.Owner]*pending
	// newTexts counts the texts in each owner's pending.newer.
	newTexts map[fair.Owner]uint64
	spans    int
}

// pending is what one owner has waiting in one collection and lane. It is served in the order of its fields.
type pending struct {
	owner fair.Owner
	place *place
	// failed is the retry queue.
	failed []group
	// newer has the new texts in the order of writing, and older those from before the term, roughly the newest first.
	newer, older []span
}

// span is the snippet numbers in [from, to).
type span struct{ from, to uint64 }

// ownerOf returns whose turns a text takes. The ownerless documents of each collection count as one owner's.
func ownerOf(c *snippet.Collection, text *snippet.NumberedText) fair.Owner {
	if text.Owner.IsZero() {
		return fair.DocumentOwner("", c.Name) // no real owner has an empty type
	}
	return fair.DocumentOwner(text.Owner.Type, text.Owner.ID)
}

func (q *backlog) bytes() int {
	return spanBytes*(q.express.spans+q.bulk.spans) + pendingBytes*(q.express.turns.Len()+q.bulk.turns.Len())
}

// addNew adds new texts. An owner may have up to few of them in the express lane.
func (q *backlog) addNew(p *place, texts []snippet.NumberedText, few int) {
	owners, counts := make([]fair.Owner, len(texts)), map[fair.Owner]uint64{}
	for i := range texts {
		owners[i] = ownerOf(p.coll, &texts[i])
		counts[owners[i]]++
	}
	for i, owner := range owners {
		l := &q.bulk
		if q.bulk.newTexts[owner] == 0 && q.express.newTexts[owner]+counts[owner] <= uint64(few) &&
			q.bulk.byPlace[p][owner].retries() == 0 {
			l = &q.express
		}
		counts[owner]--
		w := l.pending(p, owner)
		w.newer = l.extend(w.newer, texts[i].Number)
		l.newTexts[owner]++
	}
}

// addOld adds texts from before the term.
func (q *backlog) addOld(p *place, texts []snippet.NumberedText) {
	for i := range texts {
		w := q.bulk.pending(p, ownerOf(p.coll, &texts[i]))
		w.older = q.bulk.extend(w.older, texts[i].Number)
	}
}

// addRetry adds a group whose call has failed.
func (q *backlog) addRetry(g group) {
	w := q.bulk.pending(g.place, g.owner)
	w.failed = append(w.failed, g)
}

// pending returns what an owner has waiting in a collection. If that is nothing so far, it joins the end of the lane.
func (l *lane) pending(p *place, owner fair.Owner) *pending {
	if l.byPlace == nil {
		l.byPlace, l.newTexts = map[*place]map[fair.Owner]*pending{}, map[fair.Owner]uint64{}
	}
	if l.byPlace[p] == nil {
		l.byPlace[p] = map[fair.Owner]*pending{}
	}
	w := l.byPlace[p][owner]
	if w == nil {
		w = &pending{owner: owner, place: p}
		l.byPlace[p][owner] = w
		l.turns.Push(owner, w)
	}
	return w
}

func (l *lane) extend(spans []span, number uint64) []span {
	if last := len(spans) - 1; last >= 0 && spans[last].to == number {
		spans[last].to++
		return spans
	}
	l.spans++
	return append(spans, span{number, number + 1})
}

// next removes the next span of at most limit numbers. It is empty if there is none.
func (l *lane) next(w *pending, limit int) span {
	spans, isNew := &w.newer, len(w.newer) > 0
	if !isNew {
		spans = &w.older
	}
	if len(*spans) == 0 {
		return span{}
	}
	first := &(*spans)[0]
	s := span{first.from, first.from + min(first.to-first.from, uint64(limit))}
	if first.from = s.to; first.from == first.to {
		*spans = (*spans)[1:]
		l.spans--
	}
	if isNew {
		if l.newTexts[w.owner] -= s.to - s.from; l.newTexts[w.owner] == 0 {
			delete(l.newTexts, w.owner)
		}
	}
	return s
}

// forgetIfEmpty reports whether nothing is left of w. Later texts of its owner then get another pending.
func (l *lane) forgetIfEmpty(w *pending) bool {
	if len(w.failed)+len(w.newer)+len(w.older) > 0 {
		return false
	}
	if owners := l.byPlace[w.place]; owners[w.owner] == w {
		if delete(owners, w.owner); len(owners) == 0 {
			delete(l.byPlace, w.place)
		}
	}
	return true
}

func (w *pending) retries() int {
	if w == nil {
		return 0
	}
	return len(w.failed)
}

// taker takes batches from the backlog of one model during one poll.
type taker struct {
	*model
	state State
	now   time.Time
	// missed counts the numbers whose texts were deleted, or got a vector, after the scan.
	missed int
	// wake is when the first of the retries that were passed over is due; zero if there was none.
	wake time.Time
}

// take returns a batch of the owner whose turn it is, or nil if there is nothing to send now, or if missed has reached
// maxScan.
func (k *taker) take(ctx context.Context, l *lane) (*batch, error) {
	// Those that have had their turn stay out of the lane until the end, so that each is seen once.
	var passed []*pending
	defer func() {
		for _, w := range passed {
			l.turns.Push(w.owner, w)
		}
	}()
	for k.missed < maxScan {
		w, ok := l.turns.Pop()
		if !ok {
			break
		}
		b, err := k.batchOf(ctx, l, w)
		if !l.forgetIfEmpty(w) {
			passed = append(passed, w)
		}
		if b != nil || err != nil {
			return b, err
		}
	}
	return nil, nil
}

// batchOf returns a retry of w that is due, or else up to model.Batch of its texts. It returns nil if there are none.
func (k *taker) batchOf(ctx context.Context, l *lane, w *pending) (b *batch, err error) {
	if w.place.deleted {
		for w.failed = nil; len(w.newer)+len(w.older) > 0; {
			l.next(w, maxScan)
		}
	}
	if w.place.coll == nil {
		return nil, nil
	}
	b = &batch{model: cmp.Or(w.place.model, k.model), coll: w.place.coll}
	for len(b.texts) == 0 && err == nil && k.nextRetry(w, &b.group) {
		b.texts, err = b.group.read(ctx, k.state, b.coll.ID)
	}
	if len(b.texts) == 0 && err == nil {
		b.group = group{place: w.place, owner: w.owner}
		if err = k.read(ctx, l, w, b); len(b.texts) > 0 && err == nil {
			err = k.fill(ctx, l, b)
		}
	}
	if len(b.texts) == 0 || err != nil {
		return nil, err
	}
	return b, nil
}

// nextRetry moves the first group that is due from w to g, and reports whether there was one. A group that has timed
// out has to wait while another such group is running.
func (k *taker) nextRetry(w *pending, g *group) bool {
	for i, failed := range w.failed {
		switch {
		case failed.due.After(k.now):
			k.wake = earliest(k.wake, failed.due)
		case !failed.slow || !k.slow.Load():
			*g, w.failed = failed, slices.Delete(w.failed, i, i+1)
			return true
		}
	}
	return false
}

// read adds texts of w to a batch until that is full.
func (k *taker) read(ctx context.Context, l *lane, w *pending, b *batch) error {
	for len(b.texts) < k.Batch && len(w.failed) < maxRetryGroups && k.missed < maxScan {
		s := l.next(w, k.Batch-len(b.texts))
		if s.from == s.to {
			break
		}
		texts, err := k.state.Unembedded(ctx, b.coll.ID, s.from, s.to)
		if err != nil {
			return err
		}
		b.texts = append(b.texts, texts...)
		k.missed += int(s.to-s.from) - len(texts)
	}
	return nil
}

// fill gives the free places in a batch to any other owners in its collection and lane. Otherwise many owners with one
// text each would cost as many calls.
func (k *taker) fill(ctx context.Context, l *lane, b *batch) error {
	for _, w := range l.byPlace[b.group.place] {
		if len(b.texts) == k.Batch {
			break
		}
		if err := k.read(ctx, l, w, b); err != nil {
			return err
		}
		l.forgetIfEmpty(w)
	}
	return nil
}

// earliest returns the earlier of two times, where zero means never.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

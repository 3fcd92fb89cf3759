package embedder

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// pollInterval is how often the leader polls the state for new texts. Texts that arrive in between share a batch.
	// With many collections a poll takes longer, and then the pause is pollPauseFactor times as long as the poll.
	pollInterval    = 20 * time.Millisecond
	pollPauseFactor = 10
	// maxScan limits how many texts one poll scans for a batch.
	maxScan = 10_000
	// recent is how many of the latest texts count as new at the first poll. Otherwise the first texts of an import
	// would be embedded last.
	recent = 1000
	// ahead is how many batches are in memory for each slot, so that the next texts are there when
	// one becomes free.
	ahead = 2
)

// term is the work of one term as leader. All of it follows from the state: a
// collection's counters say whether snippets lack vectors, and a scan finds
// them. So a leader takes over without knowing what its predecessor did.
type term struct {
	*Embedders
	ctx    context.Context // ends with the term
	end    context.CancelCauseFunc
	places map[uint32]*place
	turn   uint64
	polls  uint64
	// seen is the applied index at the last poll; 0 forces another poll.
	seen uint64
	// wake is when the next retry is due; zero if there is none.
	wake time.Time
	// finished has a value if a batch was completed since the last poll.
	finished chan struct{}
	batches  sync.WaitGroup
}

// place is how far a collection has been scanned. New texts, from next up, come
// first; then the older ones, from old down.
type place struct {
	next, old uint64
	turn      uint64 // when the last batch was taken
	lastPoll  uint64 // the last poll that saw the collection
	embedder  string
	// dropping means that old vectors are being removed. The scan begins after that.
	dropping bool

	mu sync.Mutex
	// failed is the retry queue.
	failed []group
}

// run embeds whenever this node leads.
func (e *Embedders) run(ctx context.Context) {
	defer close(e.done)
	// Each restart may embed texts again, which may cost money.
	pause := newPause(time.Second, 5*time.Minute)
	for contract.Pause(ctx, pollInterval) {
		leader, began := e.node.Leader(), time.Now()
		if !leader.Self {
			continue
		}
		err := e.lead(ctx, leader.Term)
		if err == nil || time.Since(began) > 5*time.Minute {
			pause.Reset()
		}
		if err != nil && ctx.Err() == nil {
			wait := pause.NextBackOff()
			e.log.Warn("embedding stopped and will restart", "in", wait, "error", err)
			contract.Pause(ctx, wait)
		}
	}
}

// lead embeds until the term ends or a collection gets another embedder, and returns nil
// then. Any error means that the work must restart from the state.
func (e *Embedders) lead(ctx context.Context, number uint64) error {
	t := &term{Embedders: e, places: map[uint32]*place{}, finished: make(chan struct{}, 1)}
	t.ctx, t.end = context.WithCancelCause(ctx)
	defer func() {
		t.end(nil)
		t.batches.Wait()
		e.mu.Lock()
		clear(e.progress)
		e.mu.Unlock()
		for name := range e.models {
			e.met.wait(name, 0)
		}
	}()
	ticks := time.NewTicker(pollInterval)
	defer ticks.Stop()
	for {
		if leader := e.node.Leader(); !leader.Self || leader.Term != number {
			return nil
		}
		due := !t.wake.IsZero() && time.Now().After(t.wake)
		began := time.Now()
		if applied, _ := e.node.AppliedPosition(); (due || applied != t.seen) && t.poll(applied) {
			continue
		}
		ticks.Reset(max(pollInterval, pollPauseFactor*time.Since(began)))
		select {
		case <-t.ctx.Done():
			if err := context.Cause(t.ctx); err != errSettings {
				return err
			}
			return nil
		case <-t.finished:
			t.seen = 0 // there is room for another batch
		case <-ticks.C:
		}
	}
}

// poll starts batches for all models that have free slots. more says that it stopped at maxScan before it had found
// enough texts.
func (t *term) poll(applied uint64) (more bool) {
	ctx, cancel := context.WithTimeout(t.ctx, proposeTimeout)
	defer cancel()
	state, err := t.node.State(ctx)
	if err != nil {
		return false // no quorum, for example; the next tick tries again
	}
	defer state.Close()
	all, err := state.Collections("", 0)
	if err != nil {
		t.end(err)
		return false
	}
	t.seen = applied
	now := time.Now()
	list := t.withWork(all)
	for given := true; given; {
		given, more = false, false
		for _, c := range list {
			m, p := t.models[c.Embedder], t.places[c.ID]
			if int(m.busy.Load()) >= m.batches.allowedCalls(ahead*m.Concurrency) {
				continue
			}
			b := &batch{model: m, coll: c, place: p}
			end, err := t.take(ctx, state, b, now)
			if err != nil {
				t.end(err)
				return false
			}
			more = more || !end
			if len(b.texts) > 0 {
				given = true
				t.turn++
				p.turn = t.turn
				m.busy.Add(1)
				if b.group.slow {
					m.slow.Store(true)
				}
				t.batches.Go(func() { t.work(b) })
			}
		}
	}
	t.wake = t.next(list, now)
	return more
}

// next returns the earliest time after the poll at which a backoff or a circuit breaker's pause ends; zero if there
// is none. Texts that only wait for a free slot need no timer, because a finished batch triggers a poll.
func (t *term) next(list []*snippet.Collection, poll time.Time) (first time.Time) {
	for _, c := range list {
		opens := t.models[c.Embedder].batches.opens()
		n, at := t.places[c.ID].pendingRetries()
		if n == 0 || at.Before(opens) {
			at = opens
		}
		if at.After(poll) && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	return first
}

// withWork returns the collections that have snippets without a vector, the one
// that has waited longest first.
func (t *term) withWork(all []snippet.Collection) []*snippet.Collection {
	var list []*snippet.Collection
	pending := map[string]uint64{}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.polls++
	for i := range all {
		c := &all[i]
		p := t.places[c.ID]
		stale := c.StaleBelow > 0
		if p != nil && (p.embedder != c.Embedder || stale && !p.dropping) {
			t.end(errSettings) // the vectors under way are old ones
			return nil
		}
		m := t.models[c.Embedder]
		if m == nil {
			continue
		}
		pending[c.Embedder] += c.Unembedded()
		if p == nil || p.dropping && !stale {
			first := c.NextSnippet - min(recent, c.NextSnippet)
			p = &place{next: first, old: first, embedder: c.Embedder, dropping: stale}
			t.places[c.ID] = p
			t.progress[c.ID] = &progress{}
			if stale {
				t.batches.Go(func() { t.drop(m, c) })
			}
		}
		p.lastPoll = t.polls
		if stale {
			continue
		}
		if c.Snippets == c.Embedded {
			p.next, p.old = c.NextSnippet, 0
		} else if m.fits(c) == nil {
			list = append(list, c)
		}
	}
	maps.DeleteFunc(t.places, func(id uint32, p *place) bool {
		if p.lastPoll != t.polls {
			delete(t.progress, id) // the collection was deleted
		}
		return p.lastPoll != t.polls
	})
	for name := range t.models {
		t.met.wait(name, pending[name])
	}
	slices.SortFunc(list, func(a, b *snippet.Collection) int {
		return cmp.Compare(t.places[a.ID].turn, t.places[b.ID].turn)
	})
	return list
}

// take fills a batch with texts that have no vector and are in no other batch: a retry that is due, or else up to
// model.Batch new texts. end says that there are no more new texts to take now.
func (t *term) take(ctx context.Context, state State, b *batch, now time.Time) (end bool, err error) {
	for {
		g, ok := b.place.nextRetry(now, !b.slow.Load())
		if !ok {
			break
		}
		texts, err := g.read(ctx, state, b.coll.ID)
		if err != nil || len(texts) > 0 {
			b.texts, b.group = b.inputs(texts), g
			b.group.numbers = numbersOf(texts)
			return false, err
		}
	}
	if n, _ := b.place.pendingRetries(); n >= maxRetryGroups {
		return true, nil
	}
	texts, end, err := b.place.take(ctx, state, b.coll, b.Batch)
	b.texts = b.inputs(slices.DeleteFunc(texts, func(text snippet.NumberedText) bool {
		return strings.TrimSpace(text.Content) == "" // servers reject empty texts
	}))
	b.group.numbers = numbersOf(b.texts)
	blank := len(texts) - len(b.texts)
	t.met.text(b.name, "refused", blank)
	t.note(b.coll.ID, func(p *progress) { p.Refused += uint64(blank) })
	return end, err
}

// take returns up to limit texts that have no vector and are in no other batch.
// end says that there are no more.
func (p *place) take(ctx context.Context, state State, c *snippet.Collection, limit int) (
	texts []snippet.NumberedText, end bool, err error,
) {
	step := uint64(max(limit/2, 1)) // fills most batches at least half
	for scanned := uint64(0); scanned < maxScan && len(texts)+int(step) <= limit; scanned += step {
		var from, to uint64
		switch {
		case p.next < c.NextSnippet:
			from, to = p.next, min(p.next+step, c.NextSnippet)
			p.next = to
		case p.old > 0:
			from, to = p.old-min(step, p.old), p.old
			p.old = from
		default:
			return texts, true, nil
		}
		found, err := state.Unembedded(ctx, c.ID, from, to)
		if err != nil {
			return nil, false, err
		}
		texts = append(texts, found...)
	}
	return texts, false, nil
}

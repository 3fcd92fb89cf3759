package embedder

import (
	"context"
	"fmt"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// No vector is dropped before the new model has made one. The node that gets the request checks that, so that it can
// refuse. Each leader checks it again, because its configuration may differ.

// proofValidity is how long a vector proves that a model works, while its server is too busy to make another. A script
// that embeds all collections again may use up the rate limit with the first one.
const proofValidity = 5 * time.Minute

// CheckWorks returns nil if an embedder makes a vector of the right dimension before ctx ends. Unlike with Probe, a
// busy server passes only if it has made one lately. The error is meant to be shown to clients.
func (e *Embedders) CheckWorks(ctx context.Context, name string) error {
	m := e.forNewCollections(name)
	if m == nil {
		return e.unknown(name)
	}
	for {
		// This call outlives ctx, so a model that has to be loaded is ready when the client retries.
		_, err := e.callForQuery(ctx, m, probeText)
		if !isLimited(err) && err != errRequestDeadline {
			return err
		}
		if last := m.lastVector.Load(); last != nil && time.Since(*last) < proofValidity {
			return nil
		}
		pause := max(time.Until(m.queries.opens()), firstPause)
		deadline, _ := ctx.Deadline()
		if pause >= time.Until(deadline) || !contract.Pause(ctx, pause) {
			return err
		}
	}
}

// awaitVector calls a model until it makes a vector. It returns false if the term ends first, or the cursor's
// collection is deleted. Meanwhile, Progress has the model's error.
func (t *term) awaitVector(m *model, cur *scanCursor) bool {
	pause := newPause(firstPause, longestPause)
	// The slots keep many collections from flooding the server.
	for m.expressSlots.Acquire(t.ctx, "", 1) == nil {
		works := m.probe(t.ctx)
		m.expressSlots.Release("", 1)
		if works {
			return true
		}
		t.mu.Lock()
		deleted := cur.deleted
		t.mu.Unlock()
		if deleted || !contract.Pause(t.ctx, pause.NextBackOff()) {
			break
		}
	}
	return false
}

// drop removes the vectors of a collection that is to be embedded again.
func (t *term) drop(m *model, c *snippet.Collection, cur *scanCursor) {
	if !t.awaitVector(m, cur) {
		return
	}
	some := &command.DropVectors{CollectionId: c.ID, Dimension: uint32(m.Dimensions)}
	mutation := &command.Mutation{Collection: c.Name, Op: &command.Mutation_DropVectors{DropVectors: some}}
	for {
		r, err := t.propose(mutation)
		switch {
		case err != nil:
			return // the term has ended
		case !r.GetOutcome().Applied() && r.GetOutcome() != command.Outcome_COLLECTION_NOT_FOUND:
			t.end(fmt.Errorf("%w: %s", errStale, r.GetDetail()))
			return
		case !r.GetMore():
			return
		}
	}
}

package embedder

import (
	"context"
	"errors"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// queryTimeout limits how long a search waits for its vector. After that it matches words only.
	queryTimeout = 2 * time.Second
	// warmUpTimeout limits a call that goes on without its search. Loading a large model from disk can take that long.
	warmUpTimeout = 3 * time.Minute
	// cacheBytes limits the cached vectors of searches, per model.
	cacheBytes = 4 << 20
)

// query embeds the text of a search, and waits for at most queryTimeout.
//
// A call that takes longer is not cancelled: Ollama loads a model at the first call after some idle minutes, and gives
// up loading it when the caller hangs up. One such call per model is enough, so any further ones are cancelled.
func (e *Embedders) query(ctx context.Context, m *model, text string) (snippet.Vector, error) {
	text = cut(m.QueryPrefix+text, m.MaxBytes)
	m.mu.Lock()
	v := m.cache[text]
	m.mu.Unlock()
	if v != nil {
		return v, nil
	}
	if err := m.queries.closed(); err != nil {
		return nil, err
	}
	type result struct {
		vector snippet.Vector
		err    error
	}
	done := make(chan result, 1)
	callCtx, cancel := context.WithTimeout(e.ctx, warmUpTimeout)
	started := e.spawn(func() {
		defer cancel()
		v, err := m.embedQuery(callCtx, text)
		done <- result{v, err}
	})
	if !started {
		cancel()
		return nil, errors.New("the node is stopping")
	}
	timer := time.NewTimer(queryTimeout)
	defer timer.Stop()
	var err error
	select {
	case r := <-done:
		return r.vector, r.err
	case <-ctx.Done():
		err = &callError{text: "it did not answer before the request's deadline"}
	case <-timer.C:
		err = timedOut(queryTimeout)
		m.queries.failed(err)
	}
	if m.warmingUp.CompareAndSwap(false, true) {
		context.AfterFunc(callCtx, func() { m.warmingUp.Store(false) })
	} else {
		cancel()
	}
	return nil, err
}

// spawn runs a call in a goroutine for which Close waits. It returns false if Close has been called.
func (e *Embedders) spawn(call func()) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.ctx.Err() != nil {
		return false
	}
	e.calls.Go(call)
	return true
}

// embedQuery calls the model for the text of a search, reports the outcome to the circuit breaker, and caches the
// vector.
func (m *model) embedQuery(ctx context.Context, text string) (snippet.Vector, error) {
	sent := text
	vectors, err := m.call(ctx, kindQuery, warmUpTimeout, []string{sent})
	for isRefused(err) && len(sent) > minTruncatedBytes {
		sent = cut(sent, len(sent)/2)
		vectors, err = m.call(ctx, kindQuery, warmUpTimeout, []string{sent})
	}
	var e *callError
	if errors.As(err, &e) && !e.refused && !e.limited && e.after == 0 && ctx.Err() == nil {
		vectors, err = m.call(ctx, kindQuery, warmUpTimeout, []string{sent})
	}
	switch {
	case err == nil:
		m.queries.succeeded()
	case ctx.Err() != nil, isRefused(err), err == errNoVector:
		return nil, err // says nothing about the server
	default:
		m.queries.failed(err)
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.cache)*(4*m.Dimensions+len(text)) > cacheBytes {
		clear(m.cache)
	}
	m.cache[text] = vectors[0]
	return vectors[0], nil
}

package embedder

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file embeds the texts of clients, for applications that store the vectors themselves.

// Offered returns the embedder that a client means by one of OfferedNames, and the length of its vectors. A model
// server may cost money, so it is offered only with Options.Offer. The error is meant to be shown to clients.
func (e *Embedders) Offered(requested string) (name string, dimensions int, err error) {
	offers := e.offers()
	if m := offers[requested]; m != nil {
		return m.name, m.Dimensions, nil
	}
	for _, name := range e.Names() {
		m := e.models[name]
		isMeant := len(offers) == 0 || requested == name || requested == m.Model
		if isMeant && !m.offered() {
			return "", 0, fmt.Errorf("the embedder %q calls a model server, which may cost money; "+
				"to let clients use it, the operator sets embeddings_api: true in its configuration", name)
		}
	}
	return "", 0, fmt.Errorf("this node offers no model as %q. Write the one of these that has made your stored "+
		"vectors: %s", cut(requested, snippet.MaxModelBytes), strings.Join(e.OfferedNames(), ", "))
}

// offers returns the offered embedders by the names that clients use. That is the whole name of the model, because the
// node can't see the vectors that clients have stored: under the embedder's name, or a similar model's, they would get
// another model's vectors after a change. Only embedders that share a model go by their own names, since they may
// differ in their weights or dimensions.
func (e *Embedders) offers() map[string]*model {
	byModel := map[string][]*model{}
	for _, m := range e.models {
		if m.offered() {
			name := parseModelName(m.Model).name
			byModel[name] = append(byModel[name], m)
		}
	}
	offers := map[string]*model{}
	for name, sharing := range byModel {
		if len(sharing) == 1 {
			offers[name] = sharing[0]
			continue
		}
		for _, m := range sharing {
			if len(byModel[m.name]) != 1 { // another model's name goes first
				offers[m.name] = m
			}
		}
	}
	return offers
}

// OfferedNames returns the names that Offered accepts, sorted.
func (e *Embedders) OfferedNames() []string { return slices.Sorted(maps.Keys(e.offers())) }

func (m *model) offered() bool { return m.local != nil || m.Offer }

// Embed returns the vectors of texts, from an embedder that Offered has returned. It adds no prefix, because it can't
// tell queries from documents. It composes the texts, truncates long ones, and stops when ctx ends. tokens is an
// estimate for a model server. The error is meant to be shown to clients.
func (e *Embedders) Embed(ctx context.Context, name string, texts []string) (
	vectors []snippet.Vector, tokens int, err error,
) {
	m := e.models[name]
	for some := range slices.Chunk(texts, m.batchSize()) {
		if err := ctx.Err(); err != nil {
			return nil, 0, err
		}
		inputs := make([]string, len(some))
		for i, text := range some {
			inputs[i] = cut(compose(text), m.MaxBytes)
		}
		made, n, err := m.embedForClient(ctx, inputs)
		if err != nil {
			return nil, 0, fmt.Errorf("the embedder %q made no vectors: %w", name, err)
		}
		vectors = append(vectors, made...)
		tokens += n
	}
	return vectors, tokens, nil
}

// embedForClient embeds one batch. It takes turns with the express batches of stored snippets, fairly by owner, so a
// long request gives way after each batch. Searches have a queue of their own.
func (m *model) embedForClient(ctx context.Context, texts []string) (vectors []snippet.Vector, tokens int, err error) {
	owner := fair.OwnerOf(ctx)
	if m.expressSlots.Acquire(ctx, owner, 1) != nil {
		return nil, 0, errRequestDeadline
	}
	defer m.expressSlots.Release(owner, 1)
	if err := m.batches.openError(); err != nil {
		return nil, 0, pausedError(err, time.Until(m.batches.openUntil()))
	}
	vectors, err = m.batchForClient(ctx, texts)
	if err != nil {
		return nil, 0, withRemedy(err, len(texts))
	}
	for i, text := range texts {
		switch {
		case vectors[i] == nil:
			return nil, 0, errNoVector
		case m.local != nil:
			tokens += min(m.local.CountTokens(text), m.MaxTokens)
		default:
			tokens += (len(text) + bytesPerToken - 1) / bytesPerToken
		}
	}
	return vectors, tokens, nil
}

// pausedError is the error of a request that the circuit breaker holds back. cause is the error of another call, so a
// timeout in it is not one that this request has reached, and is left out.
func pausedError(cause error, left time.Duration) error {
	if isSlow(cause) {
		cause = errors.New("it did not answer")
	}
	return fmt.Errorf("calls to it are paused, because an earlier one has failed: %w; try again in %v",
		cause, left.Truncate(time.Second)+time.Second)
}

// withRemedy adds to the error of a call for so many texts what the client or the operator can do about it.
func withRemedy(err error, texts int) error {
	switch {
	case isSlow(err) && texts > 1:
		return fmt.Errorf("%w, which is its timeout for a call, here of %d texts; send fewer texts in a request, or "+
			"have the operator lower batch or raise timeout in its configuration", err, texts)
	case isSlow(err):
		return fmt.Errorf("%w, which is its timeout for a call; try again later, or have the operator raise timeout "+
			"in its configuration", err)
	case isRefused(err):
		return fmt.Errorf("%w; if the input is too large for it, send fewer or shorter texts, or have the operator "+
			"lower batch or max_bytes in its configuration", err)
	case isLimited(err):
		return fmt.Errorf("%w; try again later, with fewer texts in a request if this goes on", err)
	}
	return err
}

// batchForClient is batch without the special treatment of unknown tokens. Other programs compare the vectors with
// those that they get from the same model elsewhere.
func (m *model) batchForClient(ctx context.Context, texts []string) (_ []snippet.Vector, err error) {
	if m.local == nil {
		return m.batch(ctx, bert.Foreground, texts)
	}
	start := time.Now()
	defer func() { m.met.call(m.name, kindBatch, err, time.Since(start)) }()
	embeddings, err := encode(ctx, m.local, bert.Foreground, m.Timeout, texts)
	if err != nil {
		return nil, err
	}
	return vectorsOf(embeddings)
}

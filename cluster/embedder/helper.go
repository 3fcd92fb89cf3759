package embedder

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file has both ends of the requests in which one node embeds for another. A node of an older release doesn't know
// their route, which counts as a refusal.

// peerRequest has one of its two fields.
type peerRequest struct {
	Batch  *batchRequest  `json:"batch,omitempty"`
	Stored *storedRequest `json:"stored,omitempty"`
}

// batchRequest goes from the leader to a helper.
type batchRequest struct {
	// Model has the fingerprints. They don't cover BaselineCosine, on which the vectors of unreadable texts depend.
	Model          string     `json:"model"`
	BaselineCosine float64    `json:"baseline_cosine"`
	Owner          fair.Owner `json:"owner"`
	// Inputs have their titles and prefixes.
	Inputs []string `json:"inputs"`
}

// storedRequest asks the leader for the vector of a query whose text was just stored, which it has to embed anyway.
type storedRequest struct {
	Collection string              `json:"collection"`
	Scope      cacheScope          `json:"scope"`
	By         contract.StoredText `json:"by"`
	Text       string              `json:"text"`
}

type peerResponse struct {
	Vectors [][]byte `json:"vectors"`
	// Slots is how many batches a helper embeds at once.
	Slots int `json:"slots,omitempty"`
}

// callPeer sends a request for so many vectors of a model.
func (e *Embedders) callPeer(ctx context.Context, to contract.Member, request peerRequest, m *model, texts int) (
	vectors []snippet.Vector, slots int, err error,
) {
	body, err := json.Marshal(request)
	if err != nil {
		return nil, 0, err
	}
	body, err = e.node.CallEmbed(ctx, to, body)
	if err != nil {
		return nil, 0, err
	}
	var response peerResponse
	if err := json.Unmarshal(body, &response); err != nil {
		return nil, 0, err
	}
	for _, v := range response.Vectors {
		if len(v) == 4*m.Dimensions && snippet.Vector(v).Validate() == nil {
			vectors = append(vectors, v)
		}
	}
	if len(vectors) != texts || len(response.Vectors) != texts {
		return nil, 0, fmt.Errorf("it gave %d valid vectors for %d texts", len(vectors), texts)
	}
	return vectors, response.Slots, nil
}

// askHelper has another node embed some inputs of a batch.
func (e *Embedders) askHelper(ctx context.Context, to contract.Member, b *batch, inputs []string) (
	vectors []snippet.Vector, slots int, err error,
) {
	ctx, cancel := context.WithTimeout(ctx, b.Timeout)
	defer cancel()
	request := &batchRequest{Model: b.Model, BaselineCosine: b.BaselineCosine, Owner: b.group.owner, Inputs: inputs}
	return e.callPeer(ctx, to, peerRequest{Batch: request}, b.model, len(inputs))
}

// askLeader returns the leader's vector of a text that was just stored. It returns nil if this node leads, or if the
// leader gives none.
func (e *Embedders) askLeader(
	ctx context.Context, m *model, c *snippet.Collection, by contract.StoredText, text string,
) snippet.Vector {
	leader := e.node.Leader()
	if leader.Self {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	request := &storedRequest{Collection: c.Name, Scope: scopeOf(c), By: by, Text: text}
	for _, member := range e.node.Members() {
		if member.ID != leader.ID {
			continue
		}
		if vectors, _, err := e.callPeer(ctx, member, peerRequest{Stored: request}, m, 1); err == nil {
			return vectors[0]
		}
	}
	return nil
}

// ServePeer answers a request that another node has sent with Node.CallEmbed.
func (e *Embedders) ServePeer(ctx context.Context, body []byte) ([]byte, error) {
	var request peerRequest
	err := json.Unmarshal(body, &request)
	if err != nil {
		return nil, err
	}
	// A node that stops must not finish a long batch first.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.ctx, cancel)()
	var response peerResponse
	var vectors []snippet.Vector
	switch {
	case request.Batch != nil:
		vectors, response.Slots, err = e.serveBatch(ctx, request.Batch)
	case request.Stored != nil:
		vectors, err = e.serveStored(ctx, request.Stored)
	default:
		err = errors.New("this node doesn't know the request")
	}
	if err != nil {
		return nil, err
	}
	for _, v := range vectors {
		response.Vectors = append(response.Vectors, v)
	}
	return json.Marshal(response)
}

// serveBatch embeds a batch for the leader, at the priority of a backlog. It reads no state, and caches nothing.
func (e *Embedders) serveBatch(ctx context.Context, request *batchRequest) (_ []snippet.Vector, slots int, _ error) {
	own := e.helperModel(request.Model)
	if own == nil {
		return nil, 0, fmt.Errorf("this node doesn't embed for the leader with the model %q", request.Model)
	}
	m := &model{Options: own.Options, calls: own.calls}
	m.BaselineCosine = request.BaselineCosine
	if err := m.bulkSlots.Acquire(ctx, request.Owner, 1); err != nil {
		return nil, 0, err
	}
	defer m.bulkSlots.Release(request.Owner, 1)
	vectors, err := m.call(fair.WithOwner(ctx, request.Owner), bert.Background, m.Timeout, request.Inputs)
	e.met.text(m.name, "embedded", len(vectors))
	return vectors, m.Concurrency, err
}

// helperModel returns the local model that has both fingerprints of a name, and may embed for the leader; or nil.
func (e *Embedders) helperModel(name string) *model {
	wanted := parseModelName(name)
	for _, embedder := range e.Names() {
		m := e.models[embedder]
		if m.local == nil || m.OnlyAsLeader {
			continue
		}
		for ; m != nil; m = m.former {
			if own := parseModelName(m.Model); own.weights == wanted.weights && own.settings == wanted.settings {
				return m
			}
		}
	}
	return nil
}

func (e *Embedders) serveStored(ctx context.Context, request *storedRequest) ([]snippet.Vector, error) {
	var c *snippet.Collection
	err := e.node.ReadCollection(ctx, request.Collection, false, func(_ snippet.Reader, now *snippet.Collection) error {
		c = now
		return nil
	})
	if err != nil {
		return nil, err
	}
	if c == nil || scopeOf(c) != request.Scope || !e.node.Leader().Self {
		return nil, errors.New("the collection or the leader has changed")
	}
	ctx = fair.WithOwner(contract.WithStoredText(ctx, request.By), ownerOfStored(c, request.By))
	v, err := e.Query(ctx, e.withKnownStandIn(c), request.Text)
	return []snippet.Vector{v}, err
}

package embedder

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// upgraded is a node with one collection in which one snippet has an outdated vector.
type upgraded struct {
	*memory
	number   uint64 // that snippet's
	replaced bool
	scanned  uint64 // how many numbers FindSnippets was asked for
}

func (n *upgraded) State(context.Context) (State, error) { return n, nil }

func (n *upgraded) FindSnippets(
	_ context.Context, _ uint32, from, to uint64,
	_ func(string, []byte) bool, found func(*snippet.Document, *snippet.Snippet),
) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.scanned += to - from
	if from <= n.number && n.number < to {
		one := &snippet.Snippet{Number: n.number, Content: "e\u0301", ByEmbedder: true, Composed: n.replaced}
		found(&snippet.Document{ID: "d"}, one)
	}
	return nil
}

func (n *upgraded) Propose(ctx context.Context, c *command.Command) (*command.Result, error) {
	n.mu.Lock()
	for _, v := range c.GetMutation().GetSetVectors().GetVectors() {
		n.replaced = n.replaced || v.GetComposed()
	}
	n.mu.Unlock()
	return n.memory.Propose(ctx, c)
}

// lead runs a term of a minute, and returns how many texts it has scanned for outdated vectors.
func (n *upgraded) lead(model *fakeModel) uint64 {
	n.scanned = 0
	model.calledWith = map[string]int{}
	options := Options{URL: "http://model.invalid", Model: "m", Dimensions: 2}
	e := newEmbedders(n, map[string]Options{"e": options}, slog.New(slog.DiscardHandler), nil)
	e.models["e"].client.Transport = model
	e.start()
	time.Sleep(time.Minute)
	e.Close()
	return n.scanned
}

func TestALaterLeaderSkipsWhatHasNoOutdatedVectors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const texts = 20 * checkedBatch
		n := &upgraded{memory: &memory{}, number: texts / 2}
		n.add(0, slices.Repeat([]string{"text"}, texts)...)
		for number := range uint64(texts) {
			n.colls[0].vectors[number] = []byte{1}
		}
		n.lead(&fakeModel{fault: func(_ []string, w http.ResponseWriter) bool { return refuse(w, 503, "down") }})
		if scanned := n.lead(&fakeModel{}); !n.replaced || scanned > texts/2+checkedBatch {
			t.Errorf("the second leader has scanned %d texts; it has replaced the vector: %v", scanned, n.replaced)
		}
		third := &fakeModel{}
		n.lead(third)
		if calls := len(third.times()); calls > 0 {
			t.Errorf("the third leader has called the model %d times", calls)
		}
		if scanned := n.lead(&fakeModel{}); scanned > checkedBatch {
			t.Errorf("the fourth leader has scanned %d texts", scanned)
		}
	})
}

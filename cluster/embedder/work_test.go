package embedder

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// unembedded is a state in which no text has a vector.
type unembedded struct{ State }

func (unembedded) Unembedded(_ context.Context, _ uint32, from, to uint64) (texts []snippet.NumberedText, err error) {
	for number := from; number < to; number++ {
		texts = append(texts, snippet.NumberedText{Number: number, Content: "a text"})
	}
	return texts, nil
}

// What was written just before the first look is embedded before what comes after it; what is older comes last.
func TestTextsAreTakenInTheOrderOfWriting(t *testing.T) {
	const there = 1500
	m := newModel("e", Options{Batch: 100, Dimensions: 8}, newMetrics(nil))
	work := &term{
		Embedders: &Embedders{met: m.met, models: map[string]*model{"e": m}, progress: map[uint32]*progress{}},
		places:    map[uint32]*place{},
	}
	c := snippet.Collection{ID: 1, Embedder: "e", Snippets: there, NextSnippet: there}
	var order []uint64
	take := func() {
		now := work.withWork([]snippet.Collection{c})[0]
		b := &batch{model: m, coll: now, place: work.places[c.ID]}
		if _, err := work.take(t.Context(), unembedded{}, b, time.Now()); err != nil || len(b.texts) != m.Batch {
			t.Fatalf("took %d texts: %v", len(b.texts), err)
		}
		order = append(order, b.texts[0].Number)
	}
	work.withWork([]snippet.Collection{c})
	c.Snippets, c.NextSnippet = there+500, there+500
	for range 16 {
		take()
	}
	if order[0] != there-recent || order[14] != there+400 || order[15] != there-recent-50 {
		t.Errorf("the batches begin with the texts %v", order)
	}
}

func TestTheModelGetsTitlesAndPrefixes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, m := &memory{}, &fakeModel{}
		n.add(0, "Up to 14 months.")
		n.colls[0].title = "Parental leave"
		n.add(1, "Without a title.")
		e, _ := embedding(t, n, m, Options{DocumentPrefix: "passage: ", QueryPrefix: "query: "})
		time.Sleep(time.Second)
		if _, err := e.Query(t.Context(), &snippet.Collection{Embedder: "e"}, "how long?"); err != nil {
			t.Error(err)
		}
		for _, want := range []string{"passage: Parental leave\nUp to 14 months.", "passage: Without a title.", "query: how long?"} {
			if m.count(want) != 1 {
				t.Errorf("the model didn't get %q, but %v", want, m.calledWith)
			}
		}
	})
}

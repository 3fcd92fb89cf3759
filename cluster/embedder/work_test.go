package embedder

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// unembedded is a state in which no text has a vector. The texts belong to the owners in turn.
type unembedded struct {
	*memory
	owners []string
}

func (u unembedded) WithoutVector(
	_ context.Context, _ *snippet.Collection, from, to uint64,
) (texts []snippet.NumberedText, err error) {
	for number := from; number < to; number++ {
		owner := snippet.Owner{Type: "user", ID: u.owners[number%uint64(len(u.owners))]}
		texts = append(texts, snippet.NumberedText{Number: number, Owner: owner, Content: "a text"})
	}
	return texts, nil
}

// termOf returns a term with one model.
func termOf(m *model) *term {
	models := map[string]*model{"e": m}
	return newTerm(&Embedders{node: &memory{}, met: m.met, models: models, progress: map[uint32]*progress{}})
}

func collectionOf(texts uint64) []snippet.Collection {
	return []snippet.Collection{{ID: 1, Embedder: "e", Snippets: texts, NextSnippet: texts}}
}

// What was written just before the first poll is embedded before what comes after it; what is older comes last.
func TestAnOwnersTextsAreTakenInTheOrderOfWriting(t *testing.T) {
	const there = 1500
	m := newModel("e", Options{Batch: 100, Dimensions: 8}, newMetrics(nil))
	work := termOf(m)
	state := unembedded{owners: []string{"a"}}
	for _, texts := range []uint64{there, there + 500} {
		if _, err := work.scan(t.Context(), state, work.withWork(collectionOf(texts), nil)); err != nil {
			t.Fatal(err)
		}
	}
	var order []uint64
	for range 16 {
		b, err := (&batcher{model: m, state: state}).take(t.Context(), &work.backlogs["e"].bulk)
		if err != nil || b == nil || len(b.texts) != m.Batch {
			t.Fatalf("took %v: %v", b, err)
		}
		order = append(order, b.texts[0].Number)
	}
	if order[0] != there-recent || order[14] != there+400 || order[15] != there-recent-scanBatch {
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

package embedder

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// twoGenerations is a state in which no text has a serving vector, and some have a waiting one.
type twoGenerations struct {
	unembedded
	hasWaiting []uint64
}

func (s *twoGenerations) WithoutVector(
	ctx context.Context, c *snippet.Collection, from, to uint64,
) ([]snippet.NumberedText, error) {
	texts, err := s.unembedded.WithoutVector(ctx, c, from, to)
	return slices.DeleteFunc(texts, func(text snippet.NumberedText) bool {
		return c.IsWaiting() && slices.Contains(s.hasWaiting, text.Number)
	}), err
}

// The switch never comes here, as if another shard had died.
func TestAServingVectorWaitsForTheNewOneAndNotForTheSwitch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newModel("e", Options{Batch: 100, Dimensions: 8}, newMetrics(nil))
		work := termOf(m)
		state := &twoGenerations{owners: []string{"a"}}
		poll := func(when string, texts, closings uint64, want ...uint64) {
			t.Helper()
			time.Sleep(pollInterval)
			all := collectionOf(texts)
			all[0].Next = snippet.NextGeneration{Space: 2, Embedder: "next", Closings: closings}
			if _, err := work.scan(t.Context(), state, work.withWork(all, nil)); err != nil {
				t.Fatal(err)
			}
			var got []uint64
			k := &batcher{model: m, state: state, now: time.Now()}
			for {
				b, err := k.take(t.Context(), &work.backlogs["e"].express)
				if err != nil {
					t.Fatal(err)
				}
				if b == nil {
					break
				}
				got = append(got, numbersOf(b.texts)...)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s, the old model gets the texts %v, want %v", when, got, want)
			}
		}
		poll("before the attempt to switch", 1, 0, 0)
		poll("without new vectors", 4, 1)
		state.hasWaiting = []uint64{1, 3}
		poll("with some new vectors", 4, 1, 1, 3)
		state.hasWaiting = append(state.hasWaiting, 4)
		poll("behind a text on which the new model fails", 5, 1, 4)
		time.Sleep(10 * time.Second)
		poll("after the attempt", 5, 1, 2)
	})
}

// A successful switch cancels the goroutine that proposed it. That goroutine may record the cancellation as an error,
// which users must not see.
func TestNoErrorOfASwitchOutlastsIt(t *testing.T) {
	e := newEmbedders(&memory{}, nil, slog.New(slog.DiscardHandler), nil)
	e.progress[2] = &progress{switchError: context.Canceled}
	if got := e.Progress(&snippet.Collection{ID: 1, Next: snippet.NextGeneration{Space: 2}}); got.Error == "" {
		t.Error("there is no error before the switch")
	}
	if got := e.Progress(&snippet.Collection{ID: 1, Space: 2}); got.Error != "" {
		t.Errorf("after the switch, the error is %q", got.Error)
	}
}

package embedder

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	"github.com/snipdb/snipdb/cluster/embedder/hub"
	"github.com/snipdb/snipdb/storage/snippet"
)

// localOptions returns the options of a tiny model in the process, whose weights depend on the seed.
func localOptions(t *testing.T, seed uint64, o Options) Options {
	t.Helper()
	source, err := hub.Open(berttest.Encoder(seed).Write(t), hub.Options{})
	if err != nil {
		t.Fatal(err)
	}
	encoder, err := bert.LoadEncoder(t.Context(), source)
	if err != nil {
		t.Fatal(err)
	}
	o, err = o.WithLocal(encoder)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func TestClientsGetTheModelsOwnVectorsOfUnknownTokens(t *testing.T) {
	options := localOptions(t, 1, Options{})
	texts := []string{"pizza", "pizza 🍕", "👍", "แมวชอบกินปลา"}
	want, err := options.local.Embed(t.Context(), bert.Foreground, texts)
	if err != nil {
		t.Fatal(err)
	}
	e := newEmbedders(nil, map[string]Options{"e": options}, slog.New(slog.DiscardHandler), nil)
	got, _, err := e.Embed(t.Context(), "e", texts)
	if err != nil {
		t.Fatal(err)
	}
	for i, text := range texts {
		if !slices.Equal(got[i].Floats(), want[i]) {
			t.Errorf("the vector of %q is not the model's", text)
		}
	}
}

func TestAModelReproducesTheBacklogsVectorsOfUnknownTokens(t *testing.T) {
	e := newEmbedders(nil, map[string]Options{"e": localOptions(t, 1, Options{})}, slog.New(slog.DiscardHandler), nil)
	for _, text := range []string{"ok 🙏", "👍", "แมวชอบกินปลา"} {
		stored, err := e.models["e"].batch(t.Context(), bert.Background, []string{text})
		if err != nil {
			t.Fatal(err)
		}
		c := &snippet.Collection{Embedder: "e"}
		same, err := e.Reproduces(t.Context(), c, []snippet.NumberedText{{Content: text}}, stored)
		if !same || err != nil {
			t.Errorf("the vector of %q counts as another model's: %v", text, err)
		}
	}
}

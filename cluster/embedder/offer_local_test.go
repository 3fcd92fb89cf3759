package embedder

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	"github.com/snipdb/snipdb/cluster/embedder/hub"
)

func TestClientsGetTheModelsOwnVectorsOfUnknownTokens(t *testing.T) {
	source, err := hub.Open(berttest.Encoder(1).Write(t), hub.Options{})
	if err != nil {
		t.Fatal(err)
	}
	encoder, err := bert.LoadEncoder(t.Context(), source)
	if err != nil {
		t.Fatal(err)
	}
	options, err := Options{}.WithLocal(encoder)
	if err != nil {
		t.Fatal(err)
	}
	texts := []string{"pizza", "pizza 🍕", "👍", "แมวชอบกินปลา"}
	want, err := encoder.Embed(t.Context(), bert.Foreground, texts)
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

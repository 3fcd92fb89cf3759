package workload

import (
	"math"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// found returns the correct hits for a document with three snippets, of which the first has a vector.
func found(t *testing.T, in wire.SearchInput) []wire.Hit {
	t.Helper()
	token := "t1-1"
	for len(documentOf(token).Snippets) != 3 {
		token += "1"
	}
	d := registerOf(token, "r1")
	var hits []wire.Hit
	total := 0.0
	for i, s := range d.Snippets {
		hits = append(hits, wire.Hit{
			ID:       "r1",
			Index:    i,
			Content:  s.Content,
			Title:    d.Title,
			Owner:    d.Owner,
			Metadata: d.Metadata,
			Revision: 7,
		})
		total += float64(len(strings.Fields(strings.NewReplacer("-", " ", "/", " ").Replace(s.Content))))
	}
	for i := range hits {
		length := float64(len(strings.Fields(strings.NewReplacer("-", " ", "/", " ").Replace(hits[i].Content))))
		score := math.Log(1+0.5/3.5) * 2.2 / (1 + 1.2*(0.25+0.75*length*3/total))
		hits[i].Score = float64(10 - i)
		hits[i].TextScore = &score
	}
	similarity := 1.0
	hits[0].Vector = in.Vector
	hits[0].Similarity = &similarity
	return hits
}

func TestSeeHits(t *testing.T) {
	in := wire.SearchInput{Vector: vectorOf("x")}
	s := seeHits(in, found(t, in), "r1", false)
	if s.Damage != "" || s.Content != s.Title || s.Rest != s.Title || !s.Found {
		t.Fatalf("correct hits: %+v", s)
	}
	if seeHits(in, nil, "r1", false) != nil {
		t.Error("a document without hits")
	}
	for name, change := range map[string]func(hits []wire.Hit) []wire.Hit{
		"one is missing":      func(h []wire.Hit) []wire.Hit { return h[:2] },
		"one is there twice":  func(h []wire.Hit) []wire.Hit { return append(h, h[2]) },
		"the order":           func(h []wire.Hit) []wire.Hit { h[0], h[1] = h[1], h[0]; return h },
		"another document":    func(h []wire.Hit) []wire.Hit { h[1].ID = "r2"; return h },
		"an older revision":   func(h []wire.Hit) []wire.Hit { h[1].Revision = 6; return h },
		"another text":        func(h []wire.Hit) []wire.Hit { h[1].Content = textOf("t2"); return h },
		"no text score":       func(h []wire.Hit) []wire.Hit { h[1].TextScore = nil; return h },
		"a wrong text score":  func(h []wire.Hit) []wire.Hit { *h[1].TextScore += 1e-6; return h },
		"a wrong similarity":  func(h []wire.Hit) []wire.Hit { *h[0].Similarity = 0.9; return h },
		"a lost similarity":   func(h []wire.Hit) []wire.Hit { h[0].Similarity = nil; return h },
		"somebody else's":     func(h []wire.Hit) []wire.Hit { h[0].Owner = &wire.Owner{Type: "x", ID: "y"}; return h },
		"an invented similar": func(h []wire.Hit) []wire.Hit { h[1].Similarity = h[0].Similarity; return h },
	} {
		if s := seeHits(in, change(found(t, in)), "r1", false); s.Damage == "" {
			t.Errorf("not reported: %s", name)
		}
	}
}

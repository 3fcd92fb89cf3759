package httpapi

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// explainedHits searches with explain, and recomputes each hit's score from its explanation.
func (n *node) explainedHits(t *testing.T, fields string) []wire.Hit {
	t.Helper()
	var plain, found wire.SearchResult
	n.want(t, 200, &plain, "POST", notes+"/search", "{"+fields+"}")
	n.want(t, 200, &found, "POST", notes+"/search", `{"explain":true,`+fields+"}")
	same := func(a, b wire.Hit) bool { return a.ID == b.ID && a.Score == b.Score && a.Explain == nil }
	if len(found.Hits) == 0 || !slices.EqualFunc(plain.Hits, found.Hits, same) {
		t.Fatalf("%s finds %+v, and with explain %+v", fields, plain.Hits, found.Hits)
	}
	for _, hit := range found.Hits {
		var score float64
		for _, side := range []*wire.Evidence{hit.Explain.Text, hit.Explain.Vector} {
			if side != nil {
				score += side.Points
			}
		}
		for _, boost := range hit.Explain.Boosts {
			score += boost.Points
		}
		if math.Abs(score-hit.Score) > 1e-9 {
			t.Errorf("%s: %s has the score %v, but its explanation gives %v", fields, hit.ID, hit.Score, score)
		}
	}
	return found.Hits
}

func TestAnExplanationHasTheMatchedWords(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", notes+"/docs/a",
		`{"title":"Billing","content":"Refunds are paid. You receive Refunds by getTotal, or we are refunding."}`)
	for fields, want := range map[string]string{
		`"text":"refund billing absent"`:                      "Billing Refunds refunding",
		`"text":"recieve"`:                                    "receive",
		`"text":"+refunds -absent pai*","syntax":"operators"`: "Refunds paid",
		`"text":"getTotal"`:                                   "getTotal",
		`"text":"total"`:                                      "Total",
		`"text":"paid -billing"`:                              "Billing paid",
	} {
		hit := n.explainedHits(t, fields)[0]
		text := hit.Explain.Text
		if got := strings.Join(text.Words, " "); got != want || text.Rank != 1 || *text.Score != *hit.TextScore {
			t.Errorf("%s: got %+v, want the words %q", fields, text, want)
		}
		if hit.Explain.Vector != nil {
			t.Errorf("%s: a search by text has %+v by vector", fields, hit.Explain.Vector)
		}
	}
}

func TestAnExplanationNamesTheBoosts(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", notes+"/docs/manual", `{"snippets":[{"content":"# Install\n\nrun it","vector":[0,1]},
		{"content":"# Backup\n\ncopy it","vector":[2,1]},{"content":"# Backup\n\nbackup daily","vector":[1,0]}]}`)
	hits := n.explainedHits(t, `"text":"backup","vector":[1,0]`)
	e := hits[slices.IndexFunc(hits, func(hit wire.Hit) bool { return hit.Index == 1 })].Explain
	if e.Text.Rank != 2 || e.Vector.Rank != 2 || len(e.Boosts) != 2 ||
		e.Boosts[0].Name != "neighbors" || e.Boosts[1].Name != "heading" || e.Boosts[1].Factor != 2 {
		t.Errorf("got %+v, %+v and %+v", e.Text, e.Vector, e.Boosts)
	}
	if e := n.explainedHits(t, `"vector":[1,0]`)[0].Explain; e.Text != nil || e.Vector.Points != 1 {
		t.Errorf("a search by vector has %+v and %+v", e.Text, e.Vector)
	}
}

func TestAnExplanationHasTheRerankersChange(t *testing.T) {
	n := startNode(t, func(o *settings) { o.Reranker = fakeReranker{} })
	for i := range 3 {
		body := fmt.Sprintf(`{"title":"Title","content":"word rank %d%s"}`, i, strings.Repeat(" pad", i))
		n.want(t, 201, nil, "PUT", fmt.Sprintf("%s/docs/%d", notes, i), body)
	}
	e := n.explainedHits(t, `"text":"word","rerank":true`)[0].Explain
	if e.Text.Rank != 3 || len(e.Boosts) != 1 || e.Boosts[0].Name != "reranker" || e.Boosts[0].Factor <= 1 {
		t.Errorf("got %+v and %+v", e.Text, e.Boosts)
	}
}

package rank

import "github.com/snipdb/snipdb/storage/snippet"

// explanations are those of hits, by snippet number. In a search without Explain the map is nil, and so is each of its
// entries, whose methods then do nothing.
type explanations map[uint64]*snippet.Explanation

// Explain gives the hits of a page their explanations, if the search has asked for them. ranked are the same hits as
// Best has returned them.
func (r *Ranking) Explain(page []snippet.Hit, ranked []Scored) {
	if !r.Search.Explain {
		return
	}
	for i := range page {
		hit := &page[i]
		e := r.explained[ranked[i].Number]
		// The ranking knows the scores only of the hits in each side's list.
		if e.Text.Score == nil {
			e.Text.Score = hit.TextScore
		}
		if e.Vector.Score == nil && r.Search.Mode != snippet.ByText {
			e.Vector.Score = hit.Similarity
		}
		hit.Explanation = e
	}
}

// newPoints returns the map for Side.Points.
func (r *Ranking) newPoints() map[uint64]float64 {
	if !r.Search.Explain {
		return nil
	}
	return map[uint64]float64{}
}

// explainSides begins the explanations of hits, whose scores come from these sides.
func (r *Ranking) explainSides(hits []Scored, text, vector Side) {
	if !r.Search.Explain {
		return
	}
	if r.explained == nil {
		r.explained = explanations{}
	}
	byText := r.evidence(text.Best)
	byVector := r.evidence(vector.Best)
	for _, hit := range hits {
		e := &snippet.Explanation{Text: byText[hit.Number], Vector: byVector[hit.Number]}
		e.Text.Points = text.Points[hit.Number]
		e.Vector.Points = vector.Points[hit.Number]
		r.explained[hit.Number] = e
		r.explainScale(hit.Number, e.Text.Points+e.Vector.Points, hit.Score)
	}
}

// evidence returns the ranks and the scores of a side's hits.
func (r *Ranking) evidence(best []Scored) map[uint64]snippet.Evidence {
	all := make(map[uint64]snippet.Evidence, len(best))
	// Equal scores share a rank, because their order may depend on the shards. But this fusion goes by that order.
	byPosition := r.Search.Mode == snippet.Hybrid && r.Search.Fusion == snippet.RRF
	rank := 0
	for i, hit := range best {
		if i == 0 || byPosition || hit.Score != best[i-1].Score {
			rank = i + 1
		}
		all[hit.Number] = snippet.Evidence{Rank: rank, Score: &hit.Score}
	}
	return all
}

// explainScale records that a hit's score was put on another scale, which is no boost.
func (r *Ranking) explainScale(number uint64, before, after float64) {
	if !r.Search.Explain {
		return
	}
	e := r.explained[number]
	if e == nil { // addPreferred has found the hit by its time
		e = &snippet.Explanation{}
		r.explained[number] = e
	}
	switch {
	case r.Search.Mode == snippet.ByText && len(e.Boosts) == 0:
		e.Text.Points = after
	case r.Search.Mode == snippet.ByVector:
		e.Vector.Points = after
	case before != 0:
		e.Scale(after / before)
	}
}

// boost gives a hit a new score, for the named reason.
func (r *Ranking) boost(hit *Scored, name string, score float64) {
	r.explained[hit.Number].Boost(name, hit.Score, score)
	hit.Score = score
}

// scaleToOne is the function of that name for hits that may have explanations.
func (r *Ranking) scaleToOne(hits []Scored) {
	highest := scaleToOne(hits)
	if !r.Search.Explain || highest == 0 {
		return
	}
	for _, hit := range hits {
		r.explained[hit.Number].Scale(1 / highest)
	}
}

package snippet

// Explanation says how a hit came by its score, which is the sum of the points of both sides and of all boosts.
type Explanation struct {
	Text, Vector Evidence
	Boosts       []Boost
}

// Evidence is what one side of a search, its words or its vector, says for a hit.
type Evidence struct {
	// Rank is the hit's place among the side's candidates, from 1. It is 0 if the hit is not among them.
	Rank int
	// Score is the BM25 score or the similarity, if the hit has one.
	Score  *float64
	Points float64
	// Words are those of the hit that match the query.
	Words []string
}

// Boost is a step of the ranking that has raised or lowered a score.
type Boost struct {
	Name string
	// Factor is the ratio of the scores after and before the step, or 0 unless both are positive.
	Factor float64
	Points float64
}

// The names of the boosts. wire.Boost explains them.
const (
	BoostNeighbors      = "neighbors"
	BoostHeading        = "heading"
	BoostFact           = "fact"
	BoostTime           = "time"
	BoostOtherSpeaker   = "other_speaker"
	BoostLongTurn       = "long_turn"
	BoostLaterRound     = "later_round"
	BoostReranker       = "reranker"
	BoostFormerVersions = "former_versions"
)

// Boost records that a step has changed the hit's score, if it has. e may be nil.
func (e *Explanation) Boost(name string, before, after float64) {
	if e == nil || before == after {
		return
	}
	boost := Boost{Name: name, Points: after - before}
	if before > 0 && after > 0 {
		boost.Factor = after / before
	}
	e.Boosts = append(e.Boosts, boost)
}

// Scale multiplies all points. e may be nil.
func (e *Explanation) Scale(factor float64) {
	if e == nil {
		return
	}
	e.Text.Points *= factor
	e.Vector.Points *= factor
	for i := range e.Boosts {
		e.Boosts[i].Points *= factor
	}
}

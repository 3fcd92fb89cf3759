package rank

import "math"

// Now and then somebody else says the answer: "Your blood type is O." Demoted like any turn, it would fall behind the
// "Thanks!" that follows it and gains from it. So a Statement among the best matches is demoted less, or not at all.
const (
	// statementTurns is how many of the best turns may be such a statement: a question and its answer match alike.
	statementTurns = 2
	// farAhead is the factor by which a statement to the speaker must outscore all turns of theirs to keep its score.
	farAhead = 2
	// passingShare is how much a statement keeps of its lead over the weak hit that it passes: enough to stay in order.
	passingShare = 0.01
)

// StatementDepth is how many of the best hits are searched for such a statement.
const StatementDepth = 20

// The relevance below which a hit is weak, and that from which it is a good match.
const (
	weakRelevance = 0.5
	goodRelevance = 0.7
)

// findStatements returns the statements among the best turns, and whether each is far ahead of the preferred speaker's
// turns. hits are sorted by their own scores, without context or time.
func (r *Ranking) findStatements(hits []Scored) (map[uint64]bool, error) {
	if !r.Understanding.hasSpeaker {
		return nil, nil
	}
	factor := float64(farAhead)
	if !r.fusesRelative() { // the scores will be squared later, so use the root of the factor
		factor = math.Sqrt(farAhead)
	}
	statements := map[uint64]bool{}
	var turns int      // how many of the hits so far count as turns
	var lowest float64 // the score of the last of these
	for _, hit := range hits[:above(hits, StatementDepth)] {
		// Hits that are tied with the last turn are looked at too, because their order depends on the shards.
		if turns >= statementTurns && hit.Score < lowest {
			break
		}
		traits, err := r.AllTraits(hit)
		if err != nil {
			return nil, err
		}
		counts := traits.IsTurn()
		if traits&BySpeaker != 0 {
			// Every turn of the named speaker matches the query, because the turn's label is the speaker's name. So a
			// turn of weak relevance doesn't count towards statementTurns, or it could crowd out a statement.
			relevance, err := r.Relevance(hit)
			if err != nil {
				return nil, err
			}
			counts = relevance >= weakRelevance
		}
		if counts {
			turns++
			lowest = hit.Score
		}
		if traits&Statement != 0 {
			statements[hit.Number] = false
		}
		if traits&Statement != 0 && traits&ToSpeaker != 0 {
			// It is far ahead if no turn of the speaker comes within the factor of its score.
			rival, err := firstScore(hits, hit.Score/factor, func(other Scored) (bool, error) {
				traits, err := r.Traits(other)
				return traits&BySpeaker != 0, err
			})
			if err != nil {
				return nil, err
			}
			statements[hit.Number] = rival == 0
		}
	}
	return statements, nil
}

// statementScores returns the scores that the statements keep. One that isn't far ahead is demoted, but not below a
// weak hit that is less relevant than itself.
func (r *Ranking) statementScores(hits []Scored, statements map[uint64]bool) (map[uint64]float64, error) {
	scores := map[uint64]float64{}
	for _, hit := range hits {
		isFarAhead, ok := statements[hit.Number]
		if !ok {
			continue
		}
		if isFarAhead {
			scores[hit.Number] = hit.Score
			continue
		}
		own, err := r.Relevance(hit)
		if err != nil {
			return nil, err
		}
		// Find the best weak hit of lower relevance that the demoted statement would fall behind. The turns of others
		// don't count, because they are demoted too.
		weak, err := firstScore(hits, hit.Score*otherSpeakerWeight, func(other Scored) (bool, error) {
			if traits, err := r.Traits(other); err != nil || traits&ByOther != 0 {
				return false, err
			}
			relevance, err := r.Relevance(other)
			return relevance < min(own, weakRelevance), err
		})
		if err != nil {
			return nil, err
		}
		if weak != 0 { // stay just above it; without such a hit, the statement is demoted like any turn
			scores[hit.Number] = min(hit.Score, weak+float64(passingShare*(hit.Score-weak)))
		}
	}
	return scores, nil
}

// firstScore returns the score of the first of sorted hits that passes a test, or 0 if there is none down to least.
func firstScore(hits []Scored, least float64, test func(Scored) (bool, error)) (float64, error) {
	for _, hit := range hits {
		if hit.Score < least {
			break
		}
		if ok, err := test(hit); err != nil || ok {
			return hit.Score, err
		}
	}
	return 0, nil
}

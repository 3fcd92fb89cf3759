package rank

import (
	"github.com/snipdb/snipdb/storage/search/internal/language"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Long turns tend to rank too high. An assistant's long reply is similar to every question on its subject, and also
// gains score from the replies around it, whereas the user mentions a fact once, in a short turn. So the score of a
// turn with more than shortTurnWords words is multiplied by shortTurnWords / its number of words.
const (
	shortTurnWords = language.ShortTurnWords
	// minLengthWeight is the lowest factor for a long turn. It is above contextWeight, the share of a score that
	// neighbours gain. So a reply that is the only match stays ahead of its neighbours, however long the reply is.
	minLengthWeight = 0.25
)

// lengthWeight returns the factor for the length of a hit. It is 1 for anything but a long turn.
func (r *Ranking) lengthWeight(hit Scored) (float64, error) {
	if !r.weighsLengths() {
		return 1, nil
	}
	words, err := r.LongTurnWords(hit)
	if err != nil || words == 0 {
		return 1, err
	}
	return weightOfLength(words), nil
}

// weightOfLength returns the factor for a long turn with that many words.
func weightOfLength(words int) float64 { return max(shortTurnWords/float64(words), minLengthWeight) }

// weighsLengths reports whether a hybrid search lowers the scores of long turns. Package search repeats this condition
// to decide whether a shard sends Candidate.LongTurnWords.
func (r *Ranking) weighsLengths() bool { return r.Search.Understand && r.fusesRelative() }

// preferShortTurns lowers the scores of the long turns among sorted hits. If a score has changed, it scales the scores
// so that the best is 1, and sorts the hits again.
//
// Getting a hit's length costs a read. A weight never raises a score, so the loop stops at the first hit whose score is
// already too low for the best want hits, as in the threshold algorithm. Apart from long turns, it therefore reads only
// the hits that the search returns.
func (r *Ranking) preferShortTurns(hits []Scored, want int) error {
	top := NewTop(max(want, 1))
	var highest float64
	changed := false
	for i, hit := range hits {
		if hit.Score < top.Floor() || hit.Score == 0 {
			break
		}
		relevant, err := r.isRelevant(hit)
		if err != nil {
			return err
		}
		if !relevant && hit.Score <= highest {
			continue // the hit is below MinRelevance, and can't have the top score, by which the others are scaled
		}
		weight, err := r.lengthWeight(hit)
		if err != nil {
			return err
		}
		r.boost(&hits[i], snippet.BoostLongTurn, hit.Score*weight)
		highest = max(highest, hits[i].Score)
		changed = changed || weight < 1
		if relevant {
			top.Add(hits[i])
		}
	}
	if changed {
		r.scaleToOne(hits)
		sortHits(hits)
	}
	return nil
}

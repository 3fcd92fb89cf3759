package rank

import "github.com/snipdb/snipdb/storage/internal/language"

// An assistant's long reply is near to every question on its subject, and gains from the replies around it. The user
// mentions a fact once, in a short turn. So a turn is weighted by min(1, shortTurnWords / its words).
const (
	shortTurnWords = language.ShortTurnWords
	// minLengthWeight is above contextWeight. So a reply that is the only match stays ahead of the neighbours that gain
	// from it, however long it is.
	minLengthWeight = 0.25
)

// turnSource is a Source that knows the lengths of turns.
type turnSource interface {
	// LongTurnWords returns Candidate.LongTurnWords of a hit.
	LongTurnWords(hit Scored) (int, error)
}

// lengthWeight returns the factor for the length of a hit. It is 1 for anything but a long turn.
func (r *Ranking) lengthWeight(hit Scored) (float64, error) {
	source, ok := r.Source.(turnSource)
	if !ok || !r.weighsLengths() {
		return 1, nil
	}
	words, err := source.LongTurnWords(hit)
	if err != nil || words == 0 {
		return 1, err
	}
	return max(shortTurnWords/float64(words), minLengthWeight), nil
}

// weighsLengths reports whether the search lowers the scores of long turns. Package search repeats this condition to
// decide whether a shard sends Candidate.LongTurnWords.
func (r *Ranking) weighsLengths() bool { return r.Search.Understand && r.fusesRelative() }

// preferShortTurns weights sorted hits by their lengths, scales the scores so that the best is 1, and sorts the hits.
//
// Each length costs a read. No weight is above 1, so it stops at the first hit that can't be among the best want, as in
// the threshold algorithm. Apart from long turns, it reads only the hits that the search returns.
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
			continue // it will be dropped, and doesn't set the scale of the others
		}
		weight, err := r.lengthWeight(hit)
		if err != nil {
			return err
		}
		hits[i].Score *= weight
		highest = max(highest, hits[i].Score)
		changed = changed || weight < 1
		if relevant {
			top.Add(hits[i])
		}
	}
	if changed {
		scaleToOne(hits)
		sortHits(hits)
	}
	return nil
}

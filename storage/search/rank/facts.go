package rank

import "github.com/snipdb/snipdb/storage/snippet"

// A speaker's turns have the words of many questions by chance: "I live for the weekends" matches "Where does Ben
// live?" far better by text than "Ben has a flat in Leeds" does. But a fact was stored to answer such questions. So the
// best fact about the named speaker comes first, if its meaning is near enough to what the question asks.
const (
	// factShare is how near that fact must be to the vector without names, relative to each hit that it passes. It is
	// low, because a shared word raises the cosine too. A fact that has only the name mostly stays below.
	factShare = 0.4
	// factLead is the factor by which it then outscores them. It is small, so that a preference by time still decides.
	factLead = 1.01
)

// preferFact moves the best fact about the preferred speaker to the head of sorted hits, if it outranks all before it.
// statements are those of findStatements.
func (r *Ranking) preferFact(hits []Scored, statements map[uint64]bool) error {
	if !r.Understanding.hasSpeaker || !r.Understanding.twoVectors || r.Understanding.question.AboutEvent {
		return nil
	}
	best := hits[:above(hits, StatementDepth)]
	factScore, err := firstScore(best, 0, r.isFactOnSpeaker)
	if err != nil || factScore == 0 {
		return err
	}
	var rivals []Scored // the hits that would come before the fact
	for i, hit := range best {
		if hit.Score < factScore {
			break
		}
		if hit.Score > factScore {
			traits, err := r.Traits(hit)
			if err != nil {
				return err
			}
			_, isStatement := statements[hit.Number]
			if traits&ByOther == 0 || isStatement { // the other turns will be demoted
				rivals = append(rivals, hit)
			}
			continue
		}
		// All hits that are tied with the fact are looked at, because their order depends on the shards.
		outranks, err := r.outranks(hit, rivals)
		if err != nil {
			return err
		}
		if outranks {
			r.boost(&best[i], snippet.BoostFact, factLead*rivals[0].Score)
		}
	}
	r.scaleToOne(hits)
	sortHits(best)
	return nil
}

// isFactOnSpeaker reports whether a hit is no turn, and names the preferred speaker.
func (r *Ranking) isFactOnSpeaker(hit Scored) (bool, error) {
	traits, err := r.Traits(hit)
	if err != nil || traits.IsTurn() {
		return false, err
	}
	traits, err = r.AllTraits(hit)
	return traits&ToSpeaker != 0, err
}

// outranks reports whether a hit is a fact that is a likelier answer than each of its rivals. It is false without any.
func (r *Ranking) outranks(fact Scored, rivals []Scored) (bool, error) {
	isFact, err := r.isFactOnSpeaker(fact)
	if err != nil || !isFact || len(rivals) == 0 {
		return false, err
	}
	own, err := r.Relevance(fact)
	if err != nil {
		return false, err
	}
	ownCosine, _ := r.cosineWithoutNames(fact)
	for _, rival := range rivals {
		// A rival that has no vector yet can't be compared with the fact, so it stays ahead.
		cosine, embedded := r.cosineWithoutNames(rival)
		if !embedded || r.aboveBaseline(ownCosine) <= factShare*r.aboveBaseline(cosine) {
			return false, nil
		}
		// A rival that is at least as relevant as the fact also stays ahead, unless it matches only by
		// chance: it is weak by vector, and isn't a good match overall. The only turn with a rare word of the
		// query is an example of a good match.
		relevance, err := r.Relevance(rival)
		if err != nil {
			return false, err
		}
		byChance := CosineRelevance(r.Search, cosine) < weakRelevance && relevance < goodRelevance
		if relevance >= own && !byChance {
			return false, nil
		}
	}
	return true, nil
}

// cosineWithoutNames returns the cosine of a hit and the first vector, or 0 and false if the hit has no vector.
func (r *Ranking) cosineWithoutNames(hit Scored) (float64, bool) {
	similarity, embedded := r.Similarity(hit.Number)
	if !embedded {
		return 0, false
	}
	return 1 - r.distance()(similarity), true
}

// aboveBaseline returns by how much a cosine exceeds that of unrelated texts.
func (r *Ranking) aboveBaseline(cosine float64) float64 {
	return max(cosine-r.Search.BaselineCosine, 0)
}

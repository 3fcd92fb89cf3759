package rank

import (
	"math"

	"github.com/snipdb/snipdb/storage/snippet"
)

// otherSpeakerWeight is the factor for the turns of others if the query names one speaker, who has nearly always said
// the answer. Demoting them, rather than boosting the speaker's turns, lets snippets that aren't turns keep their
// ranks among the speaker's turns. Between 1/4 and 1/8, the ranking is about as good.
const otherSpeakerWeight = 1.0 / 8

// preferSpeaker weights the candidates of a round by who said them, scales the scores to 0 to 1, and sorts the hits.
//
// Getting a hit's traits costs a read. So the reads stop once want hits have kept their scores, because no later hit
// can overtake these.
func (r *Ranking) preferSpeaker(hits []Scored, statements map[uint64]bool, want int) error {
	if r.Search.MinRelevance > 0 { // any number of hits may still be dropped
		want = len(hits)
	}
	if !r.Search.PrefersTime() && !r.fusesRelative() {
		// The relative fusion and preferTime square their scores. Do the same, so that the demotion is equally strong.
		for i, hit := range hits {
			hits[i].Score *= hit.Score
			r.explainScale(hit.Number, hit.Score, hits[i].Score)
		}
	}
	stated, err := r.statementScores(hits, statements)
	if err != nil {
		return err
	}
	talks := conversations{ranking: r, unread: hits, ids: map[string]bool{}}
	var kept int           // how many hits have kept their scores
	var lowestKept float64 // the score of the last of these
	for i, hit := range hits {
		if kept >= want && hit.Score < lowestKept {
			// It can't be among the wanted hits, whoever said it. So it is demoted without a read.
			r.boost(&hits[i], snippet.BoostOtherSpeaker, hit.Score*otherSpeakerWeight)
			continue
		}
		traits, err := r.Traits(hit)
		if err != nil {
			return err
		}
		other := traits&ByOther != 0
		if traits&Labelled != 0 { // it is a turn if its document is a conversation with the speaker
			if other, err = talks.have(hit); err != nil {
				return err
			}
		}
		switch score, isStatement := stated[hit.Number]; {
		case !other && want >= len(hits): // the reads can't stop early, so kept needn't be counted
		case !other:
			weight, err := r.lengthWeight(hit)
			if err != nil {
				return err
			}
			if weight == 1 { // a long turn doesn't count as kept, because preferShortTurns will lower its score
				kept++
				lowestKept = hit.Score
			}
		case isStatement:
			r.boost(&hits[i], snippet.BoostOtherSpeaker, score)
		default:
			r.boost(&hits[i], snippet.BoostOtherSpeaker, hit.Score*otherSpeakerWeight)
		}
	}
	r.scaleToOne(hits)
	sortHits(hits)
	return nil
}

// conversations are the documents in which a candidate is a turn of the preferred speaker. The candidates are read only
// as far as needed.
type conversations struct {
	ranking *Ranking
	unread  []Scored
	ids     map[string]bool
}

// have reports whether a hit is in one of the conversations.
func (c *conversations) have(hit Scored) (bool, error) {
	wanted, err := c.ranking.Document(hit)
	if err != nil {
		return false, err
	}
	for ; !c.ids[wanted] && len(c.unread) > 0; c.unread = c.unread[1:] {
		traits, err := c.ranking.Traits(c.unread[0])
		if err != nil {
			return false, err
		}
		if traits&BySpeaker != 0 {
			id, err := c.ranking.Document(c.unread[0])
			if err != nil {
				return false, err
			}
			c.ids[id] = true
		}
	}
	return c.ids[wanted], nil
}

// fuseFacts scores the facts, which are the snippets that aren't turns, by a second fusion with the vector of the whole
// query, and adds those that only this vector finds. whole are its hits. Without the name, the vector would be as near
// to the same fact about somebody else, and nearer to many turns.
func (r *Ranking) fuseFacts(hits []Scored, byText Side, whole []Scored) ([]Scored, error) {
	similarities := make(map[uint64]float64, len(whole))
	for _, hit := range whole {
		similarities[hit.Number] = hit.Score
	}
	byWhole := r.vectorSide(whole, func(number uint64) (float64, bool) {
		if similarity, listed := similarities[number]; listed {
			return similarity, true
		}
		// It isn't among the nearest, so it gets no share by vector. Whether it has a vector at all is the same for
		// both queries.
		_, embedded := r.Similarity(number)
		return math.Inf(-1), embedded
	})
	// Take the facts from the second fusion, and the turns from the first.
	var merged []Scored
	facts := map[uint64]bool{}
	for _, hit := range Fuse(r.Search.Fusion, byText, byWhole, *r.Search.Alpha) {
		traits, err := r.Traits(hit)
		if err != nil {
			return nil, err
		}
		if !traits.IsTurn() {
			merged = append(merged, hit)
			facts[hit.Number] = true
		}
	}
	r.explainSides(merged, byText, byWhole)
	for _, hit := range hits {
		if facts[hit.Number] {
			continue
		}
		traits, err := r.Traits(hit)
		if err != nil {
			return nil, err
		}
		if !traits.IsTurn() { // only the first vector has found this fact, so it stays a candidate, but comes last
			r.explainScale(hit.Number, hit.Score, 0)
			hit.Score = 0
		}
		merged = append(merged, hit)
	}
	if r.fusesRelative() {
		r.scaleToOne(merged)
	}
	sortHits(merged)
	return merged, nil
}

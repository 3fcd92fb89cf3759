package rank

import (
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// A snippet often depends on those around it: the reply "Yes, last May!" has none of the words of the question that it
// answers. So a hit gains a share of the scores of its neighbours in the document.
const (
	// contextWeight is that share, and contextReach the number of neighbours on each side.
	contextWeight = 0.2
	contextReach  = 2
	// Only the best contextSources hits pass on their scores, and only the best contextTargets gain. Lower scores are
	// too small to matter, and each of these hits costs a read.
	contextSources = 20
	contextTargets = 100
	// If the query names a speaker, that speaker's turns gain replyWeight of the turn before them, which often has the
	// words of the question. Only about half of the hits are that speaker's, so speakerTargets gain.
	replyWeight    = 2 * contextWeight
	speakerTargets = 2 * contextTargets
)

// sectionBoost is the factor for the first snippet below a heading that the query names. All snippets of a page on
// "Backup and restore" have both words, so BM25 and the vectors prefer the shortest, and a list of commands loses.
const sectionBoost = 2

// Place locates a snippet by its document and its index in that document.
type Place struct {
	Document string
	Index    int
	// BeginsNamedSection is the trait of that name.
	BeginsNamedSection bool
}

// addContext adds to the scores of sorted hits those of their neighbours, boosts the sections that the query names,
// scales the scores so that the best is 1, and sorts the hits again.
func (r *Ranking) addContext(hits []Scored) error {
	targets := r.contextTargets(hits)
	err := r.gainFromNeighbors(hits, func(i int, place Place, score float64) {
		r.boost(&hits[i], snippet.BoostNeighbors, score)
		if place.BeginsNamedSection {
			r.boost(&hits[i], snippet.BoostHeading, score*sectionBoost)
		}
	})
	if err != nil {
		return err
	}
	r.scaleToOne(hits)
	sortHits(hits[:targets]) // the remaining hits already had lower scores
	return nil
}

// contextTargets returns how many of sorted hits may gain.
func (r *Ranking) contextTargets(hits []Scored) int {
	if r.Understanding.hasSpeaker {
		return above(hits, speakerTargets)
	}
	return above(hits, contextTargets)
}

// gainFromNeighbors calls gain, in order, for each of sorted hits that is in the document of one of the best. score is
// the hit's own plus its share of its neighbours' scores.
func (r *Ranking) gainFromNeighbors(hits []Scored, gain func(i int, place Place, score float64)) error {
	sources := above(hits, contextSources)
	places, err := r.Places(hits[:r.contextTargets(hits)], sources)
	if err != nil || len(places) == 0 {
		return err
	}
	// A hit passes on the score that it had before it gained. Otherwise gains would cascade along a document.
	given := slices.Clone(hits[:sources])
	sourcesIn := make(map[string][]int, sources) // their indexes in hits, by document
	for k, source := range places[:sources] {
		sourcesIn[source.Document] = append(sourcesIn[source.Document], k)
	}
	for i, place := range places {
		// Only hits in the documents of the sources gain, also by their sections. A Source may or may not report the
		// places in other documents, and the result must be the same either way.
		inDocument := sourcesIn[place.Document]
		if place.Document == "" || len(inDocument) == 0 {
			continue
		}
		var sum float64    // of the neighbours' scores
		var before float64 // the score of the snippet just before this one
		for _, k := range inDocument {
			apart := places[k].Index - place.Index
			inReach := -contextReach <= apart && apart <= contextReach
			if k != i && inReach {
				sum += given[k].Score
				if apart == -1 {
					before = given[k].Score
				}
			}
		}
		score := hits[i].Score + float64(contextWeight*sum)
		if before > 0 && r.Understanding.hasSpeaker {
			traits, err := r.Traits(hits[i])
			if err != nil {
				return err
			}
			if traits&BySpeaker != 0 { // a reply; it has gained contextWeight of the question already
				score += float64((replyWeight - contextWeight) * before)
			}
		}
		gain(i, place, score)
	}
	return nil
}

// above returns the length of the longest prefix of sorted hits that has at most n hits and doesn't split a tie. The
// order of equal scores depends on the shards, so a selection must have all of them or none.
func above(hits []Scored, n int) int {
	if len(hits) <= n {
		return len(hits)
	}
	for n > 0 && hits[n-1].Score == hits[n].Score {
		n--
	}
	return n
}

// scaleToOne divides scores, which aren't negative, by the highest, and returns that.
func scaleToOne(hits []Scored) (highest float64) {
	for _, hit := range hits {
		highest = max(highest, hit.Score)
	}
	for i := 0; i < len(hits) && highest > 0; i++ {
		hits[i].Score /= highest
	}
	return highest
}

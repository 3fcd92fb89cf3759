package rank

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/snipdb/snipdb/storage/search/internal/portable"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A search may prefer documents that were created in a period (snippet.Search.Around), or written lately (RecencyMs).
// The score of a hit is then multiplied by a boost of at least 1 and at most the constants below, so a much better hit
// from another time still comes first. Ages count from the newest candidate, not from the clock.
const (
	// recencyBoost is small, because its job is to decide between hits that match about equally well.
	recencyBoost = 3
	// aroundBoost is larger, because a caller who names a period knows something about the answer.
	aroundBoost = 10
	// asideBoost replaces aroundBoost for an Ordinary hit if the period comes from the query's text. When a page of a
	// handbook was imported says little about its subject, so the date only decides between about equal matches.
	asideBoost = 1.5
	// unrelatedRelevance lies between the relevance of unrelated texts, which is up to about 0.3, and weakRelevance.
	unrelatedRelevance = 0.4
	// dateFloor is added to the scores that a date of the query boosts. What answers "What did Ana do on 8 May?" may
	// have nothing but its time in common with the question.
	dateFloor = 0.02
	// noTopicFloor replaces dateFloor if the period has sharp edges, and the query says little besides its time. How
	// well a hit matches "What did we decide?" is then mostly chance.
	noTopicFloor = 0.5
	// Outside the period, the boost halves with each length of the period, but within these limits. People tell of an
	// event some days later, and the bounds of a short period are rarely exact.
	minAroundHalfLife = time.Hour
	maxAroundHalfLife = 7 * 24 * time.Hour
	// sharpShare is the part of the boost that fades with minAroundHalfLife if the period has sharp edges. The rest
	// fades as usual, for users who are off by a day.
	sharpShare = 0.75
	// boostedHalfLives is the number of half-lives after which little of a boost is left.
	boostedHalfLives = 4
	// maxRecentPeriods bounds the additional searches for the newest hits. Each covers at most 1/narrowing of the time
	// that the hits of the one before span.
	maxRecentPeriods = 5
	narrowing        = 8
)

// Future stands for the time of a document that is dated in the future. Such a document counts as new as the newest of
// the others. If ages counted from its date, all others would be equally old.
const Future = math.MaxInt64

// decay falls from 1 to 0, and is 0.5 after one half-life. A hundredth of it is a hyperbola, which keeps documents in
// the order of their times when the exponential part has vanished.
func decay(ms, halfLifeMs int64) float64 {
	x := float64(ms) / float64(halfLifeMs)
	return float64(0.99*portable.Exp2(-x)) + 0.01/(1+x)
}

// aroundHalfLifeMs returns the half-life of the boost outside a period.
func aroundHalfLifeMs(p snippet.Period) int64 {
	if p.Since == nil || p.Before == nil {
		return maxAroundHalfLife.Milliseconds()
	}
	return min(max(*p.Before-*p.Since, minAroundHalfLife.Milliseconds()), maxAroundHalfLife.Milliseconds())
}

// boost returns the factor for a document with a time of creation and an age. inPeriod is the factor for a
// document that was created within the search's period.
func boost(q *snippet.Search, createdMs, ageMs int64, inPeriod float64) float64 {
	factor := 1.0
	if q.RecencyMs > 0 {
		factor += float64((recencyBoost - 1) * decay(ageMs, q.RecencyMs))
	}
	if p := q.Around; p.Bounded() {
		near := nearness(p, createdMs)
		if hasSharpEdges(q) {
			sharp := decay(outsideMs(p, createdMs), minAroundHalfLife.Milliseconds())
			near = float64(sharpShare*sharp) + float64((1-sharpShare)*near)
		}
		factor *= 1 + float64((inPeriod-1)*near)
	}
	return factor
}

// hasSharpEdges reports whether a search prefers a period whose bounds can be trusted. Without the user's time, they
// are often those of a day in UTC, and the user's own day may lie mostly outside them.
func hasSharpEdges(q *snippet.Search) bool { return !q.UserTime.IsZero() && q.Around.Bounded() }

// nearness is 1 for a time within a period, and decays outside it.
func nearness(p snippet.Period, ms int64) float64 {
	return decay(outsideMs(p, ms), aroundHalfLifeMs(p))
}

// outsideMs returns how far a time is outside a period.
func outsideMs(p snippet.Period, ms int64) (distance int64) {
	if p.Since != nil {
		distance = max(distance, *p.Since-ms)
	}
	if p.Before != nil {
		distance = max(distance, ms-*p.Before)
	}
	return distance
}

// preferTime returns the candidates of a round with boosted scores from 0 to 1, sorted.
func (r *Ranking) preferTime(c *round, depth int) ([]Scored, error) {
	hits := c.hits
	fused := len(hits) // addPreferred appends behind these
	if !c.complete {
		// A boost may lift a hit that is beyond the depth of both rankings.
		var err error
		if hits, err = r.addPreferred(c, depth); err != nil {
			return nil, err
		}
	}
	if len(hits) == 0 {
		return nil, nil
	}
	closeness := r.closeness(hits)
	floor, err := r.floor(hits)
	if err != nil {
		return nil, err
	}
	if r.Search.Mode == snippet.Hybrid {
		r.scaleToOne(hits[:fused])
	}
	for i := range hits {
		score := hits[i].Score
		switch {
		case r.Search.Mode != snippet.Hybrid:
			score = closeness[i] // a BM25 score has no upper bound, and a similarity may be negative
		case i >= fused:
			score = 0 // addPreferred has found it by its time, so it took no part in the fusion
		case r.Search.Fusion != snippet.Relative:
			score *= score // as the relative fusion does
		}
		r.explainScale(hits[i].Number, hits[i].Score, score)
		hits[i].Score = score
	}
	scores, err := r.boosted(hits, closeness, nil, floor)
	if err == nil && r.Understanding.SparesOrdinary() {
		err = r.spareOrdinary(hits, closeness, scores)
	}
	if err != nil {
		return nil, err
	}
	for i := range hits {
		r.boost(&hits[i], snippet.BoostTime, scores[i])
	}
	r.scaleToOne(hits)
	sortHits(hits)
	return hits, nil
}

// boosted returns the scores that hits have after their boosts. kinds are as for boosts.
func (r *Ranking) boosted(hits []Scored, closeness []float64, kinds []Kind, floor float64) ([]float64, error) {
	boosts, err := r.boosts(hits, kinds)
	if err != nil {
		return nil, err
	}
	// Boosts count relative to the lowest, so a boost that all candidates share changes nothing.
	least := slices.Min(boosts)
	scores := make([]float64, len(hits))
	for i, hit := range hits {
		// Fusion spreads its scores from 0 to 1 even if all candidates match almost equally well. So the boost applies
		// to the closeness if that is higher.
		scores[i] = hit.Score + float64((boosts[i]/least-1)*(max(hit.Score, closeness[i])+floor))
	}
	return scores, nil
}

// spareOrdinary replaces the boosted scores of the hits that are no Memory, so that they are ordered among themselves
// with asideBoost. The best of them keeps its score, because yesterday's turns would otherwise bury yesterday's note.
func (r *Ranking) spareOrdinary(hits []Scored, closeness, scores []float64) (err error) {
	// If other times have only unrelated hits, there is no answer to bury. Keywords alone can't tell, because an answer
	// may share a single word with its question.
	if r.Search.Mode == snippet.Hybrid {
		if mayBury, err := r.matchesOutsidePeriod(hits, unrelatedRelevance); err != nil || !mayBury {
			return err
		}
	}
	kinds := make([]Kind, len(hits))
	for i, hit := range hits {
		if kinds[i], err = r.Kind(hit); err != nil {
			return err
		}
	}
	gentle, err := r.boosted(hits, closeness, kinds, dateFloor)
	if err != nil {
		return err
	}
	var documents []int // indexes in hits
	for i, kind := range kinds {
		if kind != Memory && gentle[i] > 0 {
			documents = append(documents, i)
		}
	}
	if len(documents) == 0 {
		return nil
	}
	best := slices.MaxFunc(documents, func(a, b int) int {
		return cmp.Or(cmp.Compare(gentle[a], gentle[b]), cmp.Compare(scores[a], scores[b]))
	})
	lift := scores[best] / gentle[best]
	for _, i := range documents {
		scores[i] = lift * gentle[i]
	}
	return nil
}

// floor returns what is added to the part of a score that the boost multiplies.
func (r *Ranking) floor(hits []Scored) (float64, error) {
	sharp := hasSharpEdges(r.Search)
	switch {
	case sharp && r.Understanding.lacksTopic(r.Search):
		return noTopicFloor, nil
	case !r.Understanding.hasDates:
		return 0, nil
	case !sharp:
		return dateFloor, nil
	}
	// "Summarize yesterday's conversation" has two content words, and still no topic. That shows in the hits: other
	// days have only weak ones.
	hasTopic, err := r.matchesOutsidePeriod(hits, weakRelevance)
	if err != nil || hasTopic {
		return dateFloor, err
	}
	return noTopicFloor, nil
}

// matchesOutsidePeriod reports whether a hit from outside the search's period reaches a relevance.
func (r *Ranking) matchesOutsidePeriod(hits []Scored, least float64) (bool, error) {
	for _, hit := range hits {
		createdMs, err := r.Created(hit)
		if err != nil {
			return false, err
		}
		if r.Search.Around.Has(createdMs) {
			continue
		}
		relevance, err := r.Relevance(hit)
		if err != nil || relevance >= least {
			return true, err
		}
	}
	return false, nil
}

// boosts returns the boost of each hit. kinds has the kind of each hit, or is nil to boost all kinds in full.
func (r *Ranking) boosts(hits []Scored, kinds []Kind) ([]float64, error) {
	times, err := r.times(hits)
	if err != nil {
		return nil, err
	}
	// Ages count from the newest candidate that isn't dated in the future.
	newest := int64(math.MinInt64)
	for _, ms := range times {
		if ms != Future {
			newest = max(newest, ms)
		}
	}
	answered, err := r.isAnswered(hits)
	if err != nil {
		return nil, err
	}
	boosts := make([]float64, len(hits))
	for i, hit := range hits {
		createdMs, err := r.Created(hit)
		if err != nil {
			return nil, err
		}
		if r.Understanding.hasDates {
			traits, err := r.Traits(hit)
			if err != nil {
				return nil, err
			}
			// The date may be the subject of the question, so a hit that names it counts as written then.
			aboutSomethingElse := traits&OnlyDate != 0 && answered
			if traits&AboutDate != 0 && !aboutSomethingElse {
				createdMs = *r.Search.Around.Since
			}
		}
		inPeriod := float64(aroundBoost)
		if kinds != nil && kinds[i] == Ordinary {
			inPeriod = asideBoost
		}
		boosts[i] = boost(r.Search, createdMs, newest-min(times[i], newest), inPeriod)
	}
	return boosts, nil
}

// isAnswered reports whether the best hit of a query with a date is a good match by more than that date. A hit that has
// only the date in common with the query is then about something else. Otherwise it may be the answer in other words.
func (r *Ranking) isAnswered(hits []Scored) (bool, error) {
	if !r.Understanding.hasDates || len(hits) == 0 {
		return false, nil
	}
	for _, hit := range hits[:Tied(hits)] { // all that are tied for best, because their order depends on the shards
		traits, err := r.Traits(hit)
		if err != nil {
			return false, err
		}
		relevance, err := r.Relevance(hit)
		if err != nil {
			return false, err
		}
		if relevance >= goodRelevance && traits&OnlyDate == 0 {
			return true, nil
		}
	}
	return false, nil
}

// addPreferred returns the hits of a round, followed by the best depth hits of the preferred times. If thousands of
// snippets match about equally well, those of these times needn't be among the best of all. It clears c.last if
// further hits of the query's dates may be relevant.
func (r *Ranking) addPreferred(c *round, depth int) ([]Scored, error) {
	hits := c.hits
	listed := make(map[uint64]bool, len(hits))
	for _, hit := range hits {
		listed[hit.Number] = true
	}
	add := func(created snippet.Period) (found []Scored, all bool, err error) {
		found, all, err = r.Within(created, depth)
		for _, hit := range found {
			if !listed[hit.Number] {
				listed[hit.Number] = true
				hits = append(hits, hit)
			}
		}
		return found, all, err
	}
	found := hits
	if r.Search.Around.Bounded() {
		inPeriod, all, err := add(r.Search.Around)
		if err != nil {
			return nil, err
		}
		// A date in the query makes the hits from its period relevant with lower scores. So there may be more relevant
		// ones, although the round's own lists have ended below the limit.
		if c.last && r.Understanding.hasDates {
			if c.last, err = r.exhaustedInPeriod(inPeriod, all, depth); err != nil {
				return nil, err
			}
		}
	}
	if r.Search.RecencyMs == 0 {
		return hits, nil
	}
	newest, err := r.Newest()
	if err != nil || newest == nil {
		return hits, err
	}
	// Search ever shorter periods that end at the newest document, until the hits of one fit into a list.
	for range maxRecentPeriods {
		if len(found) == 0 {
			break
		}
		times, err := r.times(found)
		if err != nil {
			return nil, err
		}
		oldest := slices.Min(times)
		if oldest == *newest { // no shorter period would find other hits
			break
		}
		length := boostedHalfLives * r.Search.RecencyMs
		if oldest < *newest { // otherwise all hits so far are dated in the future
			length = min(length, (*newest-oldest)/narrowing)
		}
		var all bool
		found, all, err = add(snippet.Period{Since: new(*newest - length), Before: new(*newest + 1)})
		if err != nil {
			return nil, err
		}
		if all {
			break
		}
	}
	return hits, nil
}

// BothSides returns the best want hits of each side that a mode uses, for Source.Within. A hit may occur twice.
func BothSides(s Source, mode snippet.Mode, want int) (hits []Scored, all bool, err error) {
	all = true
	if mode != snippet.ByText {
		hits, all, err = s.Near(want)
		if err != nil || mode == snippet.ByVector {
			return hits, all, err
		}
	}
	match, allMatch, err := s.Match(want, hits)
	return append(hits, match...), all && allMatch, err
}

// times returns when the documents of hits were written, or Future.
func (r *Ranking) times(hits []Scored) (times []int64, err error) {
	times = make([]int64, len(hits))
	for i := 0; i < len(hits) && err == nil; i++ {
		times[i], err = r.Written(hits[i])
	}
	return times, err
}

// closeness says for each hit how close it is to the best by text and to the best by vector, from 0 to 1. The worse of
// the two counts. It is the square of a ratio of BM25 scores, or the fourth power of a ratio of distances, which vary
// less. A ratio of distances suits models whose cosines are all high as well as the others.
func (r *Ranking) closeness(hits []Scored) []float64 {
	// margin is added to distances, so that an exact match doesn't make all other hits infinitely worse.
	const margin = 0.1
	distance := r.distance()
	texts := make([]float64, len(hits))
	distances := make([]float64, len(hits)) // NaN for a hit without a vector
	var bestText float64
	nearest := math.Inf(1)
	for i, hit := range hits {
		var similarity float64
		var embedded bool
		switch r.Search.Mode {
		case snippet.ByText:
			texts[i] = hit.Score
		case snippet.ByVector:
			similarity = hit.Score
			embedded = true
		default: // the hit's score is the fused one
			texts[i], _ = r.TextScore(hit.Number)
			similarity, embedded = r.Similarity(hit.Number)
		}
		bestText = max(bestText, texts[i])
		distances[i] = math.NaN()
		if embedded {
			distances[i] = distance(similarity)
			nearest = min(nearest, distances[i])
		}
	}
	closeness := make([]float64, len(hits))
	for i := range hits {
		ratio := 1.0
		if !math.IsNaN(distances[i]) {
			scale := math.Abs(nearest) + margin // a dot product may exceed that of the query with itself
			ratio = scale / (scale + distances[i] - nearest)
			ratio *= ratio
		}
		if bestText > 0 {
			ratio = min(ratio, texts[i]/bestText)
		}
		closeness[i] = ratio * ratio
	}
	return closeness
}

package rank

import (
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Source has the snippets that a search ranks.
type Source interface {
	// Match returns the best want hits by text. If there are fewer, it returns all of them, and all is true. near are
	// the hits by vector, whose text scores the fusion needs as well.
	Match(want int, near []Scored) (best []Scored, all bool, err error)
	// Near returns the best want hits by vector, in the same way.
	Near(want int) (best []Scored, all bool, err error)
	// TextScore and Similarity return the scores of a hit, or 0 and false if it has none.
	TextScore(number uint64) (float64, bool)
	Similarity(number uint64) (float64, bool)
	Facts() Facts
	// First returns the first want hits of a sorted list, with ties broken by document id and index.
	First(hits []Scored, want int) ([]Scored, error)
	// Document returns the id of a hit's document.
	Document(hit Scored) (string, error)
	// Vector returns the vector of a hit, or nil.
	Vector(hit Scored) (snippet.Vector, error)
	// Places returns the places of hits. It may leave out, as a zero Place, a hit that is in none of the documents of
	// the first few hits, or that is the only hit in its document. It may return nil if that leaves none.
	Places(hits []Scored, few int) ([]Place, error)
	// LongTurnWords returns Candidate.LongTurnWords of a hit.
	LongTurnWords(hit Scored) (int, error)
	// Genre returns the genre of a hit. It is only called if Understanding.RanksTurns says so.
	Genre(hit Scored) (Genre, error)

	// Relevance returns the relevance of a hit. It is only called for a search with MinRelevance, or if
	// Understanding.NeedsRelevance says so.
	Relevance(hit Scored) (float64, error)

	// The methods below are only called for a search that prefers a time.

	// Created returns when a hit's document was created, in Unix milliseconds.
	Created(hit Scored) (int64, error)
	// Written returns snippet.Document.WrittenMs of a hit's document, or Future.
	Written(hit Scored) (int64, error)
	// Kind returns the kind of a hit. It is only called if Understanding.SparesOrdinary says so.
	Kind(hit Scored) (Kind, error)
	// Within returns the hits of Near and of Match, as far as the mode uses them, among the documents that were created
	// in a period, or with RecencyMs renewed in it, in that order. all is true if both lists have all such hits.
	Within(created snippet.Period, want int) (hits []Scored, all bool, err error)
	// Newest returns when the newest document of the searched owners was written, or nil. Documents that are dated in
	// the future don't count. It needs RecencyMs.
	Newest() (*int64, error)
}

// Facts are the statistics of a search that the fusion needs besides the scores.
type Facts struct {
	// Snippets are searched, and Embedded of them have a vector.
	Snippets, Embedded int64
	// Highest is the upper bound of BM25 for the query.
	Highest float64
}

// fusedDepth is how many hits of each side a hybrid search fuses in its first round.
const fusedDepth = 100

// diverseBlock is how many hits at a time are reordered for diversity.
const diverseBlock = 100

// Ranking ranks the hits of one search.
type Ranking struct {
	Source
	Search *snippet.Search
	Metric snippet.Metric
	// Understanding is that of Search. If it ranks, Traits must return the traits of a hit. It may leave out those of
	// Understanding.StatementOf, which AllTraits must include.
	Understanding     Understanding
	Traits, AllTraits func(hit Scored) (Traits, error)
	// NearWhole is Source.Near for Search.WholeVector. It is needed if the search has two vectors. Source.Similarity
	// must know its hits afterwards.
	NearWhole func(want int) ([]Scored, error)

	// verdicts caches the results of isRelevant, by snippet number.
	verdicts map[uint64]bool
	// explained has the explanations of the current round's hits, and after find those of its result.
	explained explanations
}

// Best returns at least the first want hits, or all if there are fewer.
//
// Invariant: the order of hits doesn't depend on want, here and in everything that Best calls. That is why pages
// neither repeat nor skip a hit.
func (r *Ranking) Best(want int) ([]Scored, error) {
	if r.Search.Diversity > 0 {
		// Round up to whole blocks, because the order within a partial block would depend on want.
		want = (want + diverseBlock - 1) / diverseBlock * diverseBlock
	}
	for depth := want; ; depth *= 4 {
		hits, all, err := r.find(depth)
		if err != nil {
			return nil, err
		}
		if r.Search.OneADocument || r.Search.Without != "" {
			if hits, err = r.byDocument(hits); err != nil {
				return nil, err
			}
		}
		if len(hits) < want && !all {
			continue // many hits were of the same documents
		}
		if r.Search.Diversity > 0 {
			return r.diversify(hits[:min(len(hits), want)])
		}
		return hits, nil
	}
}

// find returns at least the best want hits, or all if there are fewer; then all is true.
func (r *Ranking) find(want int) (hits []Scored, all bool, err error) {
	switch {
	case r.Search.Mode == snippet.Hybrid || r.Search.PrefersTime() || r.Understanding.Ranks():
		// These compute new scores from the whole set of candidates.
		return r.inRounds(want)
	case r.Search.MinRelevance > 0:
		return r.relevantOfOneSide(want)
	}
	hits, all, err = r.oneSide(want)
	if err != nil {
		return nil, false, err
	}
	return hits, all, r.rankTurns(hits)
}

// oneSide returns the best want hits of a search that isn't hybrid, and at least as many as rankTurns needs.
func (r *Ranking) oneSide(want int) (hits []Scored, all bool, err error) {
	if r.Understanding.ranksTurns {
		want = max(want, TurnDepth)
	}
	if r.Search.Mode == snippet.ByText {
		hits, all, err = r.Match(want, nil)
		r.explainSides(hits, Side{Best: hits}, Side{})
	} else {
		hits, all, err = r.Near(want)
		r.explainSides(hits, Side{}, Side{Best: hits})
	}
	return hits, all, err
}

// relevantOfOneSide is oneSide without the hits below MinRelevance.
func (r *Ranking) relevantOfOneSide(want int) (hits []Scored, all bool, err error) {
	depth := want
	if r.Search.Mode == snippet.ByVector && r.Metric != snippet.Cosine {
		// Relevance goes by the cosine. With another metric and vectors of different lengths, a relevant hit may follow
		// an irrelevant one. Then it matters where the list ends, so that must not depend on want.
		depth = fusedDepth
	}
	for ; ; depth *= 10 {
		list, complete, err := r.oneSide(depth)
		if err != nil {
			return nil, false, err
		}
		last, err := r.exhausted(list, complete)
		if err == nil {
			err = r.rankTurns(list)
		}
		if err != nil {
			return nil, false, err
		}
		hits, all, err = r.relevant(list, want)
		if err != nil {
			return nil, false, err
		}
		if last || len(hits) >= want {
			return hits, all && last, nil
		}
	}
}

// inRounds ranks by scores that depend on the other candidates, as those of a fusion do. So the number of candidates
// must not depend on want. The first round has the best fusedDepth hits of each side. If more hits are wanted, the next
// round has ten times as many, and its new hits follow, and so on. The scores of one round are 0 to 1, and each round
// lowers them by one more, which keeps the result sorted.
func (r *Ranking) inRounds(want int) (hits []Scored, all bool, err error) {
	seen := map[uint64]bool{}
	lower := 0.0
	var earlier explanations // of the hits that earlier rounds have kept
	for depth := fusedDepth; ; depth *= 10 {
		r.explained = nil
		c, err := r.round(depth)
		if err == nil && r.Search.PrefersTime() {
			c.hits, err = r.preferTime(&c, depth)
		}
		if err == nil && r.Understanding.hasSpeaker {
			err = r.preferSpeaker(c.hits, c.statements, want)
		}
		if err == nil && r.weighsLengths() {
			err = r.preferShortTurns(c.hits, want)
		}
		if err != nil {
			return nil, false, err
		}
		// The hits of earlier rounds keep the ranks that they got there.
		fresh := slices.DeleteFunc(c.hits, func(hit Scored) bool { return seen[hit.Number] })
		kept, all, err := r.relevant(fresh, want-len(hits))
		if err != nil {
			return nil, false, err
		}
		hits = slices.Grow(hits, len(kept))
		for _, hit := range kept {
			r.boost(&hit, snippet.BoostLaterRound, hit.Score-lower)
			hits = append(hits, hit)
		}
		for _, hit := range hits[:len(hits)-len(kept)] {
			if e := earlier[hit.Number]; e != nil {
				r.explained[hit.Number] = e
			}
		}
		earlier = r.explained
		if c.last || len(hits) >= want {
			all = all && c.last && len(hits) <= want // First cuts off the rest
			hits, err = r.First(hits, want)
			return hits, all, err
		}
		for _, hit := range fresh {
			seen[hit.Number] = true
		}
		lower++
	}
}

// round has the candidates of one round of inRounds, sorted.
type round struct {
	hits []Scored
	// complete: these are all hits of the search. last: there are no other hits that reach MinRelevance.
	complete, last bool
	// statements are those of findStatements.
	statements map[uint64]bool
}

// round returns the best depth hits of each side that the mode uses, fused.
func (r *Ranking) round(depth int) (c round, err error) {
	if r.Search.Mode != snippet.Hybrid {
		if c.hits, c.complete, err = r.oneSide(depth); err == nil {
			c.last, err = r.exhausted(c.hits, c.complete)
		}
		if err == nil {
			c.statements, err = r.findStatements(c.hits)
		}
		if err == nil {
			err = r.rankTurns(c.hits)
		}
		return c, err
	}
	near, allNear, err := r.Near(depth)
	if err != nil {
		return c, err
	}
	var whole []Scored
	if r.Understanding.twoVectors {
		if whole, err = r.NearWhole(depth); err != nil {
			return c, err
		}
	}
	// The vectors have come first, so that the text search can score their hits in the same pass.
	match, allMatch, err := r.Match(depth, append(slices.Clip(near), whole...))
	if err != nil {
		return c, err
	}
	c.complete = allNear && allMatch
	// The round is the last one if all its lists are exhausted.
	c.last, err = r.exhausted(near, allNear)
	if c.last {
		c.last, err = r.exhausted(match, allMatch)
	}
	if c.last && r.Understanding.twoVectors {
		c.last, err = r.exhausted(whole, allNear) // both lists are of the same snippets
	}
	if err != nil {
		return c, err
	}

	// Margins count from the end of the list. If the list has all matches, the other snippets have none of the words,
	// so it ends at 0.
	facts := r.Facts()
	var floor float64
	if len(match) > 0 && !allMatch {
		floor = match[len(match)-1].Score
	}
	byText := Side{Best: match, Score: r.TextScore, Points: r.newPoints()}
	byText.weighText(floor, facts.Highest, facts.Snippets)
	byVector := r.vectorSide(near, r.Similarity)
	c.hits = Fuse(r.Search.Fusion, byText, byVector, *r.Search.Alpha)
	r.explainSides(c.hits, byText, byVector)
	if r.Understanding.twoVectors {
		if c.hits, err = r.fuseFacts(c.hits, byText, whole); err != nil {
			return c, err
		}
	}
	// Statements are judged by their own scores, so this comes before the context is added.
	if c.statements, err = r.findStatements(c.hits); err != nil {
		return c, err
	}
	// Skip the context for the other fusions. They give every hit a high score, so the gains from neighbours
	// would dominate.
	if !r.fusesRelative() {
		return c, nil
	}
	if err := r.addContext(c.hits); err != nil {
		return c, err
	}
	return c, r.preferFact(c.hits, c.statements)
}

// fusesRelative reports whether the scores come from the relative fusion.
func (r *Ranking) fusesRelative() bool {
	return r.Search.Mode == snippet.Hybrid && r.Search.Fusion == snippet.Relative
}

// vectorSide returns the side of a fusion for the hits by vector.
func (r *Ranking) vectorSide(best []Scored, score func(number uint64) (float64, bool)) Side {
	side := Side{Best: best, Score: score, Points: r.newPoints()}
	facts := r.Facts()
	distance := r.distance()
	side.weighVector(distance, float64(facts.Embedded)/float64(facts.Snippets))
	if len(best) > 0 {
		margin := side.Margin(best[0].Score)
		last := distance(best[len(best)-1].Score)
		side.Trust *= anisotropy(margin, last, r.Search.Vector.Dimension())
	}
	return side
}

// byDocument drops the hits of the document Without, and with OneADocument all but the first hit of each other.
func (r *Ranking) byDocument(hits []Scored) ([]Scored, error) {
	dropped := map[string]bool{}
	var kept []Scored
	for _, hit := range hits {
		id, err := r.Document(hit)
		if err != nil {
			return nil, err
		}
		if !dropped[id] && snippet.Key(id) != r.Search.Without {
			dropped[id] = r.Search.OneADocument
			kept = append(kept, hit)
		}
	}
	return kept, nil
}

// diversify reorders each block of hits so that neighbours aren't too much alike.
func (r *Ranking) diversify(hits []Scored) ([]Scored, error) {
	var all []Scored
	for block := range slices.Chunk(hits, diverseBlock) {
		vectors := make([]snippet.Vector, len(block))
		for i, hit := range block {
			var err error
			if vectors[i], err = r.Vector(hit); err != nil {
				return nil, err
			}
		}
		relevance := func(hit Scored) float64 { return hit.Score }
		// Diversify subtracts cosines from the scores, so other scores are scaled to a similar range first.
		scoresAreCosines := r.Search.Mode == snippet.ByVector && r.Metric == snippet.Cosine && !r.Search.PrefersTime()
		if !scoresAreCosines {
			relevance = Relative(block)
		}
		all = append(all, Diversify(block, vectors, relevance, r.Search.Diversity)...)
	}
	return all, nil
}

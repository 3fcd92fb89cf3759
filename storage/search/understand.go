package search

import (
	"github.com/snipdb/snipdb/storage/search/internal/language"
	"github.com/snipdb/snipdb/storage/search/internal/unixms"
	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// clues returns what rank.Understand needs to know of this database. Like the statistics of BM25, they come from the
// searched owners alone.
func (x *searcher) clues() (rank.Clues, error) {
	if x.index == nil {
		return rank.Clues{}, nil
	}
	if !x.q.OnlyUnderstand { // an OnlyUnderstand search looks up too few words to justify building an index
		x.textIndex.IndexTinyOwners(x.ctx, x.index)
	}
	clues, err := rank.FindClues(x.q, x.keptWith, x.created)
	if err != nil {
		return clues, err
	}
	return clues, language.CountExchanges(rank.Wanted(x.q, x.q.Text), clues.Turns, x.passages)
}

// understand sets what the text names, given the clues and the number of snippets of all searched databases.
func (x *searcher) understand(clues rank.Clues, snippets int64) {
	x.understanding, x.q = rank.Understand(x.q, clues, snippets)
	if x.understanding.Ranks() && x.traits == nil {
		x.traits = make(map[uint64]rank.Traits, fusedHits)
	}
}

// keptWith returns how many of the snippets that the filter keeps have a term.
func (x *searcher) keptWith(term string) (int, error) {
	n, err := x.index.DocFreq(x.ctx, term, nil)
	if err != nil {
		return n, err
	}
	if n == 0 || !x.filtered() {
		return n, nil
	}
	// Resolving the filter may take a scan of all documents. Nearly every search asks for the term that marks all
	// turns, so that one is counted without the filter.
	if term == language.AnyTurn {
		return n, nil
	}
	if err := x.resolve(true); err != nil {
		return 0, err
	}
	return x.index.DocFreq(x.ctx, term, x.selected.has)
}

// created implements rank.CreatedIn.
func (x *searcher) created(p snippet.Period) (firstMs, lastMs *int64, err error) {
	owners := x.knownOwners
	if owners == nil {
		owners = []snippet.Owner{{}} // the zero owner stands for the whole collection
	}
	for _, owner := range owners {
		first, last, ok, err := x.view.Created(x.ctx, x.coll.ID, owner, p)
		if err != nil {
			return nil, nil, err
		}
		if ok {
			firstMs = unixms.Earlier(firstMs, &first)
			lastMs = unixms.Later(lastMs, &last)
		}
	}
	return firstMs, lastMs, nil
}

// traitsOf implements rank.Ranking.Traits.
func (x *searcher) traitsOf(hit rank.Scored) (rank.Traits, error) {
	if traits, ok := x.traits[hit.Number]; ok {
		return traits, nil
	}
	content, err := x.content(hit.Number)
	if err != nil {
		return 0, err
	}
	title := ""
	if x.understanding.DateWords != "" { // only a date is looked for in the title
		d, err := x.documentOf(hit)
		if err != nil {
			return 0, err
		}
		title = d.Title
	}
	traits, err := x.resolveLabel(x.understanding.TraitsOf(title, content), content)
	if err != nil {
		return 0, err
	}
	x.traits[hit.Number] = traits
	return traits, nil
}

// allTraitsOf implements rank.Ranking.AllTraits.
func (x *searcher) allTraitsOf(hit rank.Scored) (rank.Traits, error) {
	traits, err := x.traitsOf(hit)
	if err != nil || !x.understanding.MayState(traits) {
		return traits, err
	}
	content, err := x.content(hit.Number)
	return traits | x.understanding.StatementOf(content), err
}

// nearestWhole implements rank.Ranking.NearWhole. It scans the same vectors as nearest, with scores of its own.
func (x *searcher) nearestWhole(want int) ([]rank.Scored, error) {
	if x.query == nil {
		return nil, nil
	}
	// A copy of the searcher does the scan, so that the scores by the two vectors don't mix.
	whole := *x
	whole.query = vector.NewQuery(x.coll.Metric, x.q.WholeVector)
	whole.similarities = map[uint64]float64{}
	whole.fusionScores = make(map[uint64]float64, want)
	if x.cached != nil {
		whole.cached = new(*x.cached)
		whole.cached.Query = whole.query
	}
	best, _, err := whole.nearest(want)
	if err != nil {
		return nil, err
	}
	x.selected = whole.selected // the scan may have resolved the filter
	x.approximated = whole.approximated
	// The ranking also asks for the scores of these hits by the first vector, as it does for the hits by text.
	return x.scoreTextHits(best)
}

// factRelevance returns the relevance by vector of a hit in a search with two vectors. withoutNames is its relevance by
// the vector without the speakers' names, which is the answer for a turn. Any other snippet gets the mean of both
// vectors: with the name, any fact about that person seems relevant, and without it, even the right fact hardly does.
func (x *searcher) factRelevance(number uint64, withoutNames float64) (float64, error) {
	traits, err := x.traitsOf(rank.Scored{Number: number})
	if err != nil || traits.IsTurn() {
		return withoutNames, err
	}
	v, err := x.vectorOf(number)
	if err != nil || v == nil {
		return withoutNames, err
	}
	return (withoutNames + rank.VectorRelevance(x.q.WholeVector.Cosine(v), x.q.BaselineCosine)) / 2, nil
}

package search

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

// prepareText takes the state of the text index.
func (x *searcher) prepareText(words *textindex.Search) error {
	if words.Analyzer() == text.None {
		return snippet.NoTextIndex()
	}
	a, err := text.New(words.Analyzer())
	if err != nil {
		return err
	}
	x.index = words.Text(x.ctx, a, x.view.Index())
	// The index has no word positions, so it reads texts and titles to verify a phrase.
	x.index.Text = x.content
	x.index.Title = x.title
	x.outdated = words.Outdated()
	return nil
}

// parse sets the text query, which is the search's text or its correction. It may read the index, which prepare must
// not do: the index may not match the view yet.
func (x *searcher) parse(query string) error {
	if x.q.ParsesOperators() {
		x.textQuery = text.Parse(x.index.Analyzer, query)
	} else {
		x.textQuery = text.ParsePlain(x.index.Analyzer, query)
	}
	x.parsed = query
	x.queryNames = nil // they depend on parsed
	x.textQuery.MarkCorrections(x.index.Analyzer, x.q.Text, query)
	x.textIndex.IndexTinyOwners(x.ctx, x.index)
	return x.index.AddForms(x.textQuery)
}

// unknownWords returns the words of the query that may be typos, if the search allows correcting them.
func (x *searcher) unknownWords() ([]text.UnknownWord, error) {
	if !x.q.Typos {
		return nil, nil
	}
	if x.filtered() {
		// The documents that the filter excludes neither make a word known nor supply its correction.
		if _, err := x.mayFind(); err != nil {
			return nil, err
		}
		x.index.Keeps = x.keeps
		if x.selected != nil && x.selected.Set == nil {
			x.index.Only = x.selected.Sorted
			if x.index.Only == nil { // which the index would take for no filter
				x.index.Only = []uint64{}
			}
		}
	}
	x.textIndex.IndexTinyOwners(x.ctx, x.index)
	return x.index.UnknownWords(x.ctx, x.q.Text)
}

// parseCorrected corrects and parses the text of a search that involves no other shard. With several shards, the
// coordinator corrects it, because a word that this shard lacks may be in another.
func (x *searcher) parseCorrected() ([]snippet.Correction, error) {
	if x.index == nil {
		return nil, nil
	}
	unknown, err := x.unknownWords()
	if err != nil {
		return nil, err
	}
	return rank.Corrections(unknown), x.parse(text.Correct(x.q.Text, unknown))
}

// countText is the text's part of rank.Shard.Count.
func (x *searcher) countText(counts *rank.Counts, corrected string) (err error) {
	if corrected == "" { // the first round
		if counts.Unknown, err = x.unknownWords(); err != nil {
			return err
		}
	}
	if err = x.parse(cmp.Or(corrected, x.q.Text)); err != nil {
		return err
	}
	counts.Text, err = x.index.Count(x.ctx, x.textQuery)
	return textError(err)
}

// content reads the text of a snippet, which must exist.
func (x *searcher) content(number uint64) (string, error) {
	t, err := x.text(number)
	return string(t.Content), err
}

// title reads the title of a snippet's document, which must exist.
func (x *searcher) title(number uint64) (string, error) {
	t, err := x.text(number)
	if err != nil {
		return "", err
	}
	d, err := x.view.Document(x.coll.ID, string(t.DocumentID))
	if err == nil && d == nil {
		err = x.missing(number)
	}
	if err != nil {
		return "", err
	}
	return d.Title, nil
}

// matching returns the best want hits for the text, or all if there are fewer; then all is true. It records their
// scores in x.textScores, and also the text scores of near, the hits by vector, which the fusion needs.
func (x *searcher) matching(want int, near []rank.Scored) (best []rank.Scored, all bool, err error) {
	if len(x.textQuery.Clauses) == 0 || x.counts.Snippets <= 0 {
		return nil, true, nil
	}
	for _, hit := range near {
		x.textScores.ask(hit.Number)
	}
	var hits []rank.Scored
	var cut, done bool
	if x.unresolved() {
		// Resolving the filter may take a scan of all documents, so try post-filtering first (filter.go).
		hits, done, err = x.postFiltered(want)
		if err == nil && !done {
			err = x.resolve(true)
		}
	}
	if err == nil && !done {
		hits, cut, err = x.topTexts(want)
	}
	if err == nil {
		best, err = x.firstOf(hits, cut, want)
	}
	for _, hit := range best {
		x.textScores[hit.Number] = hit.Score
	}
	return best, len(best) < want, err
}

// postFiltered ranks the texts without the filter, and returns the best that the filter keeps: at least want, and all
// that are tied with the last. done is false if the best maxPostFiltered texts don't have as many.
func (x *searcher) postFiltered(want int) (kept []rank.Scored, done bool, err error) {
	depth := max(want, maxPostFiltered)
	hits, cut, err := x.topTexts(depth)
	if err != nil {
		return nil, false, err
	}
	all := len(hits) < depth
	for len(hits) > 0 && len(kept) < want {
		tied := hits[:rank.Tied(hits)]
		hits = hits[len(tied):]
		// The order of tied hits depends on how many of them the filter keeps (see sorted). If the list lacks some, the
		// order could differ from that with a resolved filter, so give up.
		if cut && len(hits) == 0 {
			return nil, false, nil
		}
		for _, hit := range tied {
			ok, err := x.keeps(hit.Number)
			if err != nil {
				return nil, false, err
			}
			if ok {
				kept = append(kept, hit)
			}
		}
	}
	return kept, all || len(kept) >= want, nil
}

// topTexts returns the best want hits of the text among the selected snippets, as rank.Top.WithTied does.
func (x *searcher) topTexts(want int) (hits []rank.Scored, cut bool, err error) {
	if x.selected != nil {
		if x.selected.empty() {
			return nil, false, nil // the index would take a nil selection for no filter at all
		}
		x.index.Only = x.selected.Sorted
		x.index.Filter = x.selected.Set
	}
	x.textQuery.MarkDate(x.index.Analyzer, x.understanding.DateWords)
	// A question and a turn say "play" where a fact says "plays", which must not count against the fact.
	x.index.EqualForms = x.q.HasTwoVectors()
	top := rank.NewTop(want)
	// The index skips snippets that can't be among the best, except for those whose scores were asked for.
	x.index.AlwaysScored = slices.AppendSeq(make([]uint64, 0, len(x.textScores)), maps.Keys(x.textScores))
	slices.Sort(x.index.AlwaysScored)
	err = x.index.Search(x.ctx, x.textQuery, want, func(hits []text.Hit) {
		for _, hit := range hits {
			top.Add(rank.Scored{Number: hit.Number, Score: hit.Score})
			x.textScores.offer(hit.Number, hit.Score)
		}
	})
	hits, cut = top.WithTied()
	return hits, cut, textError(err)
}

// textError blames the search's text for an error of the index, if that text is too broad.
func textError(err error) error {
	if broad, ok := errors.AsType[*text.TooBroadError](err); ok {
		return &snippet.FieldError{Field: "text", Reason: "can't be searched for: " + broad.Reason}
	}
	return err
}

// textScores are the BM25 scores of some snippets, by number. NaN marks a requested snippet without a match yet.
type textScores map[uint64]float64

// ask requests the score of a snippet, which a later search of the text index may offer.
func (t textScores) ask(number uint64) {
	if _, ok := t[number]; !ok {
		t[number] = math.NaN()
	}
}

// offer records the score of a snippet if it was requested.
func (t textScores) offer(number uint64, score float64) {
	if _, ok := t[number]; ok {
		t[number] = score
	}
}

// of returns the score of a snippet; ok is false if it has none.
func (t textScores) of(number uint64) (score float64, ok bool) {
	score, ok = t[number]
	if !ok || math.IsNaN(score) {
		return 0, false
	}
	return score, true
}

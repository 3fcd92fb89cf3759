package search

import (
	"slices"

	"github.com/snipdb/snipdb/storage/search/internal/language"
	"github.com/snipdb/snipdb/storage/search/rank"
)

// This file decides whether a label, such as "Ana:", names a speaker, in cases where a single snippet isn't enough to
// tell. Each shard looks only at its own snippets, so the decision may depend on how the data is sharded.

// A search reads up to maxPassages passages for a label, each of up to passageSnippets snippets. It gives up
// after maxSkipped snippets that aren't worth a passage.
const (
	maxPassages     = 8
	passageSnippets = 16
	maxSkipped      = 32
)

// passages implements language.Passages, beginning with the newest snippet that the filter keeps.
func (x *searcher) passages(term string, more func(snippets []string) bool) error {
	if err := x.resolve(true); err != nil {
		return err
	}
	var numbers []uint64
	_, err := x.index.DocFreq(x.ctx, term, func(number uint64) bool {
		if x.selected == nil || x.selected.has(number) {
			numbers = append(numbers, number)
		}
		return false // the count isn't needed
	})
	if err != nil {
		return err
	}
	slices.Sort(numbers) // their order depends on the parts of the index
	var read []uint64
	var passages, skipped int
	for _, number := range slices.Backward(numbers) {
		if slices.Contains(read, number) {
			continue
		}
		if passages == maxPassages || skipped == maxSkipped {
			break
		}
		content, err := x.content(number)
		if err != nil {
			return err
		}
		if !language.MayAlternate(content) {
			skipped++
			continue
		}
		passages++
		passage, err := x.passageOf(number)
		if err != nil {
			return err
		}
		read = append(read, passage...)
		snippets := make([]string, len(passage))
		for i, neighbour := range passage {
			if snippets[i], err = x.content(neighbour); err != nil {
				return err
			}
		}
		if !more(snippets) {
			break
		}
	}
	return nil
}

// passageOf returns the numbers of a snippet and its neighbours. Passages begin at multiples of their length, so that
// they don't overlap.
func (x *searcher) passageOf(number uint64) ([]uint64, error) {
	t, err := x.text(number)
	if err != nil {
		return nil, err
	}
	d, err := x.documentByID(string(t.DocumentID))
	if err != nil {
		return nil, err
	}
	if d.SnippetCount == 1 {
		return []uint64{number}, nil
	}
	index, err := x.currentIndex(d, number, t.Index)
	if err != nil {
		return nil, err
	}
	from := index - index%passageSnippets
	return x.view.SnippetNumbers(x.ctx, x.coll.ID, d.Document, from, min(from+passageSnippets, d.SnippetCount))
}

// Kind implements rank.Source.
func (r ranked) Kind(hit rank.Scored) (rank.Kind, error) {
	x := r.x
	d, err := x.documentOf(hit)
	if err != nil || d.isFact {
		return rank.Memory, err
	}
	content, err := x.content(hit.Number)
	if err != nil {
		return 0, err
	}
	isTurn, err := x.labels.IsTurn(content, x.counts.Snippets, x.unfilteredDocFreq)
	if err != nil || isTurn {
		return rank.Memory, err
	}
	return x.understanding.KindOf(d.Title, content), nil
}

// unfilteredDocFreq ignores the search's filter: whether a label names a person doesn't depend on which turns the
// filter keeps.
func (x *searcher) unfilteredDocFreq(term string) (int, error) {
	return x.index.DocFreq(x.ctx, term, nil)
}

// resolveLabel changes the trait Labelled to ByOther if other snippets with the same label show that the
// label names a speaker.
func (x *searcher) resolveLabel(traits rank.Traits, content string) (rank.Traits, error) {
	if traits&rank.Labelled == 0 || len(x.understanding.Speakers) == 0 {
		return traits, nil
	}
	speaks, err := x.labels.IsSpeaker(x.understanding.Wanted, content, x.counts.Snippets, x.unfilteredDocFreq)
	if err != nil {
		return 0, err
	}
	if speaks {
		traits = traits&^rank.Labelled | rank.ByOther
	}
	return traits, nil
}

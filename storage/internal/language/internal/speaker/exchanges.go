package speaker

import (
	"iter"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"
)

// In a conversation, a few labels alternate. That holds in any language, but it isn't in the index, because it depends
// on a turn's neighbours. So a search reads the passages around a few turns of a label.

const (
	// minExchanges is how often a speaker must take over from another label or hand over to one. A note in the middle of
	// a chat does that twice.
	minExchanges = 3
	// maxLines is how many lines of a snippet are looked at.
	maxLines = 32
	// surelySpokenTurns is the number of turns from which a label needn't be read if half of them are Spoken. Shards
	// decide that by their own counts, so it is far above what the sum of all counts must show.
	surelySpokenTurns = 16
)

// exchangesKey is the key of a word's exchanges among the counts. It is no term of the index.
func exchangesKey(word string) string { return turnsTerm(word) + ":~" }

// Passages calls more with consecutive snippets of a document, around some of those that have a term, until it returns
// false. No snippet is in two passages.
type Passages func(term string, more func(snippets []string) bool) error

// CountExchanges adds to the counts of Count how often each label that the query may name alternates with others.
// These numbers add up over shards too.
func CountExchanges(query string, counts map[string]int, passages Passages) error {
	if len(counts) <= 1 { // no label has turns
		return nil
	}
	seen := map[string]bool{}
	for _, c := range candidates(norm.NFC.String(query)) {
		term := turnsTerm(c.word)
		turns := counts[term]
		surelySpoken := turns >= surelySpokenTurns && 2*counts[spokenTerm(c.word)] >= turns
		if turns == 0 || surelySpoken || seen[term] {
			continue
		}
		seen[term] = true
		n := 0
		err := passages(term, func(snippets []string) bool {
			for run := range conversations(snippets...) {
				// Headings alternate too: "Symptôme :", "Remède :". In lower case, the query's word may be such a
				// noun, so somebody must also ask or exclaim.
				if !isLowerCase(c.word) || slices.ContainsFunc(run, Turn.Spoken) {
					n += exchanges(run, c.word)
				}
			}
			return n < minExchanges
		})
		if err != nil {
			return err
		}
		if n > 0 {
			counts[exchangesKey(c.word)] = n
		}
	}
	return nil
}

// MayAlternate reports whether a snippet has a turn that can make its label count in CountExchanges. A label in
// lower case, as in a glossary, never counts, so its neighbours needn't be read.
func MayAlternate(snippet string) bool {
	for line := range firstLines([]string{snippet}) {
		if t, ok := Cut(line); ok && !isLowerCase(t.Label) {
			return true
		}
	}
	return false
}

// talkersIn returns the words of the names that alternate in the lines of one snippet.
func talkersIn(text string) (words []string) {
	if strings.Count(text, "\n") < minExchanges {
		return nil
	}
	for run := range conversations(text) {
		for _, t := range run {
			for _, word := range Words(t.Label) {
				if !slices.Contains(words, word) && !t.HasRole() && exchanges(run, word) >= minExchanges {
					words = append(words, word)
				}
			}
		}
	}
	return words
}

// conversations yields the runs of consecutive lines that are turns and alternate. Empty lines don't end a run.
func conversations(snippets ...string) iter.Seq[[]Turn] {
	return func(yield func([]Turn) bool) {
		var run []Turn
		for line := range firstLines(snippets) {
			if t, ok := Cut(line); ok {
				run = append(run, t)
				continue
			}
			if alternates(run) && !yield(run) {
				return
			}
			run = nil
		}
		if alternates(run) {
			yield(run)
		}
	}
}

// firstLines yields those of the first maxLines lines of each snippet that aren't empty. After a longer snippet, it
// yields an empty line for the rest.
func firstLines(snippets []string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, text := range snippets {
			lines := strings.SplitN(text, "\n", maxLines+1)
			for _, line := range lines[:min(len(lines), maxLines)] {
				line = strings.TrimSpace(line)
				if line != "" && !yield(line) {
					return
				}
			}
			if len(lines) > maxLines && !yield("") {
				return
			}
		}
	}
}

// exchanges returns how often the label changes from or to a name in a run, or 0 if one side only asks.
func exchanges(run []Turn, name string) (n int) {
	// The labels of an FAQ alternate too, but one of them only asks. So both sides must tell something.
	var nameTells, otherTells bool
	for _, t := range run {
		// Labels in lower case are the keys of a configuration or the topics of a changelog.
		switch {
		case isLowerCase(t.Label), t.IsQA(), !isSentence(t.Said), t.isBareQuestion(): // it counts for neither side
		case t.By(name):
			nameTells = true
		default:
			otherTells = true
		}
	}
	if !nameTells || !otherTells {
		return 0
	}
	for i := 1; i < len(run); i++ {
		if run[i-1].By(name) != run[i].By(name) {
			n++
		}
	}
	return n
}

// alternates reports whether the labels of a run come back, unlike those of a glossary, and whether most of its turns
// are sentences, unlike the fields of a form, a recipe or a log.
func alternates(run []Turn) bool {
	if len(run) < 2 {
		return false
	}
	var labels []string
	var changes, sentences int
	for i, t := range run {
		if !slices.Contains(labels, t.Label) {
			labels = append(labels, t.Label)
		}
		if i > 0 && t.Label != run[i-1].Label {
			changes++
		}
		if isSentence(t.Said) {
			sentences++
		}
	}
	comeBack := changes >= 2*(len(labels)-1) // as in ABA and ABCAB
	return comeBack && 2*sentences > len(run)
}

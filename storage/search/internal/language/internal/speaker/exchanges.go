package speaker

import (
	"iter"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"
)

// In a conversation in any language, a few labels alternate: "Ana:", "Ben:", "Ana:". Each change of label is called an
// exchange. The index can't record exchanges, because they depend on neighbouring snippets. So a search counts them by
// reading the snippets around a few turns with the label.

const (
	// minExchanges is how often the label must change to or from a name before the name counts as a speaker. Two
	// changes aren't enough, because a single labelled note in the middle of a chat causes two.
	minExchanges = 3
	// maxLines is how many lines of a snippet are looked at.
	maxLines = 32
	// If a label has at least surelySpokenTurns turns and half of them are Spoken, it is clearly a speaker, and its
	// exchanges aren't counted. Each shard decides this from its own counts, so the threshold is far stricter than the
	// one that candidate.speaks applies to the sum of all shards.
	surelySpokenTurns = 16
)

// exchangesKey returns the key under which the map of counts holds a name's exchanges. Unlike the other keys, it isn't
// a term of the index.
func exchangesKey(word string) string { return turnsTerm(word) + ":~" }

// Passages picks some snippets that contain a term, and calls more with the passage around each: a run of consecutive
// snippets of one document. It stops when more returns false. No snippet is in two passages.
type Passages func(term string, more func(snippets []string) bool) error

// CountExchanges counts, for each possible name in the query, how often that label alternates with other labels. It
// adds the results to counts, which comes from Count. Like the other counts, they can be summed over shards.
func CountExchanges(query string, counts map[string]int, passages Passages) error {
	if len(counts) <= 1 { // counts has at most AnyTurn, so no word of the query is a label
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
				// Headings alternate too: "Symptôme :", "Remède :". A query word in lower case may be such a noun, so
				// the run then counts only if one of its turns sounds like speech.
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

// MayAlternate reports whether a snippet's neighbours are worth reading for CountExchanges. They are if the snippet has
// a turn whose label isn't in lower case. Lowercase labels, as in a glossary, never count as speakers there.
func MayAlternate(snippet string) bool {
	for line := range firstLines([]string{snippet}) {
		if t, ok := Cut(line); ok && !isLowerCase(t.Label) {
			return true
		}
	}
	return false
}

// talkersIn returns the names of the speakers who take turns within one snippet, such as a transcript. A name of
// several words is returned as separate words.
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

// conversations yields each run of consecutive lines that are turns with alternating labels. Empty lines don't end a
// run.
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

// firstLines yields the first maxLines lines of each snippet, skipping empty lines. If a snippet has more lines, it
// then yields "" to mark the gap.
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

// exchanges returns how often the label changes to or from name in a run of turns. It returns 0 unless both that
// speaker and another one make a statement.
func exchanges(run []Turn, name string) (n int) {
	// The labels of an FAQ alternate too, but one of them only asks questions. So both sides must make a statement.
	var nameTells, otherTells bool
	for _, t := range run {
		// Ignore labels in lower case, which are usually configuration keys or the topics of a changelog.
		switch {
		case isLowerCase(t.Label), t.IsQA(), !isSentence(t.Said), t.isBareQuestion(): // not a statement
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

// alternates reports whether a run of turns looks like a conversation. Its labels must recur, which rules out a
// glossary. And most turns must be sentences, which rules out the fields of a form, a recipe or a log.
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

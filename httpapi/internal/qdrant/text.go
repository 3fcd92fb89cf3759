package qdrant

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
)

// Qdrant's default tokenizer takes runs of letters and digits for words. Its multilingual tokenizer also splits scripts
// without spaces, with dictionaries. This file needs none: it matches such scripts by their characters.

// script says how the words of a run of characters are found.
type script int

const (
	noScript script = iota // the character separates runs
	// A run of a spaced script is a word.
	spaced
	// A run of Chinese characters and Hiragana may be several words, most of which have two characters. It is matched
	// by its pairs of characters (bigrams), so the words of a query may be apart in the text.
	ideographic
	// The characters of Katakana, Thai and their like are sounds, and a pair says little. A run is matched as a
	// substring.
	phonetic
)

// scriptOf returns the script of a character that follows one of another script.
func scriptOf(r rune, previous script) script {
	const firstUnspaced = 0xE00 // Thai
	// These are the signs for a long vowel and the halfwidth voicing marks, which Unicode assigns to no script.
	kanaSign := r == 0x30FC || r == 0xFF70 || r == 0xFF9E || r == 0xFF9F
	afterUnspaced := previous == ideographic || previous == phonetic
	modifiesPrevious := kanaSign || unicode.IsMark(r)
	switch {
	case afterUnspaced && modifiesPrevious:
		return previous
	case !unicode.IsLetter(r) && !unicode.IsNumber(r) && !unicode.Is(unicode.Other_Alphabetic, r):
		return noScript
	case r < firstUnspaced:
		return spaced
	case unicode.In(r, unicode.Han, unicode.Hiragana):
		return ideographic
	case kanaSign, unicode.In(r, unicode.Katakana, unicode.Thai, unicode.Lao, unicode.Khmer, unicode.Myanmar):
		return phonetic
	}
	return spaced
}

// run is a sequence of characters of one script. In a spaced script, its case is folded as $ilike folds it.
type run struct {
	text   string
	script script
}

// runsOf yields the runs of a text.
func runsOf(s string) iter.Seq[run] {
	return func(yield func(run) bool) {
		start := 0
		current := noScript
		for i, r := range s + " " { // the space ends the last run
			next := scriptOf(r, current)
			if next == current {
				continue
			}
			ended := run{s[start:i], current}
			if current == spaced {
				ended.text = strings.ToLower(strings.ToUpper(ended.text))
			}
			if current != noScript && !yield(ended) {
				return
			}
			start = i
			current = next
		}
	}
}

// firstPair returns the first two characters of a text, or its only one.
func firstPair(s string) string {
	_, first := utf8.DecodeRuneInString(s)
	_, second := utf8.DecodeRuneInString(s[first:])
	return s[:first+second]
}

// token returns a token that every text with the run has.
func (r run) token() string {
	if r.script == spaced {
		return r.text
	}
	return firstPair(r.text)
}

// pairs yields the pairs of adjacent characters of a run. A run of one character yields that.
func (r run) pairs(yield func(string) bool) {
	for i := range r.text {
		pair := firstPair(r.text[i:])
		if !yield(pair) || i+len(pair) == len(r.text) {
			return
		}
	}
}

// text is a string of a payload with its tokens: the words of spaced scripts, and the characters and pairs of the
// others. They are sorted, without duplicates.
type text struct {
	content string
	tokens  []string
}

func newText(content string) *text {
	var tokens []string
	for r := range runsOf(content) {
		if r.script == spaced {
			tokens = append(tokens, r.text)
			continue
		}
		tokens = slices.AppendSeq(tokens, strings.SplitSeq(r.text, ""))
		tokens = slices.AppendSeq(tokens, r.pairs)
	}
	slices.Sort(tokens)
	return &text{content, slices.Compact(tokens)}
}

func (t *text) hasToken(token string) bool {
	_, found := slices.BinarySearch(t.tokens, token)
	return found
}

// has reports whether the text has the words of a query's run.
func (t *text) has(r run) bool {
	switch {
	case !t.hasToken(r.token()):
		return false
	case r.script == spaced:
		return true
	case r.script == phonetic:
		return strings.Contains(t.content, r.text)
	}
	// Each character must be in a pair that the text has. A missing pair between two others is a word boundary.
	previousFound := true
	for pair := range r.pairs {
		found := t.hasToken(pair)
		if !found && !previousFound {
			return false
		}
		previousFound = found
	}
	return previousFound
}

// distinctRuns collects the runs of a query, sorted by their tokens and without duplicates. at is its path in the body.
func distinctRuns(ctx context.Context, at string, runs iter.Seq[run]) ([]run, error) {
	var all []run
	seen := map[run]bool{}
	for r := range runs {
		if seen[r] {
			continue
		}
		if len(seen) < maxTerms {
			// Keep the map small. It catches the frequent words, and Compact removes the remaining duplicates.
			seen[r] = true
		}
		if err := charge(ctx, at, runBytes); err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b run) int {
		return cmp.Or(a.compareToken(b.token()), strings.Compare(a.text, b.text))
	})
	return slices.Compact(all), nil
}

func (r run) compareToken(token string) int { return strings.Compare(r.token(), token) }

// allWords is the condition that a text has all words of a query. A query without words matches nothing.
func allWords(ctx context.Context, at string, f *field, query string) (condition, error) {
	wanted, err := distinctRuns(ctx, at, runsOf(query))
	if err != nil {
		return condition{}, err
	}
	var out condition
	longest := ""
	for i, r := range wanted {
		if i < maxRequirements {
			out.requires = append(out.requires, requireTerm(f, word(r.token())))
		}
		if len(r.token()) > len(longest) {
			longest = r.token()
		}
	}
	out.holds = f.anyValue(func(v *value) bool {
		return len(wanted) > 0 && !slices.ContainsFunc(wanted, func(r run) bool { return !v.text().has(r) })
	})
	if longest != "" {
		// A matching text contains every token, so any of them will do. The longest is likely to exclude the most.
		out.superset = pushTest(f.target.field, "$ilike", string(jsonbody.AppendText(nil, "%"+longest+"%")), 1)
	}
	return out, nil
}

// possibleWords yields the runs of a query. An ideographic run has no word boundaries, so each pair of adjacent
// characters is yielded instead.
func possibleWords(query string) iter.Seq[run] {
	return func(yield func(run) bool) {
		for r := range runsOf(query) {
			if r.script != ideographic {
				if !yield(r) {
					return
				}
				continue
			}
			for pair := range r.pairs {
				if !yield(run{pair, ideographic}) {
					return
				}
			}
		}
	}
}

// anyWord is the condition that a text has any word of a query.
func anyWord(ctx context.Context, at string, f *field, query string) (condition, error) {
	wanted, err := distinctRuns(ctx, at, possibleWords(query))
	if err != nil {
		return condition{}, err
	}
	holds := f.anyValue(func(v *value) bool {
		t := v.text()
		for _, token := range t.tokens {
			first, _ := slices.BinarySearchFunc(wanted, token, run.compareToken)
			for i := first; i < len(wanted) && wanted[i].token() == token; i++ {
				if t.has(wanted[i]) {
					return true
				}
			}
		}
		return false
	})
	requires := requireAny(len(wanted), func(i int) term { return term{f, word(wanted[i].token())} })
	return condition{holds: holds, requires: requires}, nil
}

// Package speaker recognizes the turns of conversations, and the speakers that a query names.
//
// A turn is a snippet that begins with a label, as in "Ana: Yes, last week". The text index has a few extra terms for
// each turn, so the document frequencies of these terms say who speaks among the searched snippets.
// A change to Terms, or to what it calls, needs a new text.Version.
//
//	speaker.go  turns, their labels, and their terms for the index
//	speech.go   sentences, questions and pronouns
//	query.go    the speakers that a query names
//	labels.txt  the labels that are roles or headings, not names
package speaker

import (
	_ "embed"
	"iter"
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// The limits of a label, without a time before it or a remark in parentheses after it, and of all of these together.
const (
	maxLabelWords  = 3
	maxPrefixBytes = 80
)

// Turn is a snippet with a label.
type Turn struct {
	// Label is a name, or a role such as "Assistant". Said is the rest of the snippet.
	Label, Said string
}

// Cut splits a turn. ok is false if the text has no label, or one such as "Note" that isn't a speaker. The label may
// follow a time in square brackets, may be bold, and may be followed by a remark in parentheses.
func Cut(text string) (t Turn, ok bool) {
	head := text[:min(len(text), maxPrefixBytes)]
	from := 0
	if strings.HasPrefix(head, "[") {
		from = strings.IndexByte(head, ']') + 1
	}
	label, _, ok := strings.Cut(head[from:], ": ")
	if !ok {
		if label, _, ok = strings.Cut(head[from:], ":** "); !ok {
			return Turn{}, false
		}
	}
	said := strings.TrimLeft(text[from+len(label):], ":* ")
	if strings.HasSuffix(label, ")") {
		label, _, _ = strings.Cut(label, " (")
	}
	label = strings.Trim(label, "* ")
	return Turn{label, said}, isLabel(label)
}

// isLabel reports whether a text is a single word or a few capitalized ones, none of which is a heading.
func isLabel(label string) bool {
	words := 0
	for word := range strings.SplitSeq(label, " ") {
		first, _ := utf8.DecodeRuneInString(word)
		words++
		oneOfSeveral := len(word) < len(label)
		switch {
		case words > maxLabelWords, word == "", strings.ContainsFunc(word, notInLabel), kindOf(word) == heading:
			return false
		case words == 1 && !unicode.IsLetter(first): // a later word may be a number: "Speaker 2"
			return false
		case oneOfSeveral && unicode.IsLower(first): // the start of a sentence: "She said: ..."
			return false
		}
	}
	return true
}

func notInLabel(r rune) bool { return !inWord(r) && !strings.ContainsRune(".-'’", r) }

func inWord(r rune) bool {
	if r < utf8.RuneSelf {
		lower := r | 0x20 // for a letter
		return 'a' <= lower && lower <= 'z' || '0' <= r && r <= '9' || r == '_'
	}
	return unicode.IsLetter(r) || unicode.IsMark(r)
}

// Words yields the words of a text with their offsets.
func Words(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		from := -1
		for i, r := range text {
			switch in := inWord(r); {
			case in && from < 0:
				from = i
			case !in && from >= 0:
				if !yield(from, text[from:i]) {
					return
				}
				from = -1
			}
		}
		if from >= 0 {
			yield(from, text[from:])
		}
	}
}

// kind says what a word in a label stands for.
type kind uint8

const (
	name    kind = iota
	role         // a party to a conversation, whose word also has its ordinary meaning in queries
	heading      // says what kind of text follows
)

//go:embed labels.txt
var labelsFile string

// kinds has the words that are no names. The map is read-only.
var kinds = sync.OnceValue(func() map[string]kind {
	all := map[string]kind{}
	roles, headings, _ := strings.Cut(labelsFile, "[headings]")
	for word := range strings.FieldsSeq(strings.TrimPrefix(roles, "[roles]")) {
		all[word] = role
	}
	for word := range strings.FieldsSeq(headings) {
		all[word] = heading
		all[word+"s"] = heading
	}
	return all
})

func kindOf(word string) kind {
	var lower [16]byte // no listed word is longer, and this saves an allocation for each turn
	if len(word) > len(lower) {
		return name
	}
	for i := range len(word) {
		lower[i] = word[i] | 0x20
	}
	return kinds()[string(lower[:len(word)])]
}

// HasRole reports whether the label is a role and not a name.
func (t Turn) HasRole() bool {
	for _, word := range Words(t.Label) {
		if kindOf(word) == role {
			return true
		}
	}
	return false
}

// By reports whether the label has all words of a name. So the turns of "Ana Silva" are by "Ana" too.
func (t Turn) By(name string) bool {
	for _, wanted := range Words(name) {
		found := false
		for _, word := range Words(t.Label) {
			found = found || strings.EqualFold(word, wanted)
		}
		if !found {
			return false
		}
	}
	return true
}

// FollowedBy reports whether a later line of the snippet is a turn by a name, as in a passage of a transcript.
func (t Turn) FollowedBy(name string) bool {
	_, later, _ := strings.Cut(t.Said, "\n")
	for line := range strings.Lines(later) {
		if next, ok := Cut(line); ok && next.By(name) {
			return true
		}
	}
	return false
}

// IsQA reports whether the label marks a question or an answer. An FAQ has such labels as well as an interview, and it
// sounds like speech too.
func (t Turn) IsQA() bool {
	return slices.ContainsFunc([]string{"q", "a", "question", "answer"}, func(label string) bool {
		return strings.EqualFold(t.Label, label)
	})
}

// Spoken reports whether the turn sounds like speech: it asks, exclaims, or has the first or second person in English.
// Most turns of a conversation do, and few notes or definitions with a label.
func (t Turn) Spoken() bool {
	if strings.Contains(t.Said, "?") || strings.Contains(t.Said, "!") || strings.Contains(t.Said, "؟") {
		return true
	}
	return HasFirstPerson(t.Said) || hasSecondPerson(t.Said)
}

// Mentions reports whether what is said has a word of a name.
func (t Turn) Mentions(name string) bool {
	for _, word := range Words(t.Said) {
		for _, wanted := range Words(name) {
			if len(word) == len(wanted) && strings.EqualFold(word, wanted) {
				return true
			}
		}
	}
	return false
}

// AnyTurn is the term of all turns. No analyzer makes a term that begins with a colon.
const AnyTurn = ":"

// turnsTerm is the term of the turns that have a word in their label, and spokenTerm that of the Spoken ones of these.
func turnsTerm(word string) string  { return ":" + strings.ToLower(word) }
func spokenTerm(word string) string { return turnsTerm(word) + ":" }

// Terms returns the extra terms of a snippet for the text index.
func Terms(text string) []string {
	t, ok := Cut(text)
	if !ok {
		return nil
	}
	terms := []string{AnyTurn}
	if t.HasRole() { // a query never names a role as its speaker: see candidates
		return terms
	}
	spoken := t.Spoken()
	for _, word := range Words(t.Label) {
		terms = append(terms, turnsTerm(word))
		if spoken {
			terms = append(terms, spokenTerm(word))
		}
	}
	return terms
}

// Package speaker recognizes the turns of conversations, and the speakers that a query names.
//
// A turn is a snippet that begins with a label, as in "Ana: Yes, last week". The text index has a few extra terms for
// each turn, so the document frequencies of these terms say who speaks among the searched snippets.
// Labels that alternate are counted at search time.
//
// A change to Terms, or to what it calls, needs a new text.Version.
//
//	speaker.go     turns and their labels
//	single.go      single turns, as opposed to transcripts and labelled articles
//	speech.go      sentences, questions, forms of address and pronouns
//	terms.go       the terms of a turn for the index
//	exchanges.go   labels that alternate, which shows a conversation in any language
//	candidates.go  the words of a query that may be names
//	query.go       the speakers that a query names
//	labels.txt     the labels that are roles or headings, not names
package speaker

import (
	"bytes"
	_ "embed"
	"iter"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/storage/search/internal/language/internal/langid"
	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// maxLabelWords limits the label itself. maxPrefixBytes limits everything up to the colon, including a time before the
// label and a remark in parentheses after it.
const (
	maxLabelWords  = 3
	maxPrefixBytes = 80
)

// The maximum length of a name in a script without spaces, where only the length distinguishes a name from the
// beginning of a sentence. Names in Chinese characters (Han) have a lower limit.
const (
	maxUnspacedRunes = 12
	maxHanRunes      = 5
)

// Turn is a snippet that begins with a speaker's label, as in "Ana: Yes, last week".
type Turn struct {
	// Label is a name, or a role such as "Assistant". Said is the rest of the snippet.
	Label, Said string
}

// Cut splits a turn into its label and what is said. ok is false if the text has no label, or a label such as "Note"
// that isn't a speaker. The label may follow a time in square brackets, may be bold, and may be followed by a remark in
// parentheses.
func Cut(text string) (t Turn, ok bool) {
	head := text[:min(len(text), maxPrefixBytes)]
	from := 0
	if strings.HasPrefix(head, "[") {
		from = strings.IndexByte(head, ']') + 1
	}
	colon := indexColon(head[from:])
	if colon < 0 {
		return Turn{}, false
	}
	label := head[from : from+colon]
	said := strings.TrimLeft(text[from+colon:], ":：* \u3000")
	if strings.HasSuffix(label, ")") {
		label, _, _ = strings.Cut(label, " (")
	}
	if strings.HasSuffix(label, "）") {
		label, _, _ = strings.Cut(label, "（")
	}
	label = strings.Trim(label, "* \u00a0\u202f") // French has a no-break space before a colon
	label = norm.NFC.String(label)
	return Turn{label, said}, isLabel(label)
}

// MayHaveLabel is false only if Cut would find no label. It is much quicker.
func MayHaveLabel(text []byte) bool {
	head := text[:min(len(text), maxPrefixBytes)]
	return bytes.IndexByte(head, ':') >= 0 || bytes.Contains(head, []byte("："))
}

// indexColon returns the offset of the first colon that may end a label, or -1. The colon of a time or a URL doesn't.
func indexColon(head string) int {
	for i, r := range head {
		if r == '：' {
			return i
		}
		if r != ':' {
			continue
		}
		rest := head[i+1:]
		if strings.HasPrefix(strings.TrimPrefix(rest, "**"), " ") || isUnspaced(rest) {
			return i
		}
	}
	return -1
}

// isUnspaced reports whether a text begins in a script without spaces between words.
func isUnspaced(text string) bool {
	first, _ := utf8.DecodeRuneInString(text)
	return lexicon.Unspaced(first)
}

// isLabel reports whether a text can be a speaker's label: a single word or a few capitalized words, none of which is a
// heading such as "Note".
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
		case isUnspaced(word) && (!isShortAsName(word) || containsHeading(word)):
			return false
		}
	}
	return true
}

func isShortAsName(word string) bool {
	han := 0
	for _, r := range word {
		if unicode.Is(unicode.Han, r) {
			han++
		}
	}
	return han <= maxHanRunes && utf8.RuneCountInString(word) <= maxUnspacedRunes
}

// containsHeading reports whether a word in a script without spaces contains a two-character heading from labels.txt,
// as 注意事项 does.
func containsHeading(word string) bool {
	for bigram := range Tokens(word) {
		if kindOf(bigram) == heading {
			return true
		}
	}
	return false
}

func notInLabel(r rune) bool { return !inWord(r) && !strings.ContainsRune(".-'’·・", r) }

func inWord(r rune) bool {
	if r < utf8.RuneSelf {
		lower := r | 0x20 // converts an ASCII letter to lower case
		return 'a' <= lower && lower <= 'z' || '0' <= r && r <= '9' || r == '_'
	}
	return unicode.IsLetter(r) || unicode.IsMark(r)
}

// Words yields the words of a text with their offsets.
func Words(text string) iter.Seq2[int, string] { return lexicon.Words(text, inWord) }

// Tokens is like Words, but yields the bigrams of a script without spaces, whose words can't be told apart.
func Tokens(text string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, word := range Words(text) {
			for isUnspaced(word) && len(firstRunes(word, 2)) < len(word) {
				if !yield(firstRunes(word, 2)) {
					return
				}
				word = word[len(firstRunes(word, 1)):]
			}
			if !yield(word) {
				return
			}
		}
	}
}

// firstRunes returns up to n characters from the beginning of a text.
func firstRunes(text string, n int) string {
	for i := range text {
		if n == 0 {
			return text[:i]
		}
		n--
	}
	return text
}

// occurrences yields the start and end offsets of each place in text where a word of name occurs.
func occurrences(text, name string) iter.Seq2[int, int] {
	return func(yield func(from, to int) bool) {
		for at, word := range Words(text) {
			for _, wanted := range Words(name) {
				i := strings.Index(word, wanted)
				switch {
				case isSameName(word, wanted):
					i = 0
					wanted = word
				case i < 0 || !isUnspaced(wanted):
					continue
				}
				if !yield(at+i, at+i+len(wanted)) {
					return
				}
			}
		}
	}
}

// kind says what a word in a label stands for.
type kind uint8

const (
	name    kind = iota
	role         // a party to a conversation, such as "Patient"; in a query, the word isn't taken as a name
	qa           // a role that marks a question or an answer
	heading      // a word such as "Note", which says what kind of text follows
)

//go:embed labels.txt
var labelsFile string

// kinds maps the words in labels.txt, which aren't names, to their kinds. The map is read-only.
var kinds = sync.OnceValue(func() map[string]kind {
	all := map[string]kind{}
	for _, section := range strings.Split(labelsFile, "\n[")[1:] {
		title, words, _ := strings.Cut(section, "]\n")
		for word := range strings.FieldsSeq(words) {
			switch title {
			case "roles":
				all[word] = role
			case "questions and answers":
				all[word] = qa
			case "English headings":
				all[word] = heading
				all[word+"s"] = heading
			case "other headings":
				all[word] = heading
			}
		}
	}
	return all
})

func kindOf(word string) kind {
	// A fixed buffer saves an allocation for each turn. No ASCII word in labels.txt is longer.
	var lower [16]byte
	for i := range len(word) {
		if word[i] >= utf8.RuneSelf {
			return kinds()[strings.ToLower(word)]
		}
		if i == len(lower) {
			return name
		}
		lower[i] = word[i] | 0x20
	}
	return kinds()[string(lower[:len(word)])]
}

// HasRole reports whether the label is a role and not a name.
func (t Turn) HasRole() bool {
	for _, word := range Words(t.Label) {
		if k := kindOf(word); k == role || k == qa {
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
			found = found || isSameName(word, wanted)
		}
		if !found {
			return false
		}
	}
	return true
}

// FollowedBy reports whether a later line of the same snippet is a turn by the named speaker, as in a transcript.
func (t Turn) FollowedBy(name string) bool {
	_, later, _ := strings.Cut(t.Said, "\n")
	for line := range strings.Lines(later) {
		if next, ok := Cut(line); ok && next.By(name) {
			return true
		}
	}
	return false
}

// IsQA reports whether the label marks a question or an answer. Such a label doesn't prove a conversation, because FAQs
// use these labels just as interviews do, and also sound like speech. Any single letter counts as an abbreviation of
// one ("F:", "P:"), but a single Chinese character doesn't, because it may be a name.
func (t Turn) IsQA() bool {
	isLetter := utf8.RuneCountInString(t.Label) == 1 && !isUnspaced(t.Label)
	return isLetter || kindOf(t.Label) == qa
}

// Spoken reports whether the turn sounds like speech: it has a question mark, an exclamation mark, or an English
// pronoun such as "I" or "you". Most turns of a conversation do, but few labelled notes or definitions.
func (t Turn) Spoken() bool {
	exclaims := strings.Contains(t.Said, "!") || strings.Contains(t.Said, "！")
	return exclaims || Asks(t.Said) || t.hasPronoun()
}

func (t Turn) hasPronoun() bool { return HasFirstPerson(t.Said) || hasSecondPerson(t.Said) }

// isBareQuestion reports whether the turn begins with a question and has no pronoun such as "I" or "you". That is
// typical of the questions in an FAQ.
func (t Turn) isBareQuestion() bool {
	for sentence := range Sentences(t.Said) {
		return Asks(sentence) && !t.hasPronoun()
	}
	return false
}

// Mentions reports whether the turn's text talks about the named person. Any word of the name counts, unless it only
// addresses the person, as in "Lena, komm!"
func (t Turn) Mentions(name string) bool {
	// Commas around a name don't always mean that the person is addressed: "Patient: Ana, allergic to nuts" is a fact.
	// So look for an address only in a full sentence by a named speaker. In English text, every occurrence counts as a
	// mention, because there Spoken distinguishes speech from facts.
	mayAddress := t.Label != "" && !t.HasRole() && endsSentence(t.Said) && !langid.IsEnglish(t.Said)
	for from, to := range occurrences(t.Said, name) {
		if !mayAddress || !isAddress(t.Said[:from], t.Said[to:]) {
			return true
		}
	}
	return false
}

package text

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/blevesearch/snowballstem"
	"github.com/blevesearch/snowballstem/arabic"
	"github.com/blevesearch/snowballstem/danish"
	"github.com/blevesearch/snowballstem/dutch"
	"github.com/blevesearch/snowballstem/english"
	"github.com/blevesearch/snowballstem/finnish"
	"github.com/blevesearch/snowballstem/french"
	"github.com/blevesearch/snowballstem/german"
	"github.com/blevesearch/snowballstem/hungarian"
	"github.com/blevesearch/snowballstem/irish"
	"github.com/blevesearch/snowballstem/italian"
	"github.com/blevesearch/snowballstem/norwegian"
	"github.com/blevesearch/snowballstem/portuguese"
	"github.com/blevesearch/snowballstem/romanian"
	"github.com/blevesearch/snowballstem/russian"
	"github.com/blevesearch/snowballstem/spanish"
	"github.com/blevesearch/snowballstem/swedish"
	"github.com/blevesearch/snowballstem/tamil"
	"github.com/blevesearch/snowballstem/turkish"
	"golang.org/x/text/cases"
	"golang.org/x/text/language"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// Version is the version of all analyzers. An index of another version is rebuilt. It must grow with every change to
// the rules here, to the stemmers, or to the Unicode tables of Go and golang.org/x/text, which decide what a letter is.
const Version = 1706

// The analyzers that aren't for one language.
const (
	Standard = "standard"
	CJK      = "cjk"
	None     = "none"
)

const englishName, turkishName = "english", "turkish"

// stemmers are Snowball's stemmers by language.
var stemmers = map[string]func(*snowballstem.Env) bool{
	"arabic":     arabic.Stem,
	"danish":     danish.Stem,
	"dutch":      dutch.Stem,
	englishName:  english.Stem,
	"finnish":    finnish.Stem,
	"french":     french.Stem,
	"german":     german.Stem,
	"hungarian":  hungarian.Stem,
	"irish":      irish.Stem,
	"italian":    italian.Stem,
	"norwegian":  norwegian.Stem,
	"portuguese": portuguese.Stem,
	"romanian":   romanian.Stem,
	"russian":    russian.Stem,
	"spanish":    spanish.Stem,
	"swedish":    swedish.Stem,
	"tamil":      tamil.Stem,
	turkishName:  turkish.Stem,
}

// Analyzers returns the sorted names of all analyzers.
func Analyzers() []string {
	names := []string{Standard, CJK, None}
	for name := range stemmers {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// maxTokenBytes is the maximum length of a token. Longer words (base64, a hash) are cut into several tokens, in texts
// and in queries alike, so that they are still found.
const maxTokenBytes = 128

// maxCachedWords limits the memory of an analyzer: each of its caches is cleared when it has this many entries.
const maxCachedWords = 1 << 16

// Analyzer splits texts into tokens. It is not safe for concurrent use.
//
// A token is a sequence of letters, digits and marks, case-folded and, for most languages, stemmed. Stop words are
// indexed too, because phrases need them and they hardly influence the ranking. Scripts without spaces between words
// are split into unigrams or bigrams of characters (tokenizer.run). Compounds such as identifiers and version numbers
// are indexed both as a whole and by their parts (compounds.go).
type Analyzer struct {
	name string
	stem func(*snowballstem.Env) bool
	env  *snowballstem.Env
	// lowerTurkish is nil for other languages. A Caser has state, like env, so analyzers must not share one.
	lowerTurkish *cases.Caser
	// table describes the ASCII characters that need no normalization other than lowercasing.
	table *[256]uint16
	// stems caches the results of the stemmer, and folded those of fold.
	stems  map[string][]byte
	folded map[string]string
	// unaccented caches the results of withoutAccents.
	unaccented map[string][]string

	// title is the title in the last call of AppendTokens, and titleTokens caches its tokens.
	title       string
	titleTokens []byte
}

// Token is one occurrence of a term in a text. From and To are byte offsets in the text.
type Token struct {
	Text     []byte // valid during the call
	From, To int
	Kind     Kind
}

// Kind says why the analyzer emits a token.
type Kind uint8

const (
	// Plain tokens are the words of the text, in order. Only they count for phrases and for the length of the text.
	Plain Kind = iota
	// Variant is another spelling of one or more plain tokens: "file" for "readFile", "readfile" for "read_file",
	// "3.10" for the tokens 3 and 10, 東京 for 東 and 京. Emojis are variants too, so that a phrase matches without them.
	Variant
	// Unigram is a character that is also part of a bigram. Unigrams are indexed so that a query of a single character
	// finds the text. The query parser ignores them, because a longer query has the bigrams.
	Unigram
	// Unaccented is the preceding plain token without its accents, for users who don't type them. One plain token may
	// have several unaccented forms.
	Unaccented
)

// New returns the analyzer with this name.
func New(name string) (*Analyzer, error) {
	a := &Analyzer{name: name, table: &ascii, folded: make(map[string]string), unaccented: make(map[string][]string)}
	if name == Standard || name == CJK || name == None {
		return a, nil
	}
	stem, ok := stemmers[name]
	if !ok {
		return nil, fmt.Errorf("text: there is no analyzer %q; there are %v", name, Analyzers())
	}
	if name == turkishName {
		a.table, a.lowerTurkish = &asciiTurkish, new(cases.Lower(language.Turkish))
	}
	a.stem = stem
	a.env = snowballstem.NewEnv("")
	a.stems = make(map[string][]byte)
	return a, nil
}

// The flags for the classes of ASCII characters in tokens.
const (
	lowercase = 1 << 8
	uppercase = 2 << 8
	digit     = 4 << 8
)

// ascii maps each ASCII letter and digit to its lowercase form, combined with the flag of its class. All other bytes
// map to 0.
var ascii = func() (table [256]uint16) {
	for c := range table {
		switch {
		case c >= '0' && c <= '9':
			table[c] = uint16(c) | digit
		case c >= 'a' && c <= 'z':
			table[c] = uint16(c) | lowercase
		case c >= 'A' && c <= 'Z':
			table[c] = uint16(c+'a'-'A') | uppercase
		}
	}
	return table
}()

// asciiTurkish is ascii without the letter I, whose Turkish lowercase form isn't ASCII.
var asciiTurkish = func() [256]uint16 {
	table := ascii
	table['I'] = 0
	return table
}()

// Each calls fn for every token of s. Plain tokens come in the order of the text.
func (a *Analyzer) Each(s string, fn func(Token)) {
	if a.name == None {
		return
	}
	p := tokenizer{Analyzer: a, s: s, fn: fn}
	for i := 0; i < len(s); {
		i = p.step(i)
	}
	p.endCompound()
}

// Count returns the length of a text for BM25: the number of its plain tokens.
func (a *Analyzer) Count(s string) (n int) {
	if a.name != None {
		if words, ok := countASCII(s); ok {
			return words
		}
	}
	a.Each(s, func(w Token) {
		if w.Kind == Plain {
			n++
		}
	})
	return n
}

// countASCII is the fast path of Count. In ASCII text, each run of letters and digits is one plain token, in every
// language. ok is false if s isn't ASCII, or has a run that is too long for one token. It is written to compile without
// a branch at the ends of words.
func countASCII(s string) (words int, ok bool) {
	run := 0
	previous := 0
	for i := range len(s) {
		inWord := 0
		if ascii[s[i]] != 0 {
			inWord = 1
		}
		words += inWord &^ previous
		run = (run + 1) & -inWord
		if s[i] >= utf8.RuneSelf || run > maxTokenBytes {
			return 0, false
		}
		previous = inWord
	}
	return words, true
}

// tokenizer is the state of one pass over a text.
type tokenizer struct {
	*Analyzer
	s    string
	fn   func(Token)
	word [maxTokenBytes]byte

	// The current compound: the number of its plain tokens, the offset where the first begins, and the offset where the
	// last ends.
	joined      int
	first, last int
}

// step emits the tokens of the word that begins at offset i, if there is one, and returns the offset at which to
// continue.
func (p *tokenizer) step(i int) int {
	if c := p.s[i]; c < utf8.RuneSelf && ascii[c] == 0 {
		return i + 1
	}
	if end := p.simple(i); end > 0 {
		return end + 1
	}
	return p.next(i)
}

// simple is the fast path for the most common case, a word of lowercase ASCII letters between two spaces. It emits the
// word and returns its end, or returns 0 if the fast path doesn't apply.
func (p *tokenizer) simple(from int) int {
	s, i := p.s, from
	for i < len(s) && s[i] >= 'a' && s[i] <= 'z' && i-from < maxTokenBytes {
		i++
	}
	if i == from || i == len(s) || s[i] != ' ' || from > 0 && s[from-1] != ' ' || p.joined > 1 {
		return 0
	}
	p.joined = 0
	p.emit(p.word[:copy(p.word[:], s[from:i])], Plain, from, i)
	return i
}

// next emits the tokens of the word or run of characters that begins at i, and returns its end.
func (p *tokenizer) next(i int) int {
	s, from, n := p.s, i, 0
	var head, tail uint16 // the class flags of the first character and of the others
	for i < len(s) && n < maxTokenBytes {
		c := p.table[s[i]]
		if c == 0 {
			break
		}
		p.word[n] = byte(c)
		if n == 0 {
			head = c
		} else {
			tail |= c
		}
		n++
		i++
	}
	if i < len(s) && n < maxTokenBytes && (s[i] >= utf8.RuneSelf || ascii[s[i]] != 0) {
		r, size := utf8.DecodeRuneInString(s[i:])
		switch class := lexicon.ClassOf(r); {
		case class == lexicon.Letter || class == lexicon.Joiner:
			return p.beyondASCII(from, i)
		case n > 0: // the word ends before a character of another script
		case class == lexicon.Separator:
			return i + size
		case class == lexicon.Emoji:
			end := lexicon.ClusterEnd(s, i)
			p.characters(i, end, Variant)
			return end
		default:
			return p.run(i, class)
		}
	}
	p.connect(from, i)
	p.emit(p.word[:n], Plain, from, i)
	if s[from] == '0' && n > 2 && tail&(lowercase|uppercase) == 0 { // 000123
		p.fn(Token{Text: []byte(trimZeros(s[from:i])), From: from, To: i, Kind: Variant})
	}
	if all := head | tail; tail&uppercase != 0 && all&lowercase != 0 ||
		all&digit != 0 && all&(lowercase|uppercase) != 0 {
		p.parts(from, i)
	}
	if from > 0 && (s[from-1] == '-' || s[from-1] == '.') || i < len(s) && (s[i] == '+' || s[i] == '#') {
		p.withSymbols(from, i)
	}
	return i
}

// beyondASCII emits the tokens of the word that begins at from and has its first non-ASCII character at i. It returns
// the end of the word.
func (p *tokenizer) beyondASCII(from, i int) int {
	s := p.s
	for i < len(s) && i-from < maxTokenBytes {
		if ascii[s[i]] != 0 {
			i++
			continue
		}
		if s[i] < utf8.RuneSelf {
			break
		}
		r, size := utf8.DecodeRuneInString(s[i:])
		if class := lexicon.ClassOf(r); class != lexicon.Letter && class != lexicon.Joiner {
			break
		}
		i += size
	}
	folded := p.fold(s[from:i])
	if folded == "" { // only invisible characters
		return i
	}
	p.connect(from, i)
	p.emitFolded(folded, Plain, from, i)
	if p.name == turkishName && strings.Contains(s[from:i], "I") { // "API" must also be found as "api"
		p.emit([]byte(strings.ToLower(s[from:i])), Variant, from, i)
	}
	p.parts(from, i)
	return i
}

// emitFolded emits the tokens of a folded word. Usually there is one, but normalization can split a word: "½" becomes
// two tokens.
func (p *tokenizer) emitFolded(folded string, kind Kind, from, to int) {
	start := -1
	for i, r := range folded {
		if lexicon.ClassOf(r) == lexicon.Separator {
			if start >= 0 {
				p.emitFoldedWord(folded[start:i], kind, from, to)
			}
			start = -1
		} else if start < 0 {
			start = i
		}
	}
	if start >= 0 {
		p.emitFoldedWord(folded[start:], kind, from, to)
	}
}

// emitFoldedWord emits one token and, if the token is plain, its unaccented forms.
func (p *tokenizer) emitFoldedWord(word string, kind Kind, from, to int) {
	p.emit([]byte(word), kind, from, to)
	if kind != Plain {
		return
	}
	for _, bare := range p.withoutAccents(word) {
		p.fn(Token{Text: []byte(bare), From: from, To: to, Kind: Unaccented})
	}
}

// emit passes a token to fn, stemmed if the language has a stemmer.
func (p *tokenizer) emit(word []byte, kind Kind, from, to int) {
	if p.stem != nil {
		word = p.stemmed(word)
	}
	p.fn(Token{Text: word, From: from, To: to, Kind: kind})
}

func (a *Analyzer) stemmed(word []byte) []byte {
	stem, ok := a.stems[string(word)]
	if !ok {
		stem = []byte(a.stemFully(string(word)))
		if a.name == turkishName {
			stem = lexicon.WithoutDotless(stem)
		}
		if len(a.stems) >= maxCachedWords {
			clear(a.stems)
		}
		a.stems[string(word)] = stem
	}
	return stem
}

// stemFully returns the stem of a word. It applies the stemmer repeatedly while the result gets shorter, because
// Snowball isn't idempotent: it stems "ciudades" to "ciudad", but "ciudad" to "ciud".
func (a *Analyzer) stemFully(word string) string {
	for _, ending := range endings[a.name] {
		if begin, found := strings.CutSuffix(word, ending.from); found {
			word = begin + ending.to
			break
		}
	}
	for {
		a.env.SetCurrent(word)
		a.stem(a.env)
		shorter := a.env.Current()
		if len(shorter) == 0 || len(shorter) >= len(word) {
			return cmp.Or(shorter, word)
		}
		word = shorter
	}
}

// endings are suffixes that are rewritten before stemming, because the stemmer would give different stems to forms of
// the same word. Most are plural endings.
var endings = map[string][]struct{ from, to string }{
	"arabic": {{"ه", "ة"}}, // fold has done the reverse
	"dutch":  {{"zen", "sen"}, {"ven", "fen"}},
	"portuguese": {{"ões", "ão"}, {"oes", "ao"}, {"ães", "ão"},
		{"ais", "al"}, {"éis", "el"}, {"óis", "ol"}, {"ns", "m"}},
	"romanian": {{"ţi", "ti"}},
	"spanish":  {{"z", "c"}},
}

// run emits the tokens of a run of characters in a script that has no spaces between words, or that attaches particles
// to words (Korean). It returns the end of the run.
//
// For Chinese and Japanese, each character is a plain token, and the bigrams are variants that reward the right order.
// With the analyzer cjk, and in all other such scripts, the bigrams are the plain tokens.
func (p *tokenizer) run(i int, class lexicon.Class) int {
	p.endCompound()
	before := -1 // the start of the previous character
	pairs := 0
	for i < len(p.s) {
		if r, _ := utf8.DecodeRuneInString(p.s[i:]); lexicon.ClassOf(r) != class {
			break
		}
		end := lexicon.ClusterEnd(p.s, i)
		switch {
		case class == lexicon.Ideograph && p.name != CJK:
			p.characters(i, end, Plain)
			if before >= 0 {
				p.characters(before, end, Variant)
			}
		case before >= 0:
			if pairs == 0 {
				p.characters(before, i, Unigram)
			}
			p.characters(before, end, Plain)
			p.characters(i, end, Unigram)
			pairs++
		}
		before = i
		i = end
	}
	if pairs == 0 && (class != lexicon.Ideograph || p.name == CJK) {
		p.characters(before, i, Plain)
	}
	return i
}

func (p *tokenizer) characters(from, to int, kind Kind) {
	if folded := p.fold(p.s[from:to]); folded != "" {
		p.fn(Token{Text: []byte(folded), From: from, To: to, Kind: kind})
	}
}

package text

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/search/internal/language"
	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// Typos are corrected by rewriting the query. If the searched snippets contain no form of a query word, it is replaced
// by the most frequent word in those snippets that is one edit away. An edit inserts, deletes or replaces a letter, or
// transposes two adjacent letters (a Damerau-Levenshtein distance of 1). For names the rules are stricter: see
// names.go.

const (
	// minTypoLetters is the length of the shortest correction. Nearly every shorter word is one edit away from an
	// unrelated word. The typo may be one letter shorter (lexicon.IsOrdinaryWord).
	minTypoLetters = 5
	// maxTypoWords is how many words at the beginning of a query are checked. It bounds the work for a pasted text,
	// whose ranking a single typo hardly changes.
	maxTypoWords = 16
)

// UnknownWord is a word of a query that the searched snippets don't have.
type UnknownWord struct {
	// Word is spelled as in the query.
	Word string
	// Candidates has the document frequency of each word of the snippets that is one edit away.
	Candidates map[string]int
	// Names are the candidates that the snippets have only with a capital letter.
	Names []string
}

// Correction returns the candidate with the highest document frequency, the first in the alphabet if several tie, or ""
// if there is none. It passes over those that are likely to be another name.
func (u *UnknownWord) Correction() (best string) {
	for word, n := range u.Candidates {
		better := cmp.Or(cmp.Compare(u.Candidates[best], n), strings.Compare(word, best)) < 0
		if better && !language.IsAnotherName(u.Word, word, slices.Contains(u.Names, word)) {
			best = word
		}
	}
	return best
}

// hasInLowerCase reports whether the snippets have a candidate without a capital letter.
func (u *UnknownWord) hasInLowerCase(candidate string) bool {
	return u.Candidates[candidate] > 0 && !slices.Contains(u.Names, candidate)
}

// UnknownToBoth combines the unknown words that two indexes have found in the same query.
func UnknownToBoth(a, b []UnknownWord) []UnknownWord {
	var both []UnknownWord
	for _, word := range a {
		i := slices.IndexFunc(b, func(other UnknownWord) bool { return other.Word == word.Word })
		if i < 0 {
			continue
		}
		sums := map[string]int{}
		for _, candidates := range []map[string]int{word.Candidates, b[i].Candidates} {
			for candidate, n := range candidates {
				sums[candidate] += n
			}
		}
		// A candidate stays a name only if neither index has it in lower case.
		names := slices.DeleteFunc(slices.Concat(word.Names, b[i].Names), func(name string) bool {
			return word.hasInLowerCase(name) || b[i].hasInLowerCase(name)
		})
		both = append(both, UnknownWord{word.Word, sums, names})
	}
	return both
}

// Correct returns a query in which the unknown words are replaced by their corrections. A name keeps its capital
// letter, by which MarkCorrections knows it.
func Correct(query string, unknown []UnknownWord) string {
	if len(unknown) == 0 {
		return query
	}
	corrections := map[string]string{}
	for i := range unknown {
		correction := unknown[i].Correction()
		if slices.Contains(unknown[i].Names, correction) {
			correction = capitalize(correction)
		}
		corrections[unknown[i].Word] = correction
	}
	var corrected strings.Builder
	copied := 0
	for at, word := range correctableWords(query) {
		if correction := corrections[word]; correction != "" {
			corrected.WriteString(query[copied:at])
			corrected.WriteString(correction)
			copied = at + len(word)
		}
	}
	return corrected.String() + query[copied:]
}

// MarkCorrections marks the clauses that Correct has put into the query, given its text before and after.
func (q *Query) MarkCorrections(a *Analyzer, typed, corrected string) {
	if typed == corrected {
		return
	}
	// Correct replaces one word by one word, so the pieces of both texts line up.
	before := strings.Fields(typed)
	for i, piece := range strings.Fields(corrected) {
		if i >= len(before) || piece == before[i] {
			continue
		}
		term := ParsePlain(a, piece).Clauses // the correction, and perhaps the s of a possessive
		for k := range q.Clauses {
			if c := &q.Clauses[k]; len(term) > 0 && !c.operator() && c.Terms[0] == term[0].Terms[0] {
				c.Corrected = true
				c.Name = strings.ContainsFunc(piece, unicode.IsUpper)
			}
		}
	}
}

// UnknownWords returns the words of a query that may be typos, in order.
func (ix *Index) UnknownWords(ctx context.Context, query string) ([]UnknownWord, error) {
	s := ix.begin(ctx)
	defer s.end()
	var unknown []UnknownWord
	checked := make([]string, 0, maxTypoWords)
	for _, word := range correctableWords(query) {
		if len(checked) == maxTypoWords {
			break
		}
		if slices.Contains(checked, word) {
			continue
		}
		checked = append(checked, word)
		known, err := s.knows(word)
		if err != nil {
			return nil, err
		}
		if !known {
			u := UnknownWord{Word: word, Candidates: map[string]int{}}
			if err := s.findCandidates(&u); err != nil {
				return nil, err
			}
			unknown = append(unknown, u)
		}
	}
	return unknown, nil
}

// correctableWords yields the words of a query that may be corrected, with their offsets. These are ordinary words of
// a sentence. Whatever is quoted, has an operator or looks like an identifier was probably typed with care, and a
// similar identifier means something else.
func correctableWords(query string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for at := 0; at < len(query); {
			rest := query[at:]
			if r, size := utf8.DecodeRuneInString(rest); unicode.IsSpace(r) || strings.ContainsRune("([¿¡'‘", r) {
				at += size
				continue
			}
			if size := quotedSize(rest); size > 0 {
				at += size
				continue
			}
			if end := strings.IndexFunc(rest, unicode.IsSpace); end >= 0 {
				rest = rest[:end]
			}
			word := strings.TrimRight(rest, ".,;:!?…)]'’")
			word = strings.TrimSuffix(strings.TrimSuffix(word, "'s"), "’s")
			if lexicon.IsOrdinaryWord(word) && !yield(at, word) {
				return
			}
			at += len(rest)
		}
	}
}

// quotedSize returns the length of the phrase, with its operator, or of the `code` with which s begins, or 0. A
// quotation that isn't closed extends to the end of s.
func quotedSize(s string) int {
	if s[0] == '`' {
		_, after, _ := strings.Cut(s[1:], "`")
		return len(s) - len(after)
	}
	sign := 0
	if s[0] == '+' || s[0] == '-' {
		sign = 1
	}
	if first, _ := utf8.DecodeRuneInString(s[sign:]); closing[first] == "" {
		return 0
	}
	if _, size := quoted(s[sign:]); size > 0 {
		return sign + size
	}
	return len(s)
}

// knows reports whether a word of the query needs no correction: it is a stop word, or a snippet that the filter keeps
// has it in some form.
func (s *search) knows(word string) (bool, error) {
	if s.Analyzer.stem == nil && lexicon.IsASCII(word) { // the usual case needs no parser
		word = strings.ToLower(word)
		if stopWords()[s.Analyzer.name][word] {
			return true, nil
		}
		if found, err := s.hasKept(word); found || err != nil {
			return found, err
		}
		v, err := s.Vocabulary()
		if err != nil {
			return false, err
		}
		return s.hasKept(v.otherForms(word, inflect(word)))
	}
	q := ParsePlain(s.Analyzer, word)
	if len(q.Clauses) == 0 || q.Clauses[0].StopWord {
		return true, nil
	}
	if err := s.AddForms(q); err != nil {
		return false, err
	}
	for _, c := range q.Clauses {
		for _, term := range slices.Concat(c.Terms, c.Unaccented, []string{c.OtherForms}) {
			if found, err := s.hasKept(term); found || err != nil {
				return found, err
			}
		}
	}
	return false, nil
}

// has reports whether a snippet has a term.
func (s *search) has(term string) (bool, error) {
	if term == "" {
		return false, nil
	}
	part := s.emptyParts[term]
	for ; part < len(s.Parts); part++ {
		if n, err := s.docFreqIn(part, term); err != nil {
			return false, err
		} else if n > 0 {
			break
		}
	}
	if part > 0 {
		// Remember the parts that lack the term, so that the search itself needn't look there again.
		if s.emptyParts == nil {
			s.emptyParts = map[string]int{}
		}
		s.emptyParts[term] = part
	}
	return part < len(s.Parts), nil
}

// hasKept reports whether a snippet that the filter keeps has a term.
func (s *search) hasKept(term string) (bool, error) {
	found, err := s.has(term)
	if err != nil || !found || s.Keeps == nil {
		return found, err
	}
	kept := false
	for part := s.emptyParts[term]; part < len(s.Parts) && !kept; part++ {
		before := s.arena.size()
		list, err := s.read(s.Parts[part], term)
		if err != nil {
			return false, err
		}
		err = s.eachKept(&list, func(uint64) bool {
			kept = true
			return false
		})
		if err != nil {
			return false, err
		}
		s.arena.truncate(before)
	}
	return kept, nil
}

// eachKept calls fn with the snippets of a posting list that exist and that the filter keeps, in ascending order, until
// fn returns false.
func (s *search) eachKept(list *PostingList, fn func(number uint64) bool) error {
	numbers := list.numbers()
	if s.Only != nil && len(s.Only) < list.Len() { // a narrow filter spares the scan of a common word's postings
		numbers = list.among(s.Only)
	}
	for number := range numbers {
		if s.Tombstones.Has(number, s.Position) {
			continue
		}
		if s.Keeps != nil {
			kept, err := s.Keeps(number)
			if err != nil {
				return err
			}
			if !kept {
				continue
			}
		}
		if !fn(number) {
			break
		}
	}
	return nil
}

// findCandidates adds the snippets' words that are one edit away from an unknown word.
func (s *search) findCandidates(u *UnknownWord) error {
	v, err := s.Vocabulary()
	if err != nil {
		return err
	}
	word := s.Analyzer.fold(u.Word)
	if lexicon.WordLength(word) == 0 { // normalization has split the word, or left nothing of it
		return nil
	}
	if s.Analyzer.stem != nil {
		return s.findStemmedCandidates(u, v, word)
	}
	for _, candidate := range v.neighbours(word) {
		if lexicon.WordLength(candidate) < minTypoLetters {
			continue
		}
		if err := s.addCandidate(u, candidate, candidate); err != nil {
			return err
		}
	}
	return nil
}

// addCandidate adds a spelling, if a snippet that the filter keeps has its term.
func (s *search) addCandidate(u *UnknownWord, spelling, term string) error {
	docFreq := 0
	sample := make([]uint64, 0, maxNameTexts) // the snippets that isName reads
	for part := range s.Parts {
		before := s.arena.size()
		list, err := s.read(s.Parts[part], term)
		if err != nil {
			return err
		}
		if s.Keeps == nil && len(sample) == maxNameTexts {
			// Only the count is still needed, and without a filter that takes no loop over the postings.
			docFreq += s.countLive(part, &list)
			list = PostingList{}
		}
		err = s.eachKept(&list, func(number uint64) bool {
			docFreq++
			if len(sample) < maxNameTexts {
				sample = append(sample, number)
			}
			return true
		})
		if err != nil {
			return err
		}
		s.arena.truncate(before)
	}
	if docFreq == 0 {
		return nil
	}
	if u.Candidates[spelling] > 0 { // findStemmedCandidates may reach a spelling in two ways
		return nil
	}
	u.Candidates[spelling] = docFreq
	name, err := s.isName(term, sample)
	if name {
		u.Names = append(u.Names, spelling)
	}
	return err
}

// A stemmer removes at most about maxEnding letters from a word. minStem is the shortest stem after which a typo is
// looked for.
const (
	maxEnding = 6
	minStem   = 4
)

// findStemmedCandidates is findCandidates for an index of stems, which doesn't know the words themselves. A candidate
// is a spelling that is one edit away from the word, and whose stem a snippet has. Stemming all such spellings would
// take longer than the search, so the vocabulary narrows them down. That misses some typos where stem and ending meet.
func (s *search) findStemmedCandidates(u *UnknownWord, v *Vocabulary, word string) error {
	// try adds the first of the spellings that has a given stem.
	try := func(stem string, spellings iter.Seq[string]) error {
		if found, err := s.has(stem); err != nil || !found {
			return err
		}
		for spelling := range spellings {
			if lexicon.WordLength(spelling) >= minTypoLetters && lexicon.OneEditApart(word, []byte(spelling)) &&
				string(s.Analyzer.stemmed([]byte(spelling))) == stem {
				return s.addCandidate(u, spelling, stem)
			}
		}
		return nil
	}
	// A typo in the stem leaves the ending as it is: "pianting" has the stem "piant", which is close to "paint".
	own := string(s.Analyzer.stemmed([]byte(word)))
	letters := []rune(word)
	for _, stem := range v.neighbours(own) {
		spellings := append(transpositions(letters), stem)
		for changed := range 2 { // the stemmer may have changed the last letter, as from y to i
			if same := len(own) - changed; strings.HasPrefix(word, own[:same]) {
				spellings = append(spellings, stem[:len(stem)-changed]+word[same:])
			}
		}
		if err := try(stem, slices.Values(spellings)); err != nil {
			return err
		}
	}
	// A typo in the ending leaves the stem as it is: "paintnig" begins with "paint".
	for n := max(minStem, len(letters)-maxEnding); n <= len(letters); n++ {
		if stem := string(letters[:n]); v.has(stem) {
			if err := try(stem, edits(letters, n)); err != nil {
				return err
			}
		}
	}
	return nil
}

// transpositions returns the spellings with two adjacent letters swapped, from left to right.
func transpositions(word []rune) (list []string) {
	for i := 1; i < len(word); i++ {
		word[i-1], word[i] = word[i], word[i-1]
		list = append(list, string(word))
		word[i-1], word[i] = word[i], word[i-1]
	}
	return list
}

// edits yields the spellings with one edit after the first keep letters of a word, the likelier kinds first. New
// letters are a to z, or letters of the word.
func edits(word []rune, keep int) iter.Seq[string] {
	alphabet := []rune("abcdefghijklmnopqrstuvwxyz")
	for _, r := range word {
		if !slices.Contains(alphabet, r) {
			alphabet = append(alphabet, r)
		}
	}
	return func(yield func(string) bool) {
		replace := func(from, to int, letters ...rune) bool {
			return to > len(word) || yield(string(slices.Concat(word[:from], letters, word[to:])))
		}
		for _, spelling := range transpositions(word)[min(keep, len(word)-1):] {
			if !yield(spelling) {
				return
			}
		}
		for i := keep; i < len(word); i++ {
			if !replace(i, i+1) {
				return
			}
		}
		for i := keep; i <= len(word); i++ {
			for _, r := range alphabet {
				if !replace(i, i, r) || !replace(i, i+1, r) {
					return
				}
			}
		}
	}
}

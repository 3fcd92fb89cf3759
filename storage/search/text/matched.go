package text

// MatchedWords returns the distinct words of a text that match a query, in order and as the text writes them. It needs
// no index: the other forms of the query's words are looked for in the text itself.
func MatchedWords(a *Analyzer, q *Query, s string) (words []string) {
	own := NewVocabulary(a.name)
	a.Each(s, func(w Token) { own.Add(string(w.Text)) })
	ix := Index{Vocabulary: func() (*Vocabulary, error) { return own, nil }}
	_ = ix.AddForms(q) // only getting the vocabulary can fail
	terms := q.positiveTerms()
	seen := map[string]bool{}
	end := 0
	a.Each(s, func(w Token) {
		if w.To <= end || !terms.has(w.Text) { // the parts of a matched identifier would only repeat it
			return
		}
		end = w.To
		if word := s[w.From:w.To]; !seen[word] {
			seen[word] = true
			words = append(words, word)
		}
	})
	return words
}

package text

// Saturation is the upper limit of a term's BM25 score, divided by its score in a text of average length that contains
// the term once.
const Saturation = k1 + 1

// OnlyStopWords reports whether a query searches for nothing but stop words.
func (q *Query) OnlyStopWords() bool {
	for i := range q.Clauses {
		if c := &q.Clauses[i]; !c.Not && !c.StopWord {
			return false
		}
	}
	return true
}

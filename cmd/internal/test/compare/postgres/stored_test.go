package postgres

import "slices"

// checkStored fails unless both servers have the documents: every node must have the right counts, and searches must
// find a sample of the snippets by their vectors and by their words.
func (r *run) checkStored(docs []document) {
	want := counts{documents: len(docs)}
	for _, d := range docs {
		want.snippets += len(d.texts)
		want.vectors += len(d.vectors)
	}
	var sample []document
	var byVector, byText []query
	for i := len(docs) - 1; i >= 0; i -= max(1, len(docs)/100) {
		d := docs[i]
		sample = append(sample, d)
		byVector = append(byVector, query{owner: d.owner, vector: d.vectors[len(d.vectors)-1]})
		byText = append(byText, query{owner: d.owner, text: firstWords(d.texts[0])})
	}
	for _, s := range r.servers {
		for _, got := range s.counts() {
			if got != want {
				r.tb.Fatalf("a node of %s has %+v, want %+v", s.name(), got, want)
			}
		}
		for i, hits := range r.search(s, 1, byVector) {
			if last := sample[i].hit(len(sample[i].texts) - 1); slices.Index(hits, last) != 0 {
				r.tb.Fatalf("%s doesn't find %+v by its vector", s.name(), last)
			}
		}
		// A snippet that begins with common words only may not be among the hits.
		var missed int
		for i, hits := range r.search(s, 1, byText) {
			if !slices.Contains(hits, sample[i].hit(0)) {
				missed++
			}
		}
		if missed > len(sample)/20 {
			r.tb.Fatalf("%s doesn't find %d of %d snippets by their first words", s.name(), missed, len(sample))
		}
	}
}

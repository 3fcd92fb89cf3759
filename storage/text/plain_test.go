package text

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// plainSearch is a search that looks at each text.
type plainSearch struct {
	texts   []plainText
	average float64
}

type plainText struct {
	number  uint64
	content string
	words   map[string]uint32
	length  int
}

// times returns how often a text has a clause, in one form.
func (t *plainText) times(a *Analyzer, c Clause) (n uint32) {
	switch {
	case len(c.Words) > 1:
		var all []string
		a.Each(t.content, func(w Word) {
			if w.Kind == Plain {
				all = append(all, string(w.Text))
			}
		})
		for i := range all {
			if i+len(c.Words) <= len(all) && slices.Equal(all[i:i+len(c.Words)], c.Words) {
				n++
			}
		}
	case c.Prefix:
		for word, times := range t.words {
			if strings.HasPrefix(word, c.Words[0]) || slices.Contains(c.Bare, word) {
				n += times
			}
		}
	default:
		n = t.words[c.Words[0]]
	}
	return n
}

// plainTerm is a clause in one form.
type plainTerm struct {
	Clause
	n      int
	weight float64
	times  []uint32 // in each text
}

func (p *plainSearch) term(a *Analyzer, c Clause) plainTerm {
	t := plainTerm{Clause: c}
	for i := range p.texts {
		times := p.texts[i].times(a, c)
		t.times = append(t.times, times)
		if times > 0 {
			t.n++
		}
	}
	t.weight = p.weight(c, t.n)
	return t
}

func (p *plainSearch) weight(c Clause, n int) float64 {
	all := float64(len(p.texts))
	count := min(float64(n), all)
	weight := math.Log(1+(all-count+0.5)/(count+0.5)) * (k1 + 1) * float64(c.Times)
	if c.Function {
		weight *= functionShare
	}
	return weight
}

// terms returns a clause in all forms that count.
func (p *plainSearch) terms(a *Analyzer, c Clause) []plainTerm {
	first := p.term(a, c)
	for !c.Prefix && first.n == 0 && len(c.Bare) > 0 {
		c.Words, c.Bare = c.Bare[:1], c.Bare[1:]
		first = p.term(a, c)
	}
	terms := []plainTerm{first}
	if c.operator() || c.Function {
		return terms
	}
	form := func(word string) plainTerm {
		other := c
		other.Words, other.Bare = []string{word}, nil
		return p.term(a, other)
	}
	for _, bare := range c.Bare {
		if also := form(bare); first.n > 0 && also.n > first.n {
			terms = append(terms, also)
		}
	}
	for i := range terms {
		terms[i].weight /= float64(len(terms))
	}
	if c.Number == "" {
		return terms
	}
	also := form(c.Number)
	if also.n == 0 {
		return terms
	}
	also.weight = p.weight(c, also.n+first.n)
	if first.n == 0 {
		return []plainTerm{also}
	}
	for i := range terms {
		terms[i].weight *= also.weight / first.weight
	}
	also.weight *= otherNumberShare
	return append(terms, also)
}

// search returns all hits, by number.
func (p *plainSearch) search(a *Analyzer, q *Query) (hits []Hit) {
	var terms []plainTerm
	for _, c := range q.Clauses {
		terms = append(terms, p.terms(a, c)...)
	}
	slices.SortStableFunc(terms, func(a, b plainTerm) int {
		turn := func(t plainTerm) int {
			if t.Must {
				return t.n
			}
			return math.MaxInt
		}
		return cmp.Compare(turn(a), turn(b))
	})
	for i, text := range p.texts {
		score, spared, out := 0.0, false, false
		for _, t := range terms {
			f := float64(t.times[i])
			switch {
			case f == 0:
				out = out || t.Must
			case t.Not:
				out = out || !spared
			default:
				spared = spared || t.Spares
				score += float64(t.weight * f / (f + float64(k1*(1-b)) + float64(k1*b/p.average*float64(text.length))))
			}
		}
		if !out && score > 0 {
			hits = append(hits, Hit{text.number, score})
		}
	}
	return hits
}

// What is skipped must not change the result: it is that of a search which looks at each text.
func TestTheBestHitsAreThoseOfAPlainSearch(t *testing.T) {
	a, err := New(Standard)
	if err != nil {
		t.Fatal(err)
	}
	vocabulary := strings.Fields(`the and cat cats dog dogs café cafe naïve read-only 10 v1.2 snippet snippets index
		snip ls -la x y z fish bird birds tree trees stone river`)
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 1))
		some := func(most int) string {
			var words []string
			for range 1 + r.IntN(most) {
				// The first words are the most common.
				words = append(words, vocabulary[r.IntN(1+r.IntN(len(vocabulary)))])
			}
			return strings.Join(words, " ")
		}

		// The parts have numbers from several pages, and some texts were removed.
		p := &plainSearch{}
		ix := &Index{Analyzer: a, Removed: NewRemoved(), Position: 10}
		contents := map[uint64]string{}
		number := r.Uint64N(3 * pageSize)
		sketches := map[uint64]*Sketch{} // some texts have none
		made := &Sketch{First: number}
		spread := 1 + r.Uint64N(200)
		words := 0
		for range 1 + r.IntN(4) {
			d := NewDelta(number)
			for range r.IntN(400) {
				number += 1 + r.Uint64N(spread)
				text := plainText{number: number, content: some(12), words: map[string]uint32{}}
				_, list := a.AppendWords(nil, "", text.content)
				d.Add(number, r.Uint32N(3), list)
				contents[number] = text.content
				switch r.IntN(3) {
				case 0:
					made.Add(number, list)
					sketches[number] = made
				case 1:
					sketches[number] = d.Sketch()
				}
				if r.IntN(5) == 0 {
					ix.Removed.Mark(number, 5+r.Uint64N(10))
					if ix.Removed.Has(number, ix.Position) {
						continue
					}
				}
				list.Each(func(word []byte, times uint32) { text.words[string(word)] += times })
				text.length = list.Count
				words += list.Count
				p.texts = append(p.texts, text)
			}
			number++
			ix.Parts = append(ix.Parts, deltaPart{Delta: d, below: math.MaxUint64})
		}
		ix.Text = func(number uint64) (string, error) { return contents[number], nil }
		ix.Sketch = func(number uint64) *Sketch { return sketches[number] }
		ix.Snippets, ix.Words = uint64(len(p.texts)), uint64(words)
		p.average = 1
		if words > 0 {
			p.average = float64(words) / float64(len(p.texts))
		}

		for range 40 {
			var question []string
			for range 1 + r.IntN(5) {
				word := some(1)
				switch r.IntN(12) {
				case 0:
					word = "+" + word
				case 1:
					word = "-" + word
				case 2:
					word = word[:1] + "*"
				case 3:
					word = `"` + some(3) + `"`
				case 4:
					word = `-"` + some(3) + `"`
				}
				question = append(question, word)
			}
			q := Parse(a, strings.Join(question, " "))
			all := p.search(a, q)
			checkSearch(t, r, ix, q, all, fmt.Sprintf("seed %d: %q", seed, question))
		}
	}
}

// checkSearch compares the best hits of an index with all hits, by number.
func checkSearch(t *testing.T, r *rand.Rand, ix *Index, q *Query, all []Hit, what string) {
	t.Helper()
	ix.Only, ix.Also = nil, nil
	if r.IntN(3) == 0 {
		ix.Only = []uint64{}
		all = slices.DeleteFunc(all, func(h Hit) bool {
			if r.IntN(3) == 0 {
				ix.Only = append(ix.Only, h.Number)
				return false
			}
			return true
		})
	}
	want := 1 + r.IntN(20)
	best := slices.SortedFunc(slices.Values(all), func(a, b Hit) int { return cmp.Compare(b.Score, a.Score) })
	floor := math.Inf(-1)
	if len(best) >= want {
		floor = best[want-1].Score
	}
	wanted := map[uint64]float64{}
	for _, h := range all {
		if also := r.IntN(20) == 0; h.Score >= floor || also {
			wanted[h.Number] = h.Score
			if also {
				ix.Also = append(ix.Also, h.Number)
			}
		}
	}

	var scores []float64 // of the best so far
	got := map[uint64]float64{}
	s := ix.begin(t.Context())
	defer s.end()
	if r.IntN(2) == 0 {
		s.keeps = 1 + r.IntN(300) // some lists are read again
	}
	err := s.run(q, func(hits []Hit) float64 {
		for _, h := range hits {
			if _, twice := got[h.Number]; twice {
				t.Fatalf("%s: the snippet %d is found twice", what, h.Number)
			}
			got[h.Number] = h.Score
			scores = append(scores, h.Score)
		}
		slices.SortFunc(scores, func(a, b float64) int { return cmp.Compare(b, a) })
		if len(scores) < want {
			return math.Inf(-1)
		}
		return scores[want-1]
	})
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	for number, score := range wanted {
		if got[number] != score {
			t.Fatalf("%s: the snippet %d has the score %v, want %v", what, number, got[number], score)
		}
		delete(got, number)
	}
	for number, score := range got { // it was among the best before others were found
		if i := slices.IndexFunc(all, func(h Hit) bool { return h.Number == number }); i < 0 || all[i].Score != score {
			t.Fatalf("%s: the snippet %d is found with the score %v", what, number, score)
		}
	}
}

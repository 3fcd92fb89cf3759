package text

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/search/internal/bitset"
	"github.com/snipdb/snipdb/storage/testenv"
)

// fullScan is the reference for the ranking: it scores every text.
type fullScan struct {
	texts   []scannedText
	average float64
}

type scannedText struct {
	number  uint64
	content string
	plain   []string // the plain tokens
	words   map[string]uint32
	length  int
}

// times returns how often a text has a clause, in one form.
func (t *scannedText) times(c Clause) (n uint32) {
	switch {
	case len(c.Terms) > 1:
		all := t.plain
		for i := range all {
			if i+len(c.Terms) <= len(all) && slices.Equal(all[i:i+len(c.Terms)], c.Terms) {
				n++
			}
		}
	case c.Prefix:
		for word, times := range t.words {
			if strings.HasPrefix(word, c.Terms[0]) || slices.Contains(c.Unaccented, word) {
				n += times
			}
		}
	default:
		for term := range strings.SplitSeq(c.Terms[0], unionSeparator) {
			n += t.words[term]
		}
	}
	return n
}

// scannedTerm is a clause in one form.
type scannedTerm struct {
	Clause
	n      int
	weight float64
	times  []uint32 // in each text
}

func (p *fullScan) term(c Clause) scannedTerm {
	t := scannedTerm{Clause: c}
	for i := range p.texts {
		times := p.texts[i].times(c)
		t.times = append(t.times, times)
		if times > 0 {
			t.n++
		}
	}
	t.weight = p.weight(c, t.n)
	return t
}

func (p *fullScan) weight(c Clause, n int) float64 {
	all := float64(len(p.texts))
	count := min(float64(n), all)
	weight := math.Log(1+(all-count+0.5)/(count+0.5)) * (k1 + 1) * float64(c.Times)
	if c.StopWord {
		weight *= stopWordWeight
	}
	return weight
}

// terms returns a clause in all forms that count.
func (p *fullScan) terms(c Clause) []scannedTerm {
	first := p.term(c)
	for !c.Prefix && first.n == 0 && len(c.Unaccented) > 0 {
		c.Terms, c.Unaccented = c.Unaccented[:1], c.Unaccented[1:]
		first = p.term(c)
	}
	terms := []scannedTerm{first}
	if c.operator() || c.StopWord {
		return terms
	}
	form := func(word string) scannedTerm {
		other := c
		other.Terms, other.Unaccented = []string{word}, nil
		return p.term(other)
	}
	for _, bare := range c.Unaccented {
		if also := form(bare); first.n > 0 && also.n > first.n {
			terms = append(terms, also)
		}
	}
	for i := range terms {
		terms[i].weight /= float64(len(terms))
	}
	if c.OtherForms == "" {
		return terms
	}
	also := form(c.OtherForms)
	if also.n == 0 {
		return terms
	}
	also.weight = p.weight(c, also.n+first.n)
	if first.n == 0 {
		return []scannedTerm{also}
	}
	for i := range terms {
		terms[i].weight *= also.weight / first.weight
	}
	also.weight *= inflectionWeight
	return append(terms, also)
}

// search returns all hits, by number.
func (p *fullScan) search(q *Query) (hits []Hit) {
	var terms []scannedTerm
	for _, c := range q.Clauses {
		terms = append(terms, p.terms(c)...)
	}
	slices.SortStableFunc(terms, func(a, b scannedTerm) int {
		turn := func(t scannedTerm) int {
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
				spared = spared || t.OverridesNot
				score += float64(t.weight * f / (f + float64(k1*(1-b)) + float64(k1*b/p.average*float64(text.length))))
			}
		}
		if !out && score > 0 {
			hits = append(hits, Hit{text.number, score})
		}
	}
	return hits
}

// Pruning must not change the result: hits and scores equal those of a full scan, bit for bit.
func TestTopHitsEqualAFullScan(t *testing.T) {
	testenv.Long(t)
	a, err := New(Standard)
	if err != nil {
		t.Fatal(err)
	}
	vocabulary := strings.Fields(`the and cat cats dog dogs café cafe naïve read-only 10 v1.2 snippet snippets index
		snip ls -la x y z fish bird birds tree trees stone river fishing fished fishes indexed`)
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

		// The parts have numbers from several blocks, and some texts were removed.
		p := &fullScan{}
		ix := &Index{Analyzer: a, Tombstones: NewTombstones(), Position: 10}
		contents := map[uint64]string{}
		number := r.Uint64N(3 * blockSize)
		signatures := map[uint64]*PhraseSignatures{} // some texts have none
		made := &PhraseSignatures{First: number}
		spread, size := 1+r.Uint64N(200), 400
		if seed%4 == 0 { // the common terms have dense blocks
			spread, size = 1+r.Uint64N(16), 4000
		}
		words, known := 0, NewVocabulary(Standard)
		ix.Vocabulary = func() (*Vocabulary, error) { return known, nil }
		for range 1 + r.IntN(4) {
			d := NewDelta(number)
			for range r.IntN(size) {
				number += 1 + r.Uint64N(spread)
				text := scannedText{number: number, content: some(12), words: map[string]uint32{}}
				_, list := a.AppendTokens(nil, "", text.content)
				d.Add(number, r.Uint32N(3), list)
				contents[number] = text.content
				switch r.IntN(3) {
				case 0:
					made.Add(number, list)
					signatures[number] = made
				case 1:
					signatures[number] = d.Signatures()
				}
				if r.IntN(5) == 0 {
					ix.Tombstones.Mark(number, 5+r.Uint64N(10))
					if ix.Tombstones.Has(number, ix.Position) {
						continue
					}
				}
				list.Each(func(word []byte, times uint32) { text.words[string(word)] += times })
				a.Each(text.content, func(w Token) {
					if w.Kind == Plain {
						text.plain = append(text.plain, string(w.Text))
					}
				})
				text.length = list.Count
				words += list.Count
				p.texts = append(p.texts, text)
			}
			number++
			ix.Parts = append(ix.Parts, whole(d))
			known.AddDelta(d, 0)
		}
		ix.Text = func(number uint64) (string, error) { return contents[number], nil }
		ix.Signatures = func(number uint64) *PhraseSignatures { return signatures[number] }
		ix.Snippets, ix.Tokens = uint64(len(p.texts)), uint64(words)
		p.average = 1
		if words > 0 {
			p.average = float64(words) / float64(len(p.texts))
		}

		for range 40 {
			var query []string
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
				query = append(query, word)
			}
			q := parsed(t, ix, strings.Join(query, " "))
			all := p.search(q)
			checkConditions(t, p, ix, q, fmt.Sprintf("seed %d: %q", seed, query))
			checkSearch(t, r, ix, q, all, fmt.Sprintf("seed %d: %q", seed, query))
		}
	}
}

// checkConditions compares the conditions of a query with the hits that it has with a further word of all texts.
func checkConditions(t *testing.T, p *fullScan, ix *Index, q *Query, what string) {
	t.Helper()
	conditions, err := ix.Conditions(t.Context(), q)
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	anyWord := Clause{Terms: []string{""}, Prefix: true, Times: 1}
	hits := p.search(&Query{Clauses: append(slices.Clone(q.Clauses), anyWord)})
	for _, text := range p.texts {
		want := len(hits) > 0 && hits[0].Number == text.number
		if want {
			hits = hits[1:]
		}
		if conditions.Hold(text.number) != want {
			t.Fatalf("%s: the conditions hold for %q: %v, want %v", what, text.content, !want, want)
		}
	}
}

// checkSearch compares the best hits of an index with all hits, by number.
func checkSearch(t *testing.T, r *rand.Rand, ix *Index, q *Query, all []Hit, what string) {
	t.Helper()
	ix.Only, ix.Filter, ix.AlwaysScored = nil, nil, nil
	from, _ := ix.Parts[0].Numbers()
	_, to := ix.Parts[len(ix.Parts)-1].Numbers()
	if r.IntN(3) == 0 {
		ix.Only = someNumbers(r, from, to, all)
		all = slices.DeleteFunc(all, func(h Hit) bool {
			_, found := slices.BinarySearch(ix.Only, h.Number)
			return !found
		})
	}
	if r.IntN(3) == 0 {
		from, to := from+r.Uint64N(1+(to-from)/4), to-r.Uint64N(1+(to-from)/4)
		ix.Filter = bitset.New(from, to)
		for _, number := range someNumbers(r, from, to, all) {
			ix.Filter.Add(number)
		}
		all = slices.DeleteFunc(all, func(h Hit) bool { return !ix.Filter.Has(h.Number) })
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
				ix.AlwaysScored = append(ix.AlwaysScored, h.Number)
			}
		}
	}

	// Snippets that don't match or don't pass the filter must not be found, even if their scores are requested.
	for range 5 {
		number := from + r.Uint64N(to-from+1)
		if at, found := slices.BinarySearch(ix.AlwaysScored, number); !found {
			ix.AlwaysScored = slices.Insert(ix.AlwaysScored, at, number)
		}
	}

	got := map[uint64]float64{}
	s := ix.begin(t.Context())
	defer s.end()
	if r.IntN(4) == 0 {
		s.maxKept = 1 + r.IntN(300) // some lists are read again
	}
	err := s.run(q, want, func(hits []Hit) {
		for _, h := range hits {
			if _, twice := got[h.Number]; twice {
				t.Fatalf("%s: the snippet %d is found twice", what, h.Number)
			}
			got[h.Number] = h.Score
		}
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
	for number, score := range got { // other hits may be reported too
		if i := slices.IndexFunc(all, func(h Hit) bool { return h.Number == number }); i < 0 || all[i].Score != score {
			t.Fatalf("%s: the snippet %d is found with the score %v", what, number, score)
		}
	}
}

// someNumbers returns sorted numbers in [from, to) for a filter, which may be selective or broad. They include some of
// the hits.
func someNumbers(r *rand.Rand, from, to uint64, hits []Hit) []uint64 {
	numbers := []uint64{}
	oneIn := 1 + r.IntN(8)
	for _, h := range hits {
		if h.Number >= from && h.Number < to && r.IntN(oneIn) == 0 {
			numbers = append(numbers, h.Number)
		}
	}
	gap := uint64(8) << r.IntN(12)
	for number := from + r.Uint64N(gap); number < to; number += 1 + r.Uint64N(gap) {
		numbers = append(numbers, number)
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}

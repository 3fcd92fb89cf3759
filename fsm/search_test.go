package fsm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// searchWorld changes a collection at random, and compares searches with ones that read the
// whole collection.
type searchWorld struct {
	*machine
	r      *rand.Rand
	rounds int
	twin   *follower
	// undecided searches have scores that are too close to compare the order.
	checked, undecided int
}

const worldDimension = 12

// worldVectorBytes is about half of what a world's vectors need in memory. Those of one
// owner fit, but not all, so owners evict each other.
const worldVectorBytes = 8_000

var worldWords = strings.Fields("the a file read line by and reader write writer buffer raft log entry " +
	"quorum vote term follower leader snapshot index commit")

func (w *searchWorld) text() string {
	var words []string
	for range 1 + w.r.IntN(12) {
		words = append(words, worldWords[min(w.r.IntN(len(worldWords)), w.r.IntN(len(worldWords)))])
	}
	return strings.Join(words, " ")
}

// title returns a title that some documents share, or none.
func (w *searchWorld) title() string {
	first := w.r.IntN(len(worldWords))
	return strings.Join(worldWords[first:min(first+w.r.IntN(4), len(worldWords))], " ")
}

func (w *searchWorld) vector() []byte {
	values := make([]float32, worldDimension)
	for i := range values {
		values[i] = float32(w.r.NormFloat64())
	}
	values[w.r.IntN(3)] += 3
	return snippet.VectorOf(values).Normalize()
}

func (w *searchWorld) input() *command.SnippetInput {
	s := text(w.text())
	if w.r.IntN(4) > 0 {
		s.Vector, s.Model = w.vector(), "m"
	}
	return s
}

func (w *searchWorld) id() string { return fmt.Sprint("d", w.r.IntN(150)) }

// change applies one random entry.
func (w *searchWorld) change() {
	var list []*command.Command
	for range 1 + w.r.IntN(6) {
		var m *command.Mutation
		switch w.r.IntN(13) {
		case 0:
			m = deleteDoc(w.id())
		case 1:
			m = deleteSnip(w.id(), w.r.Uint32N(4))
		case 2:
			m = putSnip(w.id(), w.r.Uint32N(4), w.input())
		case 3:
			m = patchDoc(w.id(), w.title(), fmt.Sprintf(`{"year":%d}`, 2020+w.r.IntN(5)))
		case 4:
			m = embed(w.id(), worldDimension)
			m.GetPutEmbeddings().Embeddings = []*command.EmbeddingInput{{Index: w.r.Uint32N(3), Vector: w.vector()}}
		case 12: // the vector of a text that may be gone
			m = setVectors(1, worldDimension, w.r.Uint64N(6*w.index+1))
			m.GetSetVectors().Vectors[0].Vector = w.vector()
		case 5:
			if w.r.IntN(10) == 0 {
				m = deleteOwner(fmt.Sprint("o", w.r.IntN(3)))
				break
			}
			fallthrough
		default:
			id := w.id()
			m = putDoc(id)
			if owner := len(id) % 4; owner > 0 {
				m = ownedDoc(id, fmt.Sprint("o", id[len(id)-1]%3))
			}
			p := m.GetPutDocument()
			p.Title = w.title()
			for range w.r.IntN(5) {
				p.Snippets = append(p.Snippets, w.input())
			}
			lang := []string{"en", "de"}[w.r.IntN(2)]
			p.Metadata = fmt.Appendf(nil, `{"lang":%q,"year":%d}`, lang, 2020+w.r.IntN(5))
		}
		list = append(list, mutation(m))
	}
	w.both(list...)
}

// both applies an entry here and later, in catchUp, to the twin.
func (w *searchWorld) both(list ...*command.Command) {
	w.tb.Helper()
	w.apply(list...)
	w.twin.behind = append(w.twin.behind,
		&raft.Log{Index: w.index, Term: w.term, Type: raft.LogCommand, Data: entryOf(w.tb, list...)})
}

// storedSnippet is a snippet in the state.
type storedSnippet struct {
	doc    snippet.Document
	index  int
	number uint64
	text   string
	words  []string
	title  []string
	v      snippet.Vector
}

func (w *searchWorld) all() []storedSnippet {
	w.tb.Helper()
	v, err := w.store.View()
	must(w.tb, err)
	defer v.Close()
	c, err := v.Collection("c")
	if err != nil || c == nil {
		w.tb.Fatal(c, err)
	}
	page, err := v.Documents(context.Background(), c.ID, snippet.ListQuery{Limit: snippet.MaxPage})
	must(w.tb, err)
	var list []storedSnippet
	for _, d := range page.Documents {
		snippets, err := v.Snippets(context.Background(), c.ID, &d, 0, 0, true)
		must(w.tb, err)
		for _, s := range snippets {
			list = append(list, storedSnippet{d, s.Index, s.Number, s.Content, strings.Fields(s.Content),
				strings.Fields(d.Title), s.Vector})
		}
	}
	return list
}

// expected is a hit that a search must have. A score is NaN if the snippet has none.
type expected struct {
	storedSnippet
	score, text, similarity float64
	// counts are the numbers of words from which the text's score is computed.
	counts string
}

// clause is a part of a query.
type clause struct {
	words             []string
	prefix, must, not bool
	times             float64 // how often it is in the query
}

func (c clause) String() string {
	text := strings.Join(c.words, " ")
	switch {
	case len(c.words) > 1:
		text = `"` + text + `"`
	case c.prefix:
		text += "*"
	}
	if c.must {
		return "+" + text
	}
	if c.not {
		return "-" + text
	}
	return text
}

// count returns how often the clause occurs in a text.
func (c clause) count(words []string) (n float64) {
	for i := range words {
		if c.prefix && strings.HasPrefix(words[i], c.words[0]) ||
			!c.prefix && i+len(c.words) <= len(words) && slices.Equal(words[i:i+len(c.words)], c.words) {
			n++
		}
	}
	return n
}

// searchFor is a search with the clauses of its text.
type searchFor struct {
	snippet.Search
	clauses []clause
	// highest is the score that no text reaches, and embedded the share of the snippets that have a vector.
	highest, embedded float64
	snippets          float64
	// close is true if two scores are so close that rounding may decide their order.
	close bool
}

// rankText returns each snippet's score for the text, or NaN, and the counts behind it.
func (q *searchFor) rankText(scope []storedSnippet) ([]float64, []string) {
	total, made := 0.0, make([]string, len(scope))
	for _, s := range scope {
		total += float64(len(s.words))
	}
	scores, found := make([]float64, len(scope)), make([]bool, len(scope))
	for _, c := range q.clauses {
		counts, n := make([]float64, len(scope)), 0.0
		for i, s := range scope {
			times := 2.0
			if len(s.title) <= len(s.words) && slices.Equal(s.words[:len(s.title)], s.title) {
				times = 1 // the text has the title, too
			}
			if counts[i] = c.count(s.words) + times*c.count(s.title); counts[i] > 0 {
				n++
			}
		}
		if len(c.words) == 1 && !c.prefix && !c.must && !c.not &&
			slices.Contains([]string{"the", "a", "by", "and"}, c.words[0]) {
			c.times *= 0.5
		}
		idf := math.Log(1 + (float64(len(scope))-n+0.5)/(n+0.5))
		if !c.not {
			q.highest += c.times * idf * 2.2
		}
		for i, f := range counts {
			length := float64(len(scope[i].words))
			made[i] += fmt.Sprint(f, "/", length, " ")
			switch {
			case c.must && f == 0 || c.not && f > 0:
				scores[i] = math.NaN()
			case !c.not && f > 0:
				found[i] = true
				scores[i] += c.times * idf * f * 2.2 / (f + 1.2*(0.25+0.75*length*float64(len(scope))/total))
			}
		}
	}
	for i := range scores {
		if !found[i] {
			scores[i] = math.NaN()
		}
	}
	return scores, made
}

// sorted returns the hits with a score, the best first.
func (q *searchFor) sorted(list []expected, score func(e *expected) float64) []expected {
	list = slices.DeleteFunc(slices.Clone(list), func(e expected) bool { return math.IsNaN(score(&e)) })
	slices.SortFunc(list, func(a, b expected) int {
		if x, y := score(&a), score(&b); math.Abs(x-y) > 1e-9 {
			return cmp.Compare(y, x)
		}
		q.close = q.close || a.counts != b.counts
		return cmp.Or(cmp.Compare(a.doc.ID, b.doc.ID), cmp.Compare(a.index, b.index))
	})
	return list
}

// fuse joins the best 100 hits by text and by vector, followed by the rest of the best 1,000.
func (q *searchFor) fuse(list []expected) (fused []expected) {
	type side struct {
		score  func(e *expected) float64
		weight float64
		best   []expected
		all    bool // best has all hits
		share  func(e *expected) float64
	}
	sides := []side{
		{score: func(e *expected) float64 { return e.text }, weight: 1 - *q.Alpha},
		{score: func(e *expected) float64 { return e.similarity }, weight: *q.Alpha},
	}
	taken := map[uint64]bool{}
	for _, tier := range []struct {
		depth int
		lower float64
	}{{100, 0}, {1000, 1}} {
		joined := map[uint64]bool{}
		for i := range sides {
			s := &sides[i]
			s.best = q.sorted(list, s.score)
			s.all = len(s.best) < tier.depth
			s.best = s.best[:min(len(s.best), tier.depth)]
			s.best = slices.DeleteFunc(s.best, func(e expected) bool { return !q.similar(&e) })
			s.share = q.shares(s.best, s.score)
			for _, e := range s.best {
				joined[e.number] = true
			}
		}
		list := slices.DeleteFunc(slices.Clone(list), func(e expected) bool { return !joined[e.number] })
		for i := range list {
			for _, s := range sides {
				list[i].score += s.weight * s.share(&list[i])
			}
		}
		if q.Fusion == snippet.Relative {
			q.relative(list, sides[0].best, sides[1].best, sides[0].all)
		}
		for _, e := range list {
			if !taken[e.number] {
				taken[e.number] = true
				e.score -= tier.lower
				fused = append(fused, e)
			}
		}
	}
	return fused
}

// relative scores the hits of the two lists by how far they stand out.
func (q *searchFor) relative(hits, byText, byVector []expected, allTexts bool) {
	var textFloor, vectorFloor, texts, vectors, trust, highest float64
	near := q.embedded
	if len(byText) > 0 {
		if !allTexts {
			textFloor = byText[len(byText)-1].text
		}
		best := byText[0].text - textFloor
		trust = 0.75 * math.Sqrt(best/q.highest*best/math.Log(1+2*q.snippets))
	}
	perfect := 1.0
	margin := func(similarity float64) float64 { return (similarity - vectorFloor) / (perfect - similarity) }
	if len(byVector) > 0 {
		best := byVector[0].similarity
		vectorFloor = byVector[len(byVector)-1].similarity
		perfect = max(1, best+(best-vectorFloor)/2)
		near *= margin(best)
	}
	for _, e := range byText {
		texts += math.Pow(e.text-textFloor, 2)
	}
	for _, e := range byVector {
		vectors += math.Pow(margin(e.similarity), 2)
	}
	for i := range hits {
		e := &hits[i]
		var t, v float64
		if e.text > textFloor {
			t = math.Pow(e.text-textFloor, 2) / texts
		}
		if e.similarity > vectorFloor {
			v = math.Pow(margin(e.similarity), 2) / vectors
		} else if math.IsNaN(e.similarity) {
			v = t
		}
		e.score = (1-*q.Alpha)*trust*t + *q.Alpha*near*v
	}
	addContext(hits)
	for _, e := range hits {
		highest = max(highest, e.score)
	}
	for i := range hits {
		if highest > 0 {
			hits[i].score /= highest
		}
	}
}

// addContext gives each of the best 100 hits a fifth of the scores of its four neighbours that are among the best 20.
func addContext(hits []expected) {
	before := slices.Clone(hits)
	among := func(e expected, best int) bool {
		for _, other := range before {
			if other.score >= e.score {
				best--
			}
		}
		return best >= 0
	}
	for i, e := range before {
		for _, other := range before {
			apart := max(e.index-other.index, other.index-e.index)
			if other.doc.ID == e.doc.ID && (apart == 1 || apart == 2) && among(e, 100) && among(other, 20) {
				hits[i].score += other.score / 5
			}
		}
	}
}

// shares returns what a side with these best hits adds to a score.
func (q *searchFor) shares(best []expected, score func(e *expected) float64) func(e *expected) float64 {
	if len(best) == 0 {
		return func(*expected) float64 { return 0 }
	}
	low, high, mean, variance := score(&best[len(best)-1]), score(&best[0]), 0.0, 0.0
	for i := range best {
		mean += score(&best[i]) / float64(len(best))
	}
	for i := range best {
		variance += math.Pow(score(&best[i])-mean, 2) / float64(len(best))
	}
	if q.Fusion == snippet.DBSF {
		low, high = mean-3*math.Sqrt(variance), mean+3*math.Sqrt(variance)
	}
	return func(e *expected) float64 {
		switch {
		case q.Fusion == snippet.RRF:
			rank := slices.IndexFunc(best, func(b expected) bool { return b.number == e.number })
			if rank < 0 {
				return 0
			}
			return 2 / float64(60+rank+1)
		case math.IsNaN(score(e)):
			return 0
		case high > low:
			return min(max((score(e)-low)/(high-low), 0), 1)
		}
		return 0.5
	}
}

// similar reports whether a hit has the minimum similarity, or no vector.
func (q *searchFor) similar(e *expected) bool {
	return q.MinSimilarity == nil || math.IsNaN(e.similarity) || e.similarity >= *q.MinSimilarity
}

// meetsOperators reports whether a snippet has all that the query requires, and nothing that it excludes.
func (q *searchFor) meetsOperators(s storedSnippet) bool {
	return !slices.ContainsFunc(q.clauses, func(c clause) bool {
		occurs := c.count(s.words)+c.count(s.title) > 0
		return c.must && !occurs || c.not && occurs
	})
}

// bruteForce searches by reading everything.
func bruteForce(all []storedSnippet, q *searchFor) []expected {
	var scope []storedSnippet
	for _, s := range all {
		if len(q.Owners) == 0 || slices.Contains(q.Owners, s.doc.Owner) {
			scope = append(scope, s)
		}
	}
	q.highest, q.embedded, q.snippets = 0, 0, float64(len(scope))
	texts, made := q.rankText(scope)
	var found []expected
	for i, s := range scope {
		e := expected{storedSnippet: s, text: math.NaN(), similarity: math.NaN(), counts: made[i]}
		if q.Mode != snippet.ByVector {
			e.text = texts[i]
		}
		if len(s.v) > 0 {
			q.embedded += 1 / float64(len(scope))
		}
		if len(q.Vector) > 0 && len(s.v) > 0 {
			e.similarity = cosine(s.v, q.Vector)
		}
		if q.Mode == snippet.Hybrid && !q.meetsOperators(s) {
			continue
		}
		if (q.Mode == snippet.Hybrid || q.similar(&e)) && q.Filter.Matches(s.doc.Metadata) {
			found = append(found, e)
		}
	}
	switch q.Mode {
	case snippet.ByText:
		found = slices.DeleteFunc(found, func(e expected) bool { return math.IsNaN(e.text) })
		for i := range found {
			found[i].score = found[i].text
		}
	case snippet.ByVector:
		found = slices.DeleteFunc(found, func(e expected) bool { return math.IsNaN(e.similarity) })
		for i := range found {
			found[i].score = found[i].similarity
		}
	default:
		found = q.fuse(found)
	}
	found = q.sorted(found, func(e *expected) float64 { return e.score })
	if q.OneADocument {
		seen := map[string]bool{}
		found = slices.DeleteFunc(found, func(e expected) bool {
			again := seen[e.doc.ID]
			seen[e.doc.ID] = true
			return again
		})
	}
	if q.Diversity > 0 {
		var blocks []expected
		for block := range slices.Chunk(found, 100) {
			blocks = append(blocks, q.diversify(block)...)
		}
		found = blocks
	}
	return found[min(q.Offset, len(found)):min(q.Offset+q.Limit, len(found))]
}

func cosine(a, b snippet.Vector) float64 {
	var product, x, y float64
	for i := range min(a.Dimension(), b.Dimension()) {
		p, q := float64(a.At(i)), float64(b.At(i))
		product, x, y = product+p*q, x+p*p, y+q*q
	}
	return product / math.Sqrt(x*y)
}

// diversify orders the hits: the next one is always relevant and unlike those before it.
func (q *searchFor) diversify(rest []expected) (taken []expected) {
	low, high := math.Inf(1), math.Inf(-1)
	for _, e := range rest {
		low, high = min(low, e.score), max(high, e.score)
	}
	low = min(low, 0)
	rest = slices.Clone(rest)
	for len(rest) > 0 {
		best, most := 0, math.Inf(-1)
		for i, e := range rest {
			relevance, like := e.score, math.Inf(-1)
			if q.Mode != snippet.ByVector {
				relevance = (e.score - low) / (high - low)
			}
			for _, t := range taken {
				if len(e.v) > 0 && len(t.v) > 0 {
					like = max(like, cosine(e.v, t.v))
				} else {
					like = max(like, 0)
				}
			}
			worth := (1 - q.Diversity) * relevance
			if len(taken) > 0 {
				worth -= q.Diversity * like
			}
			if worth > most+1e-12 {
				best, most = i, worth
			}
		}
		taken = append(taken, rest[best])
		rest = slices.Delete(rest, best, best+1)
	}
	return taken
}

// query returns a random search.
func (w *searchWorld) query() *searchFor {
	q := &searchFor{Limit: 1 + w.r.IntN(20), Offset: w.r.IntN(2) * w.r.IntN(30),
		Syntax: snippet.Operators,
		Mode:   []snippet.Mode{snippet.ByText, snippet.ByVector, snippet.Hybrid}[w.r.IntN(3)]}
	word := func() string { return worldWords[min(w.r.IntN(len(worldWords)), w.r.IntN(len(worldWords)))] }
	seen := map[string]int{} // indexes in q.clauses
	for range 1 + w.r.IntN(4) {
		c := clause{words: []string{word()}}
		switch w.r.IntN(8) {
		case 0:
			c.words = append(c.words, word())
		case 1:
			c.words[0], c.prefix = c.words[0][:1], true
		}
		c.must, c.not = w.r.IntN(6) == 0, w.r.IntN(8) == 0
		c.not = c.not && !c.must
		q.Text += c.String() + " "
		add := []clause{c}
		if len(c.words) > 1 && !c.must && !c.not {
			for _, word := range c.words {
				add = append(add, clause{words: []string{word}})
			}
		}
		for _, c := range add {
			text := c.String()
			if at, again := seen[text]; again {
				q.clauses[at].times++
				continue
			}
			c.times = 1
			seen[text] = len(q.clauses)
			q.clauses = append(q.clauses, c)
		}
	}
	q.Vector = w.vector()
	for range w.r.IntN(4) {
		q.Owners = append(q.Owners, snippet.Owner{Type: "agent", ID: fmt.Sprint("o", w.r.IntN(4))})
	}
	if w.r.IntN(3) == 0 {
		form := []string{
			`{"lang":"en","year":{"$gte":%d}}`, `{"year":{"$in":[2020,%d]}}`, `{"year":{"$ne":%d}}`,
			`{"$or":[{"lang":"de"},{"year":{"$lt":%d}}]}`,
		}[w.r.IntN(4)]
		var err error
		q.Filter, err = snippet.ParseFilter("filter", fmt.Appendf(nil, form, 2020+w.r.IntN(6)))
		must(w.tb, err)
	}
	if w.r.IntN(4) == 0 && q.Mode != snippet.ByText {
		least := w.r.Float64()
		q.MinSimilarity = &least
	}
	q.OneADocument = w.r.IntN(3) == 0
	if w.r.IntN(4) == 0 {
		q.Diversity = 0.1 + 0.6*w.r.Float64()
	}
	if q.Mode == snippet.Hybrid {
		q.Fusion = []snippet.Fusion{snippet.RRF, snippet.DBSF, snippet.Relative}[w.r.IntN(3)]
		alpha := w.r.Float64()
		q.Alpha = &alpha
	}
	return q
}

func (w *searchWorld) check() {
	w.tb.Helper()
	all := w.all()
	w.twin.catchUp()
	for range 12 {
		q := w.query()
		got, at := w.search(q)
		if at != w.index {
			w.tb.Fatalf("the search saw index %d, want %d", at, w.index)
		}
		w.compare(all, q, got)
		w.comparePages(q, got)
		if other, at := w.twin.search(q); at != w.index || !reflect.DeepEqual(got, other) {
			w.tb.Fatalf("round %d: another machine at %d answers %+v, not %+v", w.rounds, at, other, got)
		}
	}
}

// comparePages compares a page with the same part of the whole answer.
func (w *searchWorld) comparePages(q *searchFor, page *snippet.SearchResult) {
	w.tb.Helper()
	whole := *q
	whole.Offset, whole.Limit = 0, snippet.MaxHits
	all, _ := w.search(&whole)
	from, to := min(q.Offset, len(all.Hits)), min(q.Offset+q.Limit, len(all.Hits))
	if !slices.EqualFunc(page.Hits, all.Hits[from:to], func(a, b snippet.Hit) bool { return reflect.DeepEqual(a, b) }) {
		w.tb.Fatalf("round %d: %s search for %q with %s: hits %d to %d differ between a page and the whole answer",
			w.rounds, q.Mode, q.Text, q.Fusion, from, to)
	}
}

func (m *machine) search(q *searchFor) (*snippet.SearchResult, uint64) {
	m.tb.Helper()
	copied := q.Search
	must(m.tb, copied.Normalize())
	got, at, err := m.store.Search(context.Background(), "c", &copied)
	if err != nil {
		m.tb.Errorf("search for %q: %v", q.Text, err)
		return &snippet.SearchResult{}, at.Index
	}
	return got, at.Index
}

func (w *searchWorld) compare(all []storedSnippet, q *searchFor, got *snippet.SearchResult) {
	w.tb.Helper()
	want := bruteForce(all, q)
	if w.checked++; q.close {
		w.undecided++
		return
	}
	if diff := differ(got.Hits, want); diff != "" {
		w.tb.Fatalf("round %d, %d snippets: %s search for %q, owners %v, filter %t, limit %d, offset %d, one a "+
			"document %t, diversity %v, %s, least %v: %s",
			w.rounds, len(all), q.Mode, q.Text, q.Owners, q.Filter != nil, q.Limit, q.Offset, q.OneADocument, q.Diversity,
			q.Fusion, q.MinSimilarity != nil, diff)
	}
}

func differ(got []snippet.Hit, want []expected) string {
	same := func(g *float64, e float64) bool {
		return g == nil && math.IsNaN(e) || g != nil && math.Abs(*g-e) < 1e-6
	}
	for i := range min(len(got), len(want)) {
		g, e := got[i], want[i]
		if g.Document.ID != e.doc.ID || g.Index != e.index || g.Content != e.storedSnippet.text ||
			!same(&g.Score, e.score) {
			return fmt.Sprintf("hit %d is %s/%d with %v, not %s/%d with %v",
				i, g.Document.ID, g.Index, g.Score, e.doc.ID, e.index, e.score)
		}
		if !same(g.Similarity, e.similarity) || !same(g.TextScore, e.text) {
			return fmt.Sprintf("hit %d has other scores than %v and %v", i, e.text, e.similarity)
		}
	}
	if len(got) != len(want) {
		return fmt.Sprintf("%d hits, not %d", len(got), len(want))
	}
	return ""
}

// follower is a machine that gets the same entries in other batches, so its text index has
// other segments.
type follower struct {
	*machine
	behind []*raft.Log
}

func (f *follower) catchUp() {
	f.tb.Helper()
	f.f.ApplyBatch(f.behind)
	if f.behind = nil; f.fatal != nil {
		f.tb.Fatal(f.fatal)
	}
}

// reindex rebuilds the text index while changes and searches go on. Both analyzers find the
// same words in these texts.
func (w *searchWorld) reindex() {
	analyzer := []string{"standard", "cjk"}[w.r.IntN(2)]
	w.both(mutation(putColl(&command.PutCollection{Analyzer: &analyzer, Reindex: true})))
}

// newSearchWorld returns a world with small segments and a twin with default options.
func newSearchWorld(t *testing.T, seed uint64) *searchWorld {
	t.Helper()
	shared := sharedFor(t)
	w := &searchWorld{
		machine: machineIn(t, t.TempDir(), shared),
		r:       rand.New(rand.NewPCG(seed, 7)),
	}
	w.options.SegmentSnippets = 40
	w.options.LargeOwnerSnippets = 25 // the owners grow beyond that, and fall below it when they are deleted
	w.options.VectorBytes = worldVectorBytes
	w.twin = &follower{machine: machineIn(t, t.TempDir(), shared)}
	w.open()
	w.twin.open()
	t.Cleanup(func() {
		w.close()
		w.twin.close()
		if w.undecided > w.checked/4 {
			t.Errorf("%d of %d searches could not be compared", w.undecided, w.checked)
		}
	})
	w.both(mutation(putDoc("d0", w.input())))
	return w
}

// TestSearchEqualsBruteForce changes documents in every way, with restarts and restores in
// between.
func TestSearchEqualsBruteForce(t *testing.T) {
	t.Parallel()
	seeds, rounds := uint64(3), 150
	if testing.Short() {
		seeds, rounds = 1, 50
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			w := newSearchWorld(t, seed)
			for w.rounds = range rounds {
				w.change()
				if w.rounds%5 == 4 {
					w.check()
				}
				switch w.r.IntN(40) {
				case 0:
					w.close()
					w.open()
					w.check()
				case 1:
					must(t, w.restoreOwn(w.snapshot()))
					w.check()
				case 2, 3:
					w.reindex()
				}
			}
			w.verified()
		})
	}
}

// A search sees the state of the index that it returns, whatever is committed, merged,
// reindexed or restored meanwhile.
func TestSearchesDuringCommits(t *testing.T) {
	testenv.Long(t)
	const searchers, rounds, most = 2, 150, 400
	type answer struct {
		q   *searchFor
		got *snippet.SearchResult
		at  uint64
	}
	w := newSearchWorld(t, 11)
	states := map[uint64][]storedSnippet{w.index: w.all()}
	var answers [searchers][]answer
	var wg sync.WaitGroup
	done := make(chan struct{})
	for i := range searchers {
		own := &searchWorld{machine: w.machine, r: rand.New(rand.NewPCG(uint64(i), 12))}
		wg.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				q := own.query()
				got, at := own.search(q)
				if a := (answer{q, got, at}); len(answers[i]) < most {
					answers[i] = append(answers[i], a)
				} else {
					answers[i][own.r.IntN(most)] = a
				}
			}
		})
	}
	wg.Go(func() {
		for {
			select {
			case <-done:
				return
			default:
				verifyDuringCommits(t, w.store)
			}
		}
	})
	for round := range rounds {
		w.change()
		states[w.index] = w.all()
		switch round % 50 {
		case 20:
			w.reindex()
			states[w.index] = w.all()
		case 40:
			if err := w.restoreOwn(w.snapshot()); err != nil {
				t.Error(err)
			}
		}
	}
	close(done)
	wg.Wait()
	for _, list := range answers {
		for _, a := range list {
			if states[a.at] == nil {
				t.Fatalf("a search saw index %d, which never was the state's", a.at)
			}
			w.compare(states[a.at], a.q, a.got)
		}
	}
}

// 4,000 documents have the same score for a word. What a filter matches must be found wherever
// it ranks, also if each condition alone matches many. Pages must neither repeat nor skip a hit.
func TestFiltersOfManyEqualHits(t *testing.T) {
	m := newMachine(t)
	w := &searchWorld{machine: m, r: rand.New(rand.NewPCG(1, 7))}
	const documents, rare = 4_000, 400
	for from := 0; from < documents; from += 500 {
		var list []*command.Mutation
		for i := from; i < from+500; i++ {
			d := ownedDoc(fmt.Sprintf("d%04d", i), "o", text(fmt.Sprintf("common text %d", i)))
			p := d.GetPutDocument()
			p.Snippets[0].Vector, p.Snippets[0].Model = w.vector(), "m"
			p.Metadata = fmt.Appendf(nil, `{"low":%t,"n":%d,"odd":%t}`, i%2 == 0 || i%rare == 7, i%rare, i%2 == 1)
			list = append(list, d)
		}
		if r := m.one(batchOf(list...)); !r.GetOutcome().Applied() {
			t.Fatal(show(r))
		}
	}
	queries := func(form string) []*searchFor {
		filter, err := snippet.ParseFilter("filter", []byte(form))
		must(t, err)
		owners := []snippet.Owner{{Type: "agent", ID: "o"}}
		return []*searchFor{
			{Filter: filter, Limit: 20, Text: "common", Owners: owners},
			{Filter: filter, Limit: 20, Vector: w.vector()},
			{Filter: filter, Limit: 20, Text: "common", Vector: w.vector(), Owners: owners},
		}
	}
	for _, form := range []string{`{"n":7}`, `{"low":true,"odd":true}`, `{"n":{"$not":{"$ne":7}}}`} {
		for _, q := range queries(form) {
			result, _ := m.search(q)
			if len(result.Hits) != documents/rare {
				t.Errorf("a search for %q with %s finds %d documents, want %d", q.Text, form,
					len(result.Hits), documents/rare)
			}
			for i, hit := range result.Hits {
				if string(hit.Document.Metadata) != `{"low":true,"n":7,"odd":true}` || i > 0 && hit.Score > result.Hits[i-1].Score {
					t.Errorf("hit %d of a search for %q is %s with %s and %v", i, q.Text, hit.Document.ID,
						hit.Document.Metadata, hit.Score)
				}
			}
		}
	}
	for _, q := range queries(`{"odd":true}`) {
		for q.Offset = 0; q.Offset < snippet.MaxHits; q.Offset += 140 {
			page, _ := m.search(q)
			w.comparePages(q, page)
		}
	}
}

func verifyDuringCommits(t *testing.T, store *storage.Store) {
	t.Helper()
	v, err := store.View()
	if err != nil {
		t.Error(err)
		return
	}
	defer v.Close()
	if r, err := v.Verify(context.Background(), storage.VerifyOptions{}); err != nil || !r.OK() {
		t.Errorf("the verification during commits: %+v, %v", r, err)
	}
}

// Words of other owners don't count towards the limit of a prefix.
func TestPrefixLimitCountsWordsOfTheSearchedOwners(t *testing.T) {
	m := newMachine(t)
	var many []*command.SnippetInput
	for from := 0; from < 12_000; from += 1_000 {
		var words strings.Builder
		for i := range 1_000 {
			fmt.Fprintf(&words, "a%d ", from+i)
		}
		many = append(many, text(words.String()))
	}
	m.must(ownedDoc("d1", "o1", many...), ownedDoc("d2", "o2", text("apple")), ownedDoc("d3", "o3", many...),
		deleteDoc("d3"), ownedDoc("d4", "o3", text("ant")))
	search := func(text string, owners ...string) (*snippet.SearchResult, error) {
		q := &snippet.Search{Text: text, Syntax: snippet.Operators}
		for _, o := range owners {
			q.Owners = append(q.Owners, snippet.Owner{Type: "agent", ID: o})
		}
		must(t, q.Normalize())
		r, _, err := m.store.Search(context.Background(), "c", q)
		return r, err
	}
	if r, err := search("+a*", "o2", "o3"); err != nil || len(r.Hits) != 2 {
		t.Errorf("two owners with a word each: %+v, %v", r, err)
	}
	var field *snippet.FieldError
	if _, err := search("+a*", "o1"); !errors.As(err, &field) || !strings.Contains(err.Error(), "10000 words") {
		t.Errorf("an owner with 12,000 words: %v", err)
	}
	if r, err := search("a* a77", "o1"); err != nil || len(r.Hits) != 1 {
		t.Errorf("a prefix that is too short, as a word: %+v, %v", r, err)
	}
}

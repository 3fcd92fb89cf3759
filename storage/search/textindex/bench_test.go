package textindex

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/search/internal/bitset"
	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

type corpus struct {
	Docs    []string `json:"docs"`
	Queries []string `json:"questions"`
}

// loadCorpus reads the JSON file that the variable TEXTS names. Without it, the corpus is 100,000 short texts and 200
// queries of 10 to 40 words, drawn from a Zipf distribution.
func loadCorpus(b *testing.B) (c corpus) {
	if path := os.Getenv("TEXTS"); path != "" {
		data, err := os.ReadFile(path)
		if err == nil {
			err = json.Unmarshal(data, &c)
		}
		if err != nil {
			b.Fatal(err)
		}
		return c
	}
	r := rand.New(rand.NewPCG(1, 1))
	zipf := rand.NewZipf(r, 1.1, 2, 100_000)
	sentence := func(words int) string {
		var s []byte
		for range words {
			for n := zipf.Uint64() + 26; n > 0; n /= 26 {
				s = append(s, 'a'+byte(n%26))
			}
			s = append(s, ' ')
		}
		return string(s)
	}
	for range 100_000 {
		c.Docs = append(c.Docs, sentence(4+r.IntN(12)))
	}
	for range 200 {
		c.Queries = append(c.Queries, sentence(10+r.IntN(31)))
	}
	return c
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// benchmarkSearch is a kind of search: parsing, reading the posting lists and ranking, without fetching the hits.
type benchmarkSearch struct {
	name     string
	queries  []string
	k        int
	owner    func(i int) snippet.Owner // nil: all owners
	filter   *bitset.Set
	cold     bool // the cache is empty before each search
	segments bool // owners have no index of their own
}

func (s *benchmarkSearch) run(b *testing.B, f *fixture) {
	search := func(i int) {
		i %= len(s.queries)
		if s.cold {
			for _, part := range f.postings.parts {
				clear(part.terms)
			}
			f.postings.bytes = f.postings.reservedBytes()
		}
		var owners []snippet.Owner
		if s.owner != nil {
			owners = []snippet.Owner{s.owner(i)}
		}
		ix, top := f.open(owners), rank.NewTop(s.k)
		ix.Filter = s.filter
		unknown, err := ix.UnknownWords(b.Context(), s.queries[i])
		f.must(err)
		q := text.ParsePlain(ix.Analyzer, text.Correct(s.queries[i], unknown))
		f.must(ix.AddForms(q))
		f.must(ix.Search(b.Context(), q, s.k, func(hits []text.Hit) {
			for _, hit := range hits {
				top.Add(rank.Scored{Number: hit.Number, Score: hit.Score})
			}
		}))
	}
	f.smallOwners.dropCollection(f.coll.ID)
	for i := range 2 * len(s.queries) { // cached spans get their skip lists in the second round
		search(i)
		for len(f.ownerFilterRequests) > 0 {
			f.must(f.buildOwnerFilter(b.Context(), <-f.ownerFilterRequests))
		}
		if !s.segments {
			f.loadOwners()
		}
	}
	b.ReportAllocs()
	f.db.gets, f.db.iterators = 0, 0
	before := cpuTime(b)
	for i := 0; b.Loop(); i++ {
		search(i)
	}
	b.ReportMetric(float64((cpuTime(b)-before).Microseconds())/float64(b.N), "cpu-µs/op")
	b.ReportMetric(float64(f.db.gets)/float64(b.N), "gets/op")
	b.ReportMetric(float64(f.db.iterators)/float64(b.N), "iterators/op")
}

// BenchmarkSearch searches a collection in which owners of 1,000 and of 100 snippets write in turn. Reads of the
// database cost next to nothing here, so the benchmark also reports their number.
func BenchmarkSearch(b *testing.B) {
	c, r := loadCorpus(b), rand.New(rand.NewPCG(2, 2))
	queries := c.Queries
	r.Shuffle(len(queries), func(i, j int) { queries[i], queries[j] = queries[j], queries[i] })
	queries = queries[:min(len(queries), 200)]
	var keywords []string // the three longest words of each query
	for _, query := range queries {
		words := strings.Fields(query)
		slices.SortStableFunc(words, func(a, b string) int { return len(b) - len(a) })
		keywords = append(keywords, strings.Join(words[:min(len(words), 3)], " "))
	}
	large := func(i int) snippet.Owner { return snippet.Owner{Type: "large", ID: fmt.Sprint(i % 50)} }
	small := func(i int) snippet.Owner { return snippet.Owner{Type: "small", ID: fmt.Sprint(i % 500)} }
	single := func(i int) snippet.Owner { return snippet.Owner{Type: "single", ID: fmt.Sprint(i * 499 % len(c.Docs))} }
	fill := func(ownerOf func(i int) snippet.Owner) *fixture {
		f, order := newFixture(b, Options{CacheBytes: 128 << 20}), r.Perm(len(c.Docs))
		for batch := range slices.Chunk(c.Docs, 1000) {
			f.add(len(batch), func(n uint64) (snippet.Owner, string) { return ownerOf(order[n]), c.Docs[n] })
		}
		return f
	}
	filter := func(percent int) *bitset.Set {
		set := bitset.New(0, uint64(len(c.Docs)))
		for _, number := range r.Perm(len(c.Docs))[:len(c.Docs)*percent/100] {
			set.Add(uint64(number))
		}
		return set
	}
	f := fill(func(i int) snippet.Owner {
		if i%2 == 0 {
			return large(i / 2)
		}
		return small(i / 2)
	})
	for _, s := range []benchmarkSearch{
		{name: "3 words, top 10", queries: keywords, k: 10},
		{name: "3 words, top 100", queries: keywords, k: 100},
		{name: "long, top 10", queries: queries, k: 10},
		{name: "long, top 100", queries: queries, k: 100},
		{name: "long, top 10, cold", queries: queries, k: 10, cold: true},
		{name: "filter 1%", queries: queries, k: 100, filter: filter(1)},
		{name: "filter 10%", queries: queries, k: 100, filter: filter(10)},
		{name: "filter 50%", queries: queries, k: 100, filter: filter(50)},
		{name: "owner of 100", queries: queries, k: 100, owner: small},
		{name: "owner of 1000", queries: queries, k: 100, owner: large},
		{name: "owner of 100, segments", queries: queries, k: 100, owner: small, segments: true},
		{name: "owner of 1000, segments", queries: queries, k: 100, owner: large, segments: true},
		{name: "owner of 100, cold", queries: queries, k: 100, owner: small, segments: true, cold: true},
	} {
		b.Run(s.name, func(b *testing.B) { s.run(b, f) })
	}
	b.Run("an owner for each snippet", func(b *testing.B) {
		f := fill(single)
		for _, s := range []benchmarkSearch{
			{name: "warm", queries: queries, k: 100, owner: single},
			{name: "cold", queries: queries, k: 100, owner: single, segments: true, cold: true},
		} {
			b.Run(s.name, func(b *testing.B) { s.run(b, f) })
		}
	})
}

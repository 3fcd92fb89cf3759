package bench

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Search is what the benchmarks of searches share. Each writes what it searches, except SearchQuestions,
// which asks an existing collection.
type Search struct {
	Target
	// Clients are the numbers of concurrent clients, one after the other.
	Clients []int
	// Duration is how long each kind of search is repeated by each of Clients.
	Duration time.Duration
	// Writers import documents at the same time.
	Writers     int
	Consistency client.Consistency
}

// SearchResult is the result of a run.
type SearchResult struct {
	Collection string `json:"collection"`
	// Writes are the imports and deletions, in their order.
	Writes   []Writing       `json:"writes,omitempty"`
	Searches []SearchSummary `json:"searches,omitempty"`
	Rankings []Ranking       `json:"rankings,omitempty"`
	Failures
}

// Writing is one phase of writes.
type Writing struct {
	What     string `json:"what"`
	Snippets int64  `json:"snippets"`
	// Seconds end when the last write is durable, and searches find it.
	Seconds   float64 `json:"seconds"`
	PerSecond float64 `json:"snippets_per_second"`
	// CPU is the CPU time of all nodes and this process per snippet, in microseconds.
	CPU float64 `json:"cpu_us_per_snippet"`
}

// SearchSummary has the searches of one kind by so many clients.
type SearchSummary struct {
	After    string `json:"after"` // what was written last
	What     string `json:"what"`
	Snippets int64  `json:"snippets"` // from which each search chose
	Clients  int    `json:"clients"`
	// Recall is the share of the nearest ten that searches found, compared with a full scan. Exact: the node
	// said of all answers that they miss nothing.
	Recall *float64 `json:"recall,omitempty"`
	Exact  bool     `json:"exact"`
	// CPU is the CPU time of all nodes and this process per search, in microseconds. Unlike the latency,
	// it hardly depends on what else the machine does.
	CPU float64 `json:"cpu_us_per_search"`
	Summary
}

// hitsWanted is the limit of every search.
const hitsWanted = 10

// searchRun is the state of a run.
type searchRun struct {
	Search
	*run
	result *SearchResult
}

// start connects, and creates the collection unless in is nil.
func (s Search) start(ctx context.Context, env *Env, in *wire.CollectionInput) (*searchRun, error) {
	base, err := connect(ctx, env, max(slices.Max(s.Clients), s.Writers), false)
	if err != nil {
		return nil, err
	}
	r := &searchRun{Search: s, run: base}
	r.collection = s.Collection
	if in != nil {
		// What an existing collection has would be found as well.
		if err := r.open(ctx, &r.Target, *in, false); err != nil {
			r.close(ctx)
			return nil, err
		}
	}
	r.result = &SearchResult{Collection: r.collection}
	return r, nil
}

func (r *searchRun) finish() (*SearchResult, error) {
	r.result.Failures = r.failures.result()
	return r.result, nil
}

// write has all writers do their part, and adds the phase to the result. part counts the snippets.
func (r *searchRun) write(
	ctx context.Context, what string, part func(ctx context.Context, count *atomic.Int64) error,
) error {
	var count atomic.Int64
	start, begin := r.usage(ctx), time.Now()
	stop := r.env.Live(func(time.Duration) string { return fmt.Sprintf("%s: %d snippets", what, count.Load()) })
	err := inParallel(ctx, r.Writers, func(ctx context.Context) error { return part(ctx, &count) })
	stop()
	if err != nil {
		return fmt.Errorf("bench: %s: %w", what, err)
	}
	took := time.Since(begin).Seconds()
	r.result.Writes = append(r.result.Writes, Writing{
		What: what, Snippets: count.Load(), Seconds: took, PerSecond: float64(count.Load()) / took,
		CPU: r.cpuEach(ctx, start, count.Load()),
	})
	return nil
}

// importAll writes documents from all writers. next returns nil after the last one.
func (r *searchRun) importAll(ctx context.Context, what string, next func() *wire.DocumentInput) error {
	return r.write(ctx, what, func(ctx context.Context, count *atomic.Int64) error {
		var docs iter.Seq[wire.DocumentInput] = func(yield func(wire.DocumentInput) bool) {
			for doc := next(); doc != nil && yield(*doc); doc = next() {
				count.Add(int64(len(doc.Snippets)))
			}
		}
		_, err := r.session.ImportDocuments(ctx, r.collection, docs, client.ImportOptions{StopOnError: true})
		return err
	})
}

// ask searches the next node. Failures are counted under this name; the result is nil then.
func (r *searchRun) ask(ctx context.Context, what string, in wire.SearchInput, rec *Recorder) *wire.SearchResult {
	limit := hitsWanted
	in.Limit = &limit
	node, begin := r.node(), time.Now()
	found, _, err := r.cl.Search(ctx, r.collection, in, r.at(node, r.Consistency)...)
	switch {
	case ctx.Err() != nil: // the user ended it
		return nil
	case err != nil:
		rec.Failed()
		r.failures.add(what+" from "+node.ID, err)
		return nil
	case found.Warning != "":
		rec.Failed()
		r.failures.add(what+" from "+node.ID, errors.New(found.Warning))
		return nil
	}
	rec.Done(time.Since(begin))
	return found
}

// repeat runs a kind of search with each number of clients. query makes search number n; check may look at the
// answer.
func (r *searchRun) repeat(
	ctx context.Context, kind SearchSummary, query func(n int64) wire.SearchInput, check func(*wire.SearchResult),
) {
	for _, clients := range r.Clients {
		rec := NewRecorder()
		var approximate atomic.Bool
		stop := r.env.Live(func(time.Duration) string {
			return fmt.Sprintf("%s, %d clients: %s", kind.What, clients, rec.Window("searches"))
		})
		start := r.usage(ctx)
		load := Load{Workers: clients, Duration: r.Duration}
		_, elapsed := load.Run(ctx, func(ctx context.Context, _ int, n int64, _ time.Time) {
			if found := r.ask(ctx, kind.What, query(n), rec); found != nil {
				if !found.Exact {
					approximate.Store(true)
				}
				check(found)
			}
		}, nil)
		stop()
		row := kind
		row.Clients, row.Exact, row.Summary = clients, !approximate.Load(), rec.Summary(elapsed)
		row.CPU = r.cpuEach(ctx, start, row.Count)
		r.result.Searches = append(r.result.Searches, row)
	}
}

// SearchTexts measures searches by words. Each text becomes a document.
type SearchTexts struct {
	Search
	Texts []string
}

// Run writes the texts and searches them.
func (s SearchTexts) Run(ctx context.Context, env *Env) (*SearchResult, error) {
	queries := s.queries()
	if len(queries) == 0 {
		return nil, fmt.Errorf("bench: none of the %d texts has %d different words", len(s.Texts), queryWords)
	}
	r, err := s.start(ctx, env, &wire.CollectionInput{})
	if err != nil {
		return nil, err
	}
	defer r.close(ctx)
	var next atomic.Int64
	err = r.importAll(ctx, "import", func() *wire.DocumentInput {
		n := next.Add(1) - 1
		if n >= int64(len(s.Texts)) {
			return nil
		}
		snippets := []wire.SnippetInput{{Content: s.Texts[n]}}
		return &wire.DocumentInput{ID: fmt.Sprintf("text-%08d", n), Snippets: snippets}
	})
	if err != nil {
		return nil, err
	}
	for _, kind := range []struct{ name, operator string }{{"any of 3 words", ""}, {"all of 3 words", "+"}} {
		summary := SearchSummary{After: "import", What: kind.name, Snippets: int64(len(s.Texts))}
		r.repeat(ctx, summary, func(n int64) wire.SearchInput {
			words := queries[int(n)%len(queries)]
			return wire.SearchInput{Text: kind.operator + strings.Join(words, " "+kind.operator), Syntax: "operators"}
		}, func(found *wire.SearchResult) {
			if len(found.Hits) == 0 {
				r.failures.add(kind.name, fmt.Errorf("%w: nothing was found, and the words are those of a text", errWrong))
			}
		})
	}
	return r.finish()
}

const (
	queryWords = 3      // of a text ask for it
	maxQueries = 10_000 // different searches
)

// queries takes random words from random texts, frequent ones as well.
func (s SearchTexts) queries() (queries [][]string) {
	r := rand.New(rand.NewPCG(s.Seed, 0))
	for _, at := range r.Perm(len(s.Texts)) {
		words := plainWords(s.Texts[at])
		if len(words) < queryWords {
			continue
		}
		r.Shuffle(len(words), func(i, k int) { words[i], words[k] = words[k], words[i] })
		queries = append(queries, words[:queryWords])
		if len(queries) == maxQueries {
			break
		}
	}
	return queries
}

// plainWords returns the different words of a text that have only letters, so that every analyzer takes them
// as they are.
func plainWords(text string) []string {
	var words []string
	for word := range strings.FieldsSeq(strings.ToLower(text)) {
		word = strings.Trim(word, `.,;:!?()"'`)
		special := strings.ContainsFunc(word, func(r rune) bool { return !unicode.IsLetter(r) })
		if word != "" && !special && !slices.Contains(words, word) {
			words = append(words, word)
		}
	}
	return words
}

// SearchQuestions measures how good the hits are: each question asks a collection for one document, and counts
// its rank.
type SearchQuestions struct {
	Search
	Questions []Question
	// Alphas are the weights of the vector in hybrid searches.
	Alphas []float64
}

// Question asks for a document.
type Question struct {
	Text         string      `json:"text"`
	Vector       wire.Floats `json:"vector"`
	VectorBase64 string      `json:"vector_base64"`
	ID           string      `json:"id"` // of the document that answers it
}

// HasVector reports whether the question can be asked by vector.
func (q *Question) HasVector() bool { return len(q.Vector) > 0 || q.VectorBase64 != "" }

// Ranking is how good one way to search is.
type Ranking struct {
	Mode   string   `json:"mode"`
	Fusion string   `json:"fusion,omitempty"`
	Alpha  *float64 `json:"alpha,omitempty"`
	// MRR is the mean of 1/rank of the documents that were asked for, 0 for one that is not among the first ten.
	MRR float64 `json:"mrr_at_10"`
	// First and Found are the shares that came first, and among the first ten.
	First float64 `json:"first"`
	Found float64 `json:"recall_at_10"`
	Summary
}

// Run asks all questions in every way.
func (s SearchQuestions) Run(ctx context.Context, env *Env) (*SearchResult, error) {
	r, err := s.start(ctx, env, nil)
	if err != nil {
		return nil, err
	}
	defer r.close(ctx)
	byVector := s.Questions[0].HasVector()
	if !byVector {
		c, _, err := r.cl.GetCollection(ctx, r.collection)
		if err != nil {
			return nil, err
		}
		byVector = c.Embedder != ""
	}
	ways := []Ranking{{Mode: "text"}}
	if byVector {
		ways = append(ways, Ranking{Mode: "vector"})
		for _, fusion := range []string{"rrf", "dbsf", "relative"} {
			for _, alpha := range s.Alphas {
				ways = append(ways, Ranking{Mode: "hybrid", Fusion: fusion, Alpha: &alpha})
			}
		}
	}
	for _, way := range ways {
		r.env.say("%s %s: %d questions", way.Mode, way.Fusion, len(s.Questions))
		r.rank(ctx, &way, s.Questions)
		r.result.Rankings = append(r.result.Rankings, way)
	}
	return r.finish()
}

// rank asks all questions in one way.
func (r *searchRun) rank(ctx context.Context, way *Ranking, questions []Question) {
	rec := NewRecorder()
	ranks := make([]int, len(questions)) // from 1; 0: not found
	load := Load{Workers: r.Clients[0], Jobs: int64(len(questions))}
	_, elapsed := load.Run(ctx, func(ctx context.Context, _ int, n int64, _ time.Time) {
		q := questions[n]
		in := wire.SearchInput{Text: q.Text, Mode: way.Mode, Fusion: way.Fusion, Alpha: way.Alpha, GroupBy: "document"}
		if way.Mode == "vector" && q.HasVector() {
			in.Text = ""
		}
		if way.Mode != "text" {
			in.Vector, in.VectorBase64 = q.Vector, q.VectorBase64
		}
		if found := r.ask(ctx, fmt.Sprintf("question %d, %s", n+1, way.Mode), in, rec); found != nil {
			ranks[n] = 1 + slices.IndexFunc(found.Hits, func(hit wire.Hit) bool { return hit.ID == q.ID })
		}
	}, nil)
	share := 1 / float64(len(questions))
	for _, rank := range ranks {
		if rank > 0 {
			way.MRR += share / float64(rank)
			way.Found += share
		}
		if rank == 1 {
			way.First += share
		}
	}
	way.Summary = rec.Summary(elapsed)
}

package storage

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

const dayMs = int64(24 * time.Hour / time.Millisecond)

var allModes = []snippet.Mode{snippet.ByText, snippet.ByVector, snippet.Hybrid}

// memory is a document for the tests of ranking. Each of its texts has the cosine of its vector and the query's.
type memory struct {
	id      string
	title   string
	owner   snippet.Owner
	day     int64
	renewed int64 // a day, or 0
	texts   []string
	cosines []float64
	// metadata is canonical JSON, or empty.
	metadata string
}

func fact(id string, day int64, text string, cosine float64) memory {
	return memory{id: id, day: day, texts: []string{text}, cosines: []float64{cosine}}
}

// unrelatedFacts returns n documents that have nothing to do with any query.
func unrelatedFacts(n int) (all []memory) {
	for i := range n {
		all = append(all, fact(fmt.Sprint("other", i), int64(i), fmt.Sprintf("the barge %d left", i), 0.1*float64(i)/float64(n)))
	}
	return all
}

// storeMemories stores documents whose vectors have a length, which must be 1 with the metric cosine.
func storeMemories(t *testing.T, metric snippet.Metric, length float64, all ...memory) *DB {
	t.Helper()
	db := openDB(t, t.TempDir(), small())
	commit(t, db, func(b *Batch) {
		c := newCollection(t, b, "c")
		c.Dimension, c.Metric = 2, metric
		for _, m := range all {
			c.LastOrdinal++
			d := &snippet.Document{ID: m.id, Owner: m.owner, Ordinal: c.LastOrdinal, CreatedMs: m.day * dayMs,
				Title: m.title, RenewedMs: m.renewed * dayMs, SnippetCount: len(m.texts), EmbeddedCount: len(m.texts)}
			d.Metadata = []byte(m.metadata)
			for i, text := range m.texts {
				x := m.cosines[i]
				must(t, b.PutSnippet(c.ID, d, &snippet.Snippet{
					Index: i, Number: c.NextSnippet, Content: text, ContentHash: snippet.HashContent(text),
					Revision: c.LastOrdinal, Embedded: true, Model: "m",
					Vector: snippet.VectorOf([]float32{float32(length * x), float32(length * math.Sqrt(1-x*x))}),
				}, true))
				c.NextSnippet++
			}
			must(t, b.PutDocument(c.ID, d, nil))
		}
		must(t, b.PutCollection(c))
	})
	return db
}

// recall searches memories, and returns the hits and their names: the id, and the index unless that is 0.
func recall(t *testing.T, db *DB, q snippet.Search) (hits []snippet.Hit, names []string) {
	t.Helper()
	if q.Vector == nil {
		q.Vector = snippet.VectorOf([]float32{1, 0})
	}
	must(t, q.Normalize())
	r, _, err := db.search(t.Context(), "c", &q)
	must(t, err)
	for _, hit := range r.Hits {
		names = append(names, strings.TrimSuffix(fmt.Sprint(hit.Document.ID, "#", hit.Index), "#0"))
	}
	return r.Hits, names
}

func TestAHitGainsFromItsNeighbours(t *testing.T) {
	db := storeMemories(t, snippet.Cosine, 1, append(unrelatedFacts(5),
		memory{
			id:      "chat",
			texts:   []string{"Hello", "Hi", "Nice day", "Have you been to Lisbon?", "Yes, last May", "Nice", "Bye"},
			cosines: []float64{0, 0, 0, 0.7, 0, 0, 0},
		},
		fact("trip", 0, "A trip by train", 0.3))...)
	hits, names := recall(t, db, snippet.Search{Text: "Lisbon", Limit: 6})
	if want := []string{"chat#3", "chat#1", "chat#2", "chat#4", "chat#5", "trip"}; !slices.Equal(names, want) {
		t.Fatalf("got %v, want %v", names, want)
	}
	if hits[0].Score != 1 || math.Abs(hits[1].Score-0.2) > 1e-9 {
		t.Errorf("the scores are %v and %v, want 1 and 0.2", hits[0].Score, hits[1].Score)
	}
}

func TestRelevanceHasOneScale(t *testing.T) {
	memories := append(unrelatedFacts(20), fact("crane", 0, "the crane was tested", 0.75), fact("zoo", 0, "a giraffe ate", 0))
	byVector := 0.0
	for metric, length := range map[snippet.Metric]float64{snippet.Cosine: 1, snippet.Dot: 40, snippet.Euclidean: 0.5} {
		db := storeMemories(t, metric, length, memories...)
		near, far := snippet.VectorOf([]float32{float32(length), 0}), snippet.VectorOf([]float32{0, -3})
		for _, mode := range allModes {
			hits, names := recall(t, db, snippet.Search{Mode: mode, Text: "crane tested", Vector: near})
			best := *hits[0].Relevance
			if names[0] != "crane" || best < 0.8 || best > 1 {
				t.Errorf("%s, %s: the best hit is %s with the relevance %v", metric, mode, names[0], best)
			}
			if mode == snippet.ByVector {
				if byVector != 0 && math.Abs(best-byVector) > 1e-6 {
					t.Errorf("%s: the relevance is %v, and %v with another metric", metric, best, byVector)
				}
				byVector = best
			}
			for _, nonsense := range []string{"zxqv giraffe", "the", "what is the plum jam"} {
				q := snippet.Search{Mode: mode, Text: nonsense, Vector: far}
				if hits, _ := recall(t, db, q); len(hits) == 0 || *hits[0].Relevance >= 0.5 {
					t.Errorf("%s, %s: %q finds %s", metric, mode, nonsense, shownOf(t, &snippet.SearchResult{Hits: hits}))
				}
				q.MinRelevance = 0.5
				if _, names := recall(t, db, q); len(names) > 0 {
					t.Errorf("%s, %s: %q finds %v in spite of min_relevance", metric, mode, nonsense, names)
				}
			}
		}
	}
}

func TestACorrectionOrAnotherFormIsLessRelevant(t *testing.T) {
	db := storeMemories(t, snippet.Cosine, 1, append(unrelatedFacts(3), fact("invoice", 0, "The invoice was sent", 0),
		fact("man", 0, "A man was there", 0), fact("allergy", 0, "Kristen is very allergic", 0))...)
	relevance := func(query string) float64 {
		hits, _ := recall(t, db, snippet.Search{Mode: snippet.ByText, Text: query, Typos: true})
		if len(hits) == 0 {
			t.Fatalf("%q finds nothing", query)
		}
		return *hits[0].Relevance
	}
	for inexact, exact := range map[string]string{
		"invocie": "invoice", "invoices": "invoice", "Manning": "man", "is kirsten allergic?": "is kristen allergic?",
		"Is Kristens allergic?": "Is Kristen allergic?",
	} {
		if got, want := relevance(inexact), relevance(exact); got < 0.5 || got >= 0.7 || want < 0.85 {
			t.Errorf("%q has the relevance %.2f, and %q %.2f", inexact, got, exact, want)
		}
	}
}

func TestAHitAboutACorrectedNameMayBeRelated(t *testing.T) {
	db := storeMemories(t, snippet.Cosine, 1, append(unrelatedFacts(3), fact("a", 0, "Kristen is allergic", 0.9))...)
	hits, _ := recall(t, db, snippet.Search{Text: "Is Krsiten allergic?", Typos: true})
	if got := *hits[0].Relevance; got < 0.5 || got >= 0.7 {
		t.Errorf("the relevance is %v", got)
	}
}

func TestAHitAboutASimilarNameIsWeakAndHidesNoOther(t *testing.T) {
	memories := append(unrelatedFacts(600), fact("mario", 0, "Mario, they say, is allergic to many a thing", 0.7))
	for i := range 150 {
		memories = append(memories, fact(fmt.Sprint("maria", i), 0, "Maria is allergic", 0.8+float64(i)/1000))
	}
	db := storeMemories(t, snippet.Cosine, 1, memories...)
	for _, mode := range []snippet.Mode{snippet.ByVector, snippet.Hybrid} {
		q := snippet.Search{Mode: mode, Text: "Is Mario allergic?", Typos: true}
		if hits, names := recall(t, db, q); *hits[1].Relevance >= 0.5 {
			t.Errorf("%s: %s has the relevance %v", mode, names[1], *hits[1].Relevance)
		}
		q.MinRelevance = 0.5
		if _, names := recall(t, db, q); !slices.Equal(names, []string{"mario"}) {
			t.Errorf("%s: the good matches are %v", mode, names)
		}
	}
}

func TestANameAloneMakesNoGoodMatch(t *testing.T) {
	for _, test := range []struct {
		question, fact string
		good           bool
	}{
		{"What is Tom Becker's salary?", "Tom Becker drives a van.", false},
		{"What is Tom Becker's salary?" + strings.Repeat("\n", 2000), "Tom Becker drives a van.", false},
		{"What does Tom Becker drive?", "Tom Becker drives a van.", true},
		{"Who is Tom Becker?", "Tom Becker drives a van.", true},
		{"Wann ist der Termin?", "Die Termine sind am Montag.", true},
		{"Czy u Anny jest alergia?", "Anna ma alergię.", false}, // which may be somebody else, too
	} {
		db := storeMemories(t, snippet.Cosine, 1, append(unrelatedFacts(3), fact("a", 0, test.fact, 0.7))...)
		hits, names := recall(t, db, snippet.Search{Text: test.question})
		if got := *hits[0].Relevance; names[0] != "a" || got < 0.5 || got >= 0.7 != test.good {
			t.Errorf("%q finds %s with the relevance %.2f", test.question, names[0], got)
		}
	}
}

func TestANameInTheTitleAloneMakesNoGoodMatch(t *testing.T) {
	pets := fact("pets", 0, "Has two cats.", 0.7)
	pets.title = "Lucia"
	db := storeMemories(t, snippet.Cosine, 1, append(unrelatedFacts(3), pets)...)
	for question, good := range map[string]bool{"When is Lucia's birthday?": false, "Who is Lucia?": true} {
		hits, names := recall(t, db, snippet.Search{Text: question})
		if got := *hits[0].Relevance; names[0] != "pets" || got >= 0.7 != good {
			t.Errorf("%q finds %s with the relevance %.2f", question, names[0], got)
		}
	}
}

func TestAWordThatOnlyExcludedDocumentsHaveIsCorrected(t *testing.T) {
	db := storeMemories(t, snippet.Cosine, 1, fact("a", 1, "the waranty, two schedles, a house", 0),
		fact("b", 2, "the warranty, a schedule, two houses, a mouse", 0))
	for sinceDay, want := range map[int64]string{0: "[]", 2: "[{waranty warranty} {schedle schedule}]", 3: "[]"} {
		q := snippet.Search{Mode: snippet.ByText, Text: "waranty schedle house", Typos: true}
		q.CreatedSince = new(sinceDay * dayMs)
		must(t, q.Normalize())
		r, _, err := db.search(t.Context(), "c", &q)
		must(t, err)
		if got := fmt.Sprint(r.Corrections); got != want {
			t.Errorf("since day %d: the corrections are %s, want %s", sinceDay, got, want)
		}
	}
}

func TestCorrectionsComeFromTheDocumentsThatTheFilterKeeps(t *testing.T) {
	db := storeMemories(t, snippet.Cosine, 1, fact("a", 1, "a house", 0), fact("b", 2, "a house", 0),
		fact("c", 3, "a mouse", 0), fact("d", 4, "a barge", 0))
	for sinceDay, want := range map[int64]string{0: "[{bouse house}]", 3: "[{bouse mouse}]", 4: "[]"} {
		q := snippet.Search{Mode: snippet.ByText, Text: "bouse", Typos: true, CreatedSince: new(sinceDay * dayMs)}
		must(t, q.Normalize())
		r, _, err := db.search(t.Context(), "c", &q)
		must(t, err)
		if got := fmt.Sprint(r.Corrections); got != want {
			t.Errorf("since day %d: the corrections are %s, want %s", sinceDay, got, want)
		}
	}
}

func TestTimeDecidesBetweenSimilarHitsAndHidesNone(t *testing.T) {
	db := storeMemories(t, snippet.Cosine, 1, append(unrelatedFacts(20),
		fact("paris", -900, "Ann lives in Paris", 0.72), fact("rome", -500, "Ann lives in Rome", 0.71),
		fact("oslo", -100, "Ann lives in Oslo", 0.70))...)
	for _, mode := range allModes {
		for _, test := range []struct {
			q    snippet.Search
			want string
		}{
			{snippet.Search{RecencyMs: 300 * dayMs}, "oslo rome paris"},
			{snippet.Search{Around: snippet.Period{Since: new(-510 * dayMs), Before: new(-501 * dayMs)}}, "rome"},
			{snippet.Search{Around: snippet.Period{Before: new(-600 * dayMs)}}, "paris"},
		} {
			q := test.q
			q.Mode, q.Text, q.Limit = mode, "where the Ann lives", 3
			_, names := recall(t, db, q)
			if !strings.HasPrefix(strings.Join(names, " "), test.want) ||
				!slices.Equal(slices.Sorted(slices.Values(names)), []string{"oslo", "paris", "rome"}) {
				t.Errorf("%s, %+v: got %v, want %s first", mode, test.q, names, test.want)
			}
		}
	}
}

// The wanted documents are the worst of many that match almost equally well, so no list of the best has them.
func TestTimeFindsHitsBeyondTheBestCandidates(t *testing.T) {
	var logs []memory
	for day := range int64(600) {
		logs = append(logs, fact(fmt.Sprintf("d%03d", day), day, "backup done", 0.8-float64(day)/1e6))
		logs[day].owner = owner(1)
	}
	future := fact("future", 100_000, "backup done", 0.8) // of another owner, so it must change nothing
	future.owner = owner(2)
	db := storeMemories(t, snippet.Cosine, 1, append(logs, future)...)
	for _, mode := range allModes {
		q := snippet.Search{Mode: mode, Text: "backup", Owners: []snippet.Owner{owner(1)}, Limit: 1}
		for want, prefer := range map[string]func(q *snippet.Search){
			"d599": func(q *snippet.Search) { q.RecencyMs = 30 * dayMs },
			"d400": func(q *snippet.Search) { q.Around = snippet.Period{Since: new(400 * dayMs), Before: new(401 * dayMs)} },
		} {
			q := q
			prefer(&q)
			if _, names := recall(t, db, q); !slices.Equal(names, []string{want}) {
				t.Errorf("%s: got %v, want %s", mode, names, want)
			}
		}
	}
}

// The renewed document is the worst match, and the oldest by its time of creation.
func TestRecencyCountsFromTheRenewalAndNotFromTheFuture(t *testing.T) {
	for _, count := range []int64{5, 300} { // more than the best candidates
		var logs []memory
		for day := range count {
			logs = append(logs, fact(fmt.Sprintf("d%03d", day), 1+day, "backup done", 0.8-float64(day)/1e6),
				fact(fmt.Sprint("a plan ", day), 100_000+day, "backup done", 0.8))
		}
		renewed := fact("renewed", -500, "backup done today", 0.79)
		renewed.renewed = 1000
		logs = append(logs, renewed)
		for i := range logs {
			logs[i].owner = owner(1)
		}
		db := storeMemories(t, snippet.Cosine, 1, logs...)
		for i, mode := range slices.Concat(allModes, allModes) {
			q := snippet.Search{Mode: mode, Text: "backup", Limit: snippet.MaxHits,
				RecencyMs: 30 * dayMs, NowMs: 2000 * dayMs}
			if i >= len(allModes) {
				q.Owners = []snippet.Owner{owner(1)}
			}
			_, names := recall(t, db, q)
			names = slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, "a plan") })
			if names[0] != "renewed" {
				t.Errorf("%d documents, %s: got %v first", count, mode, names[:3])
			}
		}
	}
}

// Pages are parts of one list, and min_relevance only takes hits out of that list.
func TestPagesAgreeWithTimeAndRelevance(t *testing.T) {
	testenv.Long(t)
	var notes []int
	for note := range 400 {
		notes = append(notes, note)
	}
	db, release := storeNotes(t, notes).DB()
	defer release()
	r := rand.New(rand.NewPCG(36, 1))
	for i := range 36 {
		q := snippet.Search{Mode: allModes[i%3], Text: "snapshot term entry", Vector: noteVector(r, 4), Limit: snippet.MaxHits}
		preferTime(r, &q)
		hits, want := recall(t, db, q)
		if i%2 == 0 {
			q.MinRelevance = 0.3 + 0.6*r.Float64()
			var relevant []string
			for k, hit := range hits {
				if *hit.Relevance >= q.MinRelevance {
					relevant = append(relevant, want[k])
				}
			}
			want = relevant
		}
		var got []string
		for q.Limit = 7; q.Offset <= len(want); q.Offset, q.Limit = q.Offset+q.Limit, 1+r.IntN(150) {
			_, page := recall(t, db, q)
			got = append(got, page...)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%+v\npages: %v\nall:   %v", q, got, want)
		}
	}
}

// preferTime gives some searches of storeNotes a preference for a time.
func preferTime(r *rand.Rand, q *snippet.Search) {
	if r.IntN(3) == 0 {
		q.RecencyMs, q.NowMs = (1+r.Int64N(100))*dayMs, 390*dayMs // some notes are dated in the future
	}
	if from := r.Int64N(400) * dayMs; r.IntN(3) == 0 {
		q.Around = snippet.Period{Since: &from, Before: new(from + r.Int64N(200)*dayMs)}
	}
}

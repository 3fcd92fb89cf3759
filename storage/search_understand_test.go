package storage

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// createdDay returns the day of a document of storeTalks: one for each day from 1970 on, but the last is years later.
func createdDay(doc int) int64 {
	if doc == 149 {
		return 1000
	}
	return int64(doc)
}

// storeTalks gives a store those of 150 documents that it keeps: conversations and facts.
func storeTalks(t *testing.T, keeps func(doc int) bool) *Store {
	t.Helper()
	o := small()
	o.SegmentSnippets = 50
	st := openStore(t, t.TempDir(), o)
	db, release := st.DB()
	defer release()
	commit(t, db, func(b *Batch) {
		c := newCollection(t, b, "c")
		c.Dimension = 64
		for doc := range 150 {
			if !keeps(doc) {
				continue
			}
			r := rand.New(rand.NewPCG(uint64(doc), 2))
			c.LastOrdinal++
			d := &snippet.Document{ID: fmt.Sprintf("n%03d", doc), Ordinal: c.LastOrdinal,
				CreatedMs: createdDay(doc) * dayMs, SnippetCount: 1, Metadata: json.RawMessage(`{"kind":"fact"}`)}
			beginnings := []string{"Ana has", "Bo has", "Note: on 3 March", "Hobby: Ana likes"}
			if doc%4 > 0 {
				d.SnippetCount, d.Metadata = 6, json.RawMessage(`{"kind":"chat"}`)
				beginnings = []string{"Ana: I like", "Ana: my", "Bo: Ana, you like", "Bo: It is"}
			}
			if doc%8 == 1 { // a page with sections
				beginnings = []string{"## Pets > Dog\n\n", "## Food > Soup or rice\n\n", "## Work > Job\n\n"}
			}
			for i := range d.SnippetCount {
				content := beginnings[r.IntN(len(beginnings))]
				for range 1 + r.IntN(8) {
					content += " " + strings.Fields("dog cat soup rice Lisbon sister job train")[r.IntN(8)]
				}
				if i%3 == 1 {
					content += strings.Repeat(" -", 100+doc) // a long turn
				}
				s := &snippet.Snippet{Index: i, Number: c.NextSnippet, Content: content,
					ContentHash: snippet.HashContent(content), Revision: c.LastOrdinal}
				if r.IntN(8) > 0 {
					s.Embedded, s.Model, s.Vector = true, "m", noteVector(r, c.Dimension)
					d.EmbeddedCount++
				}
				c.NextSnippet++
				must(t, b.PutSnippet(c.ID, d, s, true))
			}
			must(t, b.PutDocument(c.ID, d, nil))
		}
		must(t, b.PutCollection(c))
	})
	return st
}

func TestSeveralDatabasesUnderstandWhatOneDoes(t *testing.T) {
	testenv.Long(t)
	one := storeTalks(t, func(int) bool { return true })
	stores := []*Store{
		storeTalks(t, func(doc int) bool { return doc%4 == 0 }), // has no turns
		storeTalks(t, func(doc int) bool { return doc%4 > 0 && doc < 40 }),
		storeTalks(t, func(doc int) bool { return doc%4 > 0 && doc >= 40 }),
	}
	r := rand.New(rand.NewPCG(47, 1))
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	for range 120 {
		who, when := pick("Ana", "Bo", "Ana and Bo", "Cy"), pick("", " in March", " on 3 March 1970", " last week")
		q := snippet.Search{
			Text:       fmt.Sprintf("Which %s did %s like%s?", pick("dog", "soup or rice", "boat"), who, when),
			Understand: true, Vector: noteVector(r, 64), Mode: snippet.Mode(pick("text", "hybrid", "hybrid", "hybrid")),
			Fusion: snippet.Fusion(pick("relative", "relative", "rrf", "dbsf")),
			Limit:  1 + r.IntN(30), Offset: r.IntN(3) * r.IntN(150), OneADocument: r.IntN(4) == 0,
		}
		q.NowMs = 70 * dayMs
		if q.VectorWithoutNames = r.IntN(3) > 0; q.VectorWithoutNames && r.IntN(3) > 0 {
			q.WholeVector = noteVector(r, 64)
		}
		kind := pick("", "", "", "fact", "chat")
		if kind != "" {
			var err error
			q.Filter, err = snippet.ParseFilter("filter", []byte(`{"kind":"`+kind+`"}`))
			must(t, err)
		}
		if r.IntN(4) == 0 {
			q.MinRelevance = r.Float64()
		}
		must(t, q.Normalize())
		want, _, err := one.Search(t.Context(), "c", &q)
		must(t, err)
		if u := want.Understood; (len(u.Speakers) > 0) != (who != "Cy" && kind != "fact") ||
			u.Around.Bounded() != (when != "") {
			t.Errorf("%q among the kind %q: understood %+v", q.Text, kind, u)
		}
		parts := make([]rank.Shard, len(stores))
		for i, st := range stores {
			part, err := st.Part(t.Context(), "c", &q)
			must(t, err)
			defer part.Close()
			parts[i] = part
		}
		got, err := rank.ScatterGather(t.Context(), &q, snippet.Cosine, parts, nil)
		must(t, err)
		if a, b := shownOf(t, got), shownOf(t, want); a != b {
			q.Vector, q.WholeVector = nil, q.WholeVector[:min(len(q.WholeVector), 1)]
			t.Fatalf("%+v\nseveral: %s\none:     %s", q, a, b)
		}
	}
}

// Most texts begin with a capital letter, so the first question is whether there are any turns. It needs no filter.
func TestAFilterAmongTurnsNeedsNoSecondVector(t *testing.T) {
	st := storeTalks(t, func(doc int) bool { return doc%4 > 0 && doc%8 != 1 }) // neither facts nor pages
	q := snippet.Search{Text: "Which dog did Ana like?", Understand: true, CreatedSince: new(int64(100 * dayMs))}
	must(t, q.Normalize())
	got, _, err := st.Search(t.Context(), "c", &q)
	must(t, err)
	if !got.Understood.OnlyTurns {
		t.Errorf("understood %+v", got.Understood)
	}
}

func chat(id string, day int64, cosines []float64, turns ...string) memory {
	return memory{id: id, day: day, texts: turns, cosines: cosines}
}

func TestWhatIsSaidToTheSpeakerIsNotBuried(t *testing.T) {
	for _, test := range []struct {
		before, said string
		cosine       float64 // of before
		first        []string
	}{
		{"Ana: Fine, I went shopping.", "Ben: The lab called, your blood type is O negative.", 0.1, []string{"chat#2"}},
		{"Ana: Fine.", "Ben: I called the lab. Your blood type is O. How are you?", 0.1, []string{"chat#2"}},
		{"Ana: Fine.", "Ben: The blood type is O.", 0.1, []string{"chat#2"}},
		{"Ana: Fine.", "Agent: I called the lab. The blood type is O.", 0.1, []string{"chat#2"}},
		{"Ana: What is my blood type?", "Ben: Ana, your blood type is O.", 0.75, []string{"chat#1", "chat#2"}},
		// These aren't about Ana, so her reply is more likely the answer.
		{"Ana: Fine.", "Ben: Good for you! What is your blood type?", 0.1, []string{"chat#3"}},
		{"Ana: Fine.", "Ben: Good for you! My blood type is O.", 0.1, []string{"chat#3"}},
	} {
		db := storeMemories(t, snippet.Cosine, 1, append(unrelatedFacts(5), chat("chat", 0,
			[]float64{0.1, test.cosine, 0.7, 0.1}, "Ben: How was your day?", test.before, test.said, "Ana: Thanks!"),
			chat("other", 0, make([]float64, 5), slices.Repeat([]string{"Ana: I went for a walk."}, 5)...))...)
		for _, q := range []snippet.Search{{}, {OneADocument: true}, {Fusion: snippet.RRF}, {Mode: snippet.ByText}} {
			q.Text, q.Understand, q.Limit = "What is Ana's blood type?", true, len(test.first)
			want := test.first
			if q.OneADocument {
				q.Limit, want = 1, want[:1]
			} else if want[0] == "chat#3" && (q.Mode != "" || q.Fusion != "") {
				continue // only the default search ranks by context
			}
			if _, got := recall(t, db, q); !slices.Equal(got, want) {
				t.Errorf("%q (%s %s %v): got %v, want %v", test.said, q.Mode, q.Fusion, q.OneADocument, got, want)
			}
		}
	}
}

func TestAStatementThatIsFarAheadComesBeforeTheSpeakersGoodMatch(t *testing.T) {
	db := storeMemories(t, snippet.Cosine, 1, append(unrelatedFacts(5), chat("chat", 0, []float64{0.55, 0.75, 0.1},
		"Ana: I also need a taxi.", "Agent: Your taxi comes at 6 am.", "Ana: I'll be ready."))...)
	q := snippet.Search{Text: "When does Ana's taxi come?", Understand: true}
	if _, got := recall(t, db, q); got[0] != "chat#1" {
		t.Errorf("got %v", got)
	}
}

func TestAFactLosesNothingByItsThirdPerson(t *testing.T) {
	db := storeMemories(t, snippet.Cosine, 1, append(unrelatedFacts(5), fact("cello", 0, "Ben plays the cello.", 0.3),
		chat("chat", 0, []float64{0.3, 0.1}, "Ben: I play the fool.", "Ben: I do."))...)
	q := snippet.Search{Text: "Ben play", Understand: true, VectorWithoutNames: true}
	q.WholeVector = snippet.VectorOf([]float32{1, 0})
	hits, names := recall(t, db, q)
	ofFact := *hits[slices.Index(names, "cello")].TextScore
	ofTurn := *hits[slices.Index(names, "chat")].TextScore
	if ofFact < ofTurn {
		t.Errorf("the fact has the text score %.2f, and the longer turn %.2f", ofFact, ofTurn)
	}
}

// remembered marks a document as remember does.
func remembered(m memory) memory {
	m.metadata = `{"text_sha256":"00"}`
	return m
}

func TestADateLiftsNoOtherSubjectAboveAGoodMatch(t *testing.T) {
	facts := append(unrelatedFacts(20), fact("ramen", 0, "Her favourite food is ramen.", 0.7),
		fact("flight", 0, "Flight to Oslo on 25 August 1970.", 0.3), fact("late", 300, "It snows.", 0))
	q := snippet.Search{Text: "What is her favourite food in August 1970?", Understand: true}
	if _, got := recall(t, storeMemories(t, snippet.Cosine, 1, facts...), q); got[0] != "ramen" {
		t.Errorf("got %v", got)
	}
	facts = append(facts, remembered(fact("soup", 0, "Her food in August was soup.", 0.6)))
	if _, got := recall(t, storeMemories(t, snippet.Cosine, 1, facts...), q); got[0] != "soup" {
		t.Errorf("with a hit that has the date and the subject: got %v", got)
	}
}

func TestADateWithoutAYearIsTheLatestThatHasDocuments(t *testing.T) {
	const july1970, july1971, may1973 = 190, 555, 1220
	db := storeMemories(t, snippet.Cosine, 1, fact("a", 0, "camping", 0.5), fact("b", july1970, "camping", 0.5),
		fact("c", july1971, "camping", 0.5), fact("d", may1973, "camping", 0.5))
	for when, want := range map[string]string{
		"in July": "1971-07-01", "in May": "1973-05-01", "in July 1972": "1972-07-01", "on 1 January": "1970-01-01",
		"on 9 July": "1971-07-09", // which is the day before
		"in March":  "1973-03-01", // no March has documents

		"between April and June": "1973-04-01", // the newest document is older than its end
	} {
		q := snippet.Search{Text: "camping " + when, Understand: true}
		must(t, q.Normalize())
		r, _, err := db.search(t.Context(), "c", &q)
		must(t, err)
		if since := r.Understood.Around.Since; since == nil {
			t.Errorf("%q is not understood", when)
		} else if got := time.UnixMilli(*since).UTC().Format(time.DateOnly); got != want {
			t.Errorf("%q begins on %s, want %s", when, got, want)
		}
	}
}

func TestAnotherDaysYesterdayIsNotTheQuerys(t *testing.T) {
	memories := []memory{fact("old", 3, "Yesterday we decided on the logo.", 0.5)}
	for day := range int64(20) {
		memories = append(memories, fact(fmt.Sprint("day", day), day, "We decided on the budget.", 0.5))
	}
	db := storeMemories(t, snippet.Cosine, 1, append(memories, unrelatedFacts(5)...)...)
	for _, mode := range []snippet.Mode{snippet.ByText, snippet.Hybrid} {
		q := snippet.Search{Mode: mode, Text: "What did we decide yesterday?", Understand: true, NowMs: 20 * dayMs}
		if _, names := recall(t, db, q); names[0] != "day19" {
			t.Errorf("%s: got %v", mode, names)
		}
	}
}

func TestAHitThatNamesTheDayMatchesARelativeDate(t *testing.T) {
	memories := []memory{fact("named", 20, "Ana swam on 20 January 1970.", 0)}
	for day := range int64(20) {
		memories = append(memories, fact(fmt.Sprint("day", day), day, "Ana cooked.", 0))
	}
	db := storeMemories(t, snippet.Cosine, 1, memories...)
	for _, when := range []string{"on 20 January 1970", "yesterday"} {
		q := snippet.Search{Text: "Where was Ana " + when, Understand: true, NowMs: 20 * dayMs, MinRelevance: 0.3}
		if _, names := recall(t, db, q); !slices.Contains(names, "named") {
			t.Errorf("%s: got %v", when, names)
		}
	}
}

func TestAHitFromTheTimeOfTheQueryMatchesItsDate(t *testing.T) {
	const may8 = 127
	db := storeMemories(t, snippet.Cosine, 1, append(unrelatedFacts(20),
		chat("then", may8, []float64{0.1}, "Ana: What I did was go to a support group."),
		chat("later", 300, []float64{0.1, 0.1}, "Ana: What I did was go to a pottery class.", "Ana: Do go on!"))...)
	for _, test := range []struct {
		text, hit string
		weak      bool
	}{
		{"What did Ana do on 8 May 1970?", "then", false},
		{"What did Ana do on 1970-05-08?", "then", false},
		{"What did Ana do on 8 May 1970?", "later", true},
		{"What did Ana say about the submarine on 8 May 1970?", "then", true},
	} {
		hits, names := recall(t, db, snippet.Search{Text: test.text, Understand: true})
		if got := *hits[slices.Index(names, test.hit)].Relevance; got < 0.5 != test.weak {
			t.Errorf("%q: %s has the relevance %.2f", test.text, test.hit, got)
		}
	}
}

// The hits of that day have lower scores than 150 others, but the date makes them relevant.
func TestMinRelevanceHidesNoHitFromTheTimeOfTheQuery(t *testing.T) {
	const may8 = 127
	memories := unrelatedFacts(100)
	for i := range 150 {
		memories = append(memories, fact(fmt.Sprint("later", i), 300, "pottery", 0),
			fact(fmt.Sprint("then", i), may8, "pottery class", 0))
	}
	db := storeMemories(t, snippet.Cosine, 1, memories...)
	for _, mode := range []snippet.Mode{snippet.ByText, snippet.Hybrid} {
		q := snippet.Search{Mode: mode, Text: "pottery on 8 May 1970", Understand: true, Limit: 500, MinRelevance: 0.5}
		if hits, _ := recall(t, db, q); len(hits) != 150 {
			t.Errorf("%s: found %d of 150 hits", mode, len(hits))
		}
	}
}

func TestAnAsideAboutTimeBuriesNoBetterDocument(t *testing.T) {
	const (
		answer = "Paid parental leave is 16 weeks long, and can begin as soon as your baby is born."
		weaker = "Your badge keeps working during a long absence, such as parental leave."
		aside  = "My baby was born last week, how long is parental leave?"
		newDay = 188 // in the week before the search
	)
	thanks := chat("talk", newDay, []float64{0.35, 0}, "User: That was a long parental leave.", "Assistant: Noted.")
	weakerPage := []memory{fact("new", newDay, weaker, 0.4)}
	for _, c := range []struct {
		name, question, want string
		added                []memory
	}{
		{"a weaker page", aside, "old", weakerPage},
		{"a page with a label", aside, "old", []memory{fact("new", newDay, "Badges: "+weaker, 0.4)}},
		{"pages with the same heading", aside, "old", append(unrelatedFacts(30)[5:],
			fact("new", newDay, "Eligibility: A badge works during a long absence, such as parental leave.", 0.4),
			fact("other", 10, "Eligibility: All staff.", 0))},
		{"a question about the past", "What was said about how long parental leave is last week?", "new", weakerPage},
		{"the asker's past", "What did I get as parental leave when my baby was born last week?", "old", weakerPage},
		{"the past, and a second clause", "What was born last week is a baby, so how long is parental leave?", "old",
			weakerPage},
		{"an entry of an FAQ", aside, "old", []memory{fact("new", newDay, "A: "+weaker, 0.4)}},
		{"an equal page", aside, "new", []memory{fact("new", newDay, answer+" Enjoy it.", 0.68)}},
		{"an equal page beside turns", aside, "new", []memory{fact("new", newDay, answer+" Enjoy it.", 0.68), thanks}},
		{"a page with the whole topic", "Who took parental leave last week?", "new", []memory{
			fact("new", newDay,
				"After the release and a short trip to Rome, Kim took parental leave for a month.", 0.5),
			fact("short", 10, "Lee took parental leave.", 0.8),
		}},
		{"no topic", "What was parental last week?", "new", weakerPage},
		{"an aside before one word", "I was off last week. What is parental?", "old", weakerPage},
		{"an aside after one word", "What is parental? I was off last week.", "old", weakerPage},
		{"an aside without a question mark", "I was off last week. what is parental", "old", weakerPage},
		{"an aside without words of its own", "I was off last week. What is parental leave?", "old", weakerPage},
		{"an aside with a calendar date", "I was off on 8 July 1970. What is parental?", "old", weakerPage},
		{"a date in both sentences", "I was off last week. What was parental last week?", "new", weakerPage},
		{"a date in the first of two questions", "What was parental last week? What was it?", "new", weakerPage},
		{"a full stop within the date", "Am 8. Juli 1970 parental?", "new", weakerPage},
		{"a fact", aside, "new", []memory{remembered(fact("new", newDay, weaker, 0.4))}},
		{"a role's turn", aside, "new", []memory{fact("new", newDay, "User: "+weaker, 0.4)}},
		{"a speaker's turn", aside, "new",
			[]memory{chat("new", newDay, []float64{0.4, 0}, "Bo: "+weaker, "Bo: Fine.")}},
	} {
		all := slices.Concat(unrelatedFacts(5), []memory{fact("old", 10, answer, 0.7)}, c.added)
		db := storeMemories(t, snippet.Cosine, 1, all...)
		now := time.UnixMilli(195 * dayMs).UTC()
		for _, mode := range []snippet.Mode{snippet.ByText, snippet.Hybrid} {
			for _, userTime := range []time.Time{{}, now} {
				q := snippet.Search{
					Text: c.question, Mode: mode, Understand: true, NowMs: now.UnixMilli(), UserTime: userTime,
				}
				if _, got := recall(t, db, q); got[0] != c.want {
					t.Errorf("%s, mode %s, the user's time %v: got %v, want %s first",
						c.name, mode, userTime, got, c.want)
				}
			}
		}
	}
}

func TestADateDecidesAmongDocumentsIfOtherDaysHaveNoAnswer(t *testing.T) {
	db := storeMemories(t, snippet.Cosine, 1, append(unrelatedFacts(5),
		fact("lake", 194, "Rode to the lake.", 0.05), fact("bank", 190, "Called the bank.", 0.3))...)
	q := snippet.Search{Text: "Summarize my diary from yesterday", Understand: true}
	q.UserTime = time.UnixMilli(195 * dayMs).UTC().Add(12 * time.Hour)
	if _, got := recall(t, db, q); got[0] != "lake" {
		t.Errorf("got %v", got)
	}
}

package rank

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

// The cosines are typical of all-MiniLM-L6-v2 and e5-small-v2.
func TestTheFusionTrustsAModelWhoseCosinesAreAllHigh(t *testing.T) {
	q := snippet.Search{Text: "a question", Vector: snippet.VectorOf(slices.Repeat([]float32{1}, 384))}
	for _, model := range []struct{ paraphrase, unrelated float64 }{{0.7, 0.2}, {0.88, 0.82}} {
		s := withNoise(model.unrelated, fake{content: "paraphrase", cosine: model.paraphrase},
			fake{content: "some words", text: 6, cosine: model.unrelated})
		s.wantFirst(t, q, "paraphrase", "some words")
		// The model doesn't know a rare word, and finds other snippets a little nearer.
		s = withNoise(model.unrelated, fake{content: "alike", cosine: model.unrelated + 0.02},
			fake{content: "rare word", text: 8, cosine: model.unrelated})
		s.wantFirst(t, q, "rare word", "alike")
	}
}

// With long queries about a special subject, all hits of such a model are about equally near, and the text knows
// better.
func TestAFlatListOfHighCosinesGetsNoMoreTrust(t *testing.T) {
	if flat, steep := anisotropy(0.2, 0.19, 384), anisotropy(0.7, 0.19, 384); flat != 1 || steep != maxAnisotropy {
		t.Errorf("the factors are %v for a flat list and %v for a steep one", flat, steep)
	}
}

func TestTheNamedSpeakerComesFirst(t *testing.T) {
	const ana, bo = "Ana: I keep a dog.", "Bo: I have a dog, Ana!"
	s := withNoise(0.1, fake{content: ana, text: 5, cosine: 0.5}, fake{content: bo, text: 6, cosine: 0.6},
		fake{content: "Ana: Do you?"}, fake{content: "Bo: I do."})
	for _, q := range []snippet.Search{{}, {Mode: snippet.ByText}, {Fusion: snippet.RRF}, {Fusion: snippet.DBSF}} {
		q.Text = "Does Ana have a dog?"
		s.wantFirst(t, q, bo)
		q.Understand = true
		s.wantFirst(t, q, ana)
	}
	s.wantFirst(t, ask("Do Ana and Bo have dogs?"), bo, ana)
	s.wantFirst(t, ask("What did I tell Ana about dogs?"), bo, ana)
	s.wantFirst(t, ask("May I ask whether Ana has a dog?"), ana)
	s.wantFirst(t, ask("Does Ana have a dog?"+strings.Repeat(" And so on.", 50)), bo, ana)
}

func TestOnlyTheTurnsOfOthersAreDemoted(t *testing.T) {
	const turn = "Ana: I like nuts."
	for _, test := range []struct {
		content, doc string
		demoted      bool
	}{
		{content: "Nuts are seeds."},
		{content: "Ana can't eat nuts."},
		{content: "Note: I bought nuts!"},
		{content: "Allergy: Ana can't eat nuts."},
		{content: "Storage: keep nuts dry."},
		{content: "Q: Can I eat nuts? A: You can."},
		{content: "Question: What can't Ana eat?\nAnswer: Nuts."},
		{content: "Patient: Ana, allergic to nuts"},
		{content: "Bo: Do you eat nuts?\n[10:02] Ana: Never."},
		{content: "Bo: Do you eat nuts, Ana?\nCy: She does.", demoted: true},
		{content: "Q: Do you eat nuts?", doc: "chat", demoted: true},
		{content: "Bo: Nuts are seeds.", doc: "chat", demoted: true},
		{content: "Bo: I like nuts.", demoted: true},
		{content: "Assistant: Nuts are seeds.", demoted: true},
	} {
		s := withNoise(0.1, fake{content: turn, doc: "chat", text: 5, cosine: 0.5},
			fake{content: "Ana: Do you?"}, fake{},
			fake{content: test.content, doc: test.doc, text: 6, cosine: 0.6})
		want := []string{test.content, turn}
		if test.demoted {
			slices.Reverse(want)
		}
		s.wantFirst(t, ask("Does Ana eat nuts?"), want...)
	}
}

// Without the name, the query's vector is far from the right fact, and nearer to the same fact about somebody else.
func TestFactsAreRankedByTheWholeQuery(t *testing.T) {
	const right, wrong, turn = "Ana is a dentist.", "Bo is a pilot.", "Ana: I love my job."
	s := withNoise(0.2, fake{content: right, cosine: 0.1, whole: 0.7}, fake{content: wrong, cosine: 0.6, whole: 0.3},
		fake{content: turn, cosine: 0.5, whole: 0.25}, fake{content: "Ana: Hello!", cosine: 0.1, whole: 0.6})
	q := ask("What is Ana's job?")
	q.WholeVector = snippet.VectorOf([]float32{1})
	s.wantFirst(t, q, right, turn, wrong)
}

func TestAFactComesBeforeATurnThatSharesAWord(t *testing.T) {
	const turn = "Ben: I live for the weekends."
	for name, test := range map[string]struct {
		fact       fake
		turnCosine float64
		factFirst  bool
	}{
		"an answer":             {fake{content: "Ben has a flat in Leeds.", cosine: 0.2, whole: 0.5}, 0.25, true},
		"only the name":         {fake{content: "Ben has two cats.", cosine: 0.07, whole: 0.5}, 0.25, false},
		"about somebody else":   {fake{content: "Cy has a flat in Leeds.", cosine: 0.2, whole: 0.5}, 0.25, false},
		"in other words":        {fake{content: "Ben has a flat in Leeds.", cosine: 0.11, whole: 0.5}, 0.25, true},
		"a turn that is nearer": {fake{content: "Ben has a flat in Leeds.", cosine: 0.35, whole: 0.5}, 0.45, false},
		"a turn with no vector": {fake{content: "Ben has a flat in Leeds.", cosine: 0.2, whole: 0.5}, 0, false},
	} {
		// Many facts are near the name, so none of them stands out by the whole vector.
		s := fakeSource{test.fact, {content: turn, text: 8, cosine: test.turnCosine}, {content: "Ben: I see."}}
		for i := range 150 {
			s = append(s, fake{content: fmt.Sprint("fact ", i), cosine: 0.1, whole: 0.45 - float64(i)/1000})
		}
		q := ask("Where does Ben live?")
		q.WholeVector = snippet.VectorOf([]float32{1})
		q.VectorWithoutNames = true
		want := []string{turn, test.fact.content}
		if test.factFirst {
			slices.Reverse(want)
		}
		if got, _ := s.search(t, q, 2); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestNoFactPassesTheTurnThatTellsOfAnEvent(t *testing.T) {
	const turn, fact = "Ana: I bought a guitar.", "Ana owns a red Fiat."
	s := fakeSource{
		{content: fact, cosine: 0.32, whole: 0.5}, {content: turn, text: 8, cosine: 0.34}, {content: "Ana: I see."},
	}
	for i := range 150 {
		s = append(s, fake{content: fmt.Sprint("fact ", i), cosine: 0.1, whole: 0.45 - float64(i)/1000})
	}
	q := ask("What did Ana buy?")
	q.WholeVector = snippet.VectorOf([]float32{1})
	q.VectorWithoutNames = true
	s.wantFirst(t, q, turn, fact)
}

// The turns near the vector without names are all irrelevant, and the relevant facts are more than one list has.
func TestMinRelevanceHidesNoFactOfTheWholeQuery(t *testing.T) {
	s := withNoise(0.2, fake{content: "Ana: I moved."}, fake{content: "Ana: Did you?"})
	for i := range 150 {
		s = append(s, fake{content: fmt.Sprint("a fact ", i), cosine: 0.1, whole: 0.9 - float64(i)/1000})
	}
	q := ask("What is Ana's job?")
	q.WholeVector, q.MinRelevance = snippet.VectorOf([]float32{1}), 0.4
	if got, _ := s.search(t, q, 1000); len(got) != 150 {
		t.Errorf("found %d of 150 facts", len(got))
	}
}

func TestAReplyGainsFromTheTurnBeforeIt(t *testing.T) {
	const before, question, reply = "Ana: Hello!", "Bo: Have you been to Lisbon?", "Ana: Yes, with my sister."
	s := withNoise(0.1, fake{content: before, doc: "chat", cosine: 0.16},
		fake{content: question, doc: "chat", text: 8, cosine: 0.6}, fake{content: reply, doc: "chat", cosine: 0.15})
	s.wantFirst(t, snippet.Search{Text: "Who went to Lisbon with Ana?"}, question, before, reply)
	s.wantFirst(t, ask("Who went to Lisbon with Ana?"), reply, before, question)
}

func TestADateInTheQuery(t *testing.T) {
	const january, march, plan = "cooked soup", "cooked rice", "will cook fish on 20 March"
	s := withNoise(0.1, fake{content: january, day: 5, text: 6, cosine: 0.6},
		fake{content: march, day: 78, text: 5, cosine: 0.5},
		fake{content: plan, day: 20, text: 5.5, cosine: 0.55})
	// What was written then comes first, and what names the date.
	s.wantFirst(t, ask("What was cooked on 20 March?"), plan, march, january)
	s.wantFirst(t, ask("What was cooked on 19 March 2026?"), march, january, plan)
	own := ask("What was cooked in March?")
	own.CreatedSince = new(int64(0))
	for _, q := range []snippet.Search{
		{Text: "What was cooked in March?"}, own,
		ask("What was cooked in 1789?"), ask("What was cooked in 1989?"), // nothing was written then
		ask("What was cooked in 2026?"), // everything was
	} {
		if got, u := s.search(t, q, 1); got[0] != january || u.Around.Bounded() {
			t.Errorf("%q finds %q, and understands %+v", q.Text, got, u)
		}
	}

	// A hit of that day is found although 200 others are nearer.
	s = withNoise(0.3, fake{content: march, day: 78, cosine: 0.1})
	got, u := s.search(t, ask("What happened on 20 March?"), 100)
	if since := time.UnixMilli(*u.Around.Since).UTC(); !slices.Contains(got, march) || since.YearDay() != 79 {
		t.Errorf("the period begins at %v, and the hits are %q", since, got)
	}
}

func TestARelativeDateActsAsTheNamedOne(t *testing.T) {
	s := withNoise(0.1, fake{content: "soup", day: 70, text: 6, cosine: 0.6},
		fake{content: "rice", day: 78, text: 5, cosine: 0.5},
		fake{content: "cooks fish on 20 March", day: 20, text: 5.5, cosine: 0.55})
	for _, when := range []string{"on 20 March", "yesterday", "last Friday", "on 20 March, as I said last month"} {
		q := ask("What was cooked " + when + "?")
		q.NowMs = fake{day: 79}.createdMs()
		s.wantFirst(t, q, "cooks fish on 20 March", "rice", "soup")
	}
	q := ask("How do I restore yesterday's state?")
	q.NowMs = fake{day: 79}.createdMs()
	if _, u := (fakeSource{{day: 79, text: 1}}).search(t, q, 1); u.Around.Bounded() {
		t.Errorf("among today's documents, understood %+v", u)
	}
}

func TestADocumentFromTheFutureDoesNotDecideTheYear(t *testing.T) {
	s := fakeSource{{day: 5, text: 1}, {day: 78, text: 1}, {day: 5000, text: 1}}
	q := ask("What happened in March?")
	q.NowMs = fake{day: 100}.createdMs()
	if _, u := s.search(t, q, 1); !u.Around.Bounded() || time.UnixMilli(*u.Around.Since).UTC().Year() != 2026 {
		t.Errorf("understood %+v", u)
	}
}

// Only one shard has documents after February begins, and only the other has some in the period.
func TestShardsGiveARangeOfDatesTheYearThatOneDatabaseDoes(t *testing.T) {
	a, b := fakeSource{{day: -20}, {day: 345}}, fakeSource{{day: 450}}
	q := ask("What happened between November and February?")
	for _, shards := range [][]fakeSource{{slices.Concat(a, b)}, {a, b}} {
		var sum Clues
		for _, s := range shards {
			clues, err := FindClues(&q, s.docFreq, s.created)
			if err != nil {
				t.Fatal(err)
			}
			sum.add(clues)
		}
		u, _ := Understand(&q, sum, 3)
		if got := time.UnixMilli(*u.Around.Since).UTC().Format(time.DateOnly); got != "2026-11-01" {
			t.Errorf("with %d shards, the period begins on %s", len(shards), got)
		}
	}
}

func TestTheTextToEmbed(t *testing.T) {
	turns := fakeSource{{content: "Ana: I moved.", text: 1}, {content: "Ana: Did you?"}, {content: "User: No."}}
	for _, test := range []struct {
		s         fakeSource
		text      string
		want      string
		onlyTurns bool
	}{
		{turns, "Where does Ana live?", "Where does live?", true},
		{append(slices.Clone(turns), fake{content: "a fact"}), "Where does Ana live?", "Where does live?", false},
		{turns, "Who is Ana?", "", false},
	} {
		if _, u := test.s.search(t, ask(test.text), 1); u.WithoutNames != test.want || u.OnlyTurns != test.onlyTurns {
			t.Errorf("%q: understood %+v", test.text, u)
		}
	}
}

// The invariant of Ranking.Best, on which pages depend.
func TestTheOrderDoesNotDependOnHowManyHitsAreWanted(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	var s fakeSource
	for i := range 1500 {
		label := []string{"Ana: I say", "Bo: I say", "Bo: It is", "On 3 May"}[r.IntN(4)]
		if i%3 == 0 {
			label += strings.Repeat(" -", 150) // a long turn
		}
		s = append(s, fake{content: fmt.Sprint(label, " ", i), doc: fmt.Sprint("d", i/10), day: i / 10,
			text: max(0, 20*r.Float64()-12), cosine: r.Float64(), whole: r.Float64()})
	}
	for _, q := range []snippet.Search{
		{}, {Mode: snippet.ByText}, {MinRelevance: 0.9}, {OneADocument: true},
		{WholeVector: snippet.VectorOf([]float32{1})},
	} {
		q.Text, q.Understand = "What did Ana say on 3 May?", true
		all, _ := s.search(t, q, 1000)
		if distinct := slices.Compact(slices.Sorted(slices.Values(all))); len(distinct) != len(all) || len(all) < 150 {
			t.Errorf("%+v: %d hits, of which %d differ", q, len(all), len(distinct))
		}
		for _, want := range []int{1, 10, 150} {
			if got, _ := s.search(t, q, want); !slices.Equal(got, all[:min(want, len(all))]) {
				t.Errorf("%+v: the first %d hits differ", q, want)
			}
		}
	}
}

// failsOnce is a Source whose next call of Relevance returns err.
type failsOnce struct {
	fakeSource
	err error
}

func (s *failsOnce) Relevance(hit Scored) (float64, error) {
	if err := s.err; err != nil {
		s.err = nil
		return 0, err
	}
	return s.fakeSource.Relevance(hit)
}

// A hit that can't be read says nothing about whether relevant hits follow it.
func TestAFailedReadAtTheEndOfAListFailsTheSearch(t *testing.T) {
	q := snippet.Search{Text: "noise", Vector: snippet.VectorOf([]float32{1}), MinRelevance: 0.5}
	if err := q.Normalize(); err != nil {
		t.Fatal(err)
	}
	errRead := errors.New("the read has failed")
	r := Ranking{Source: &failsOnce{withNoise(0.9), errRead}, Search: &q, Metric: snippet.Cosine}
	if hits, err := r.Best(150); !errors.Is(err, errRead) {
		t.Errorf("%d of 200 relevant hits, and the error %v; want %v", len(hits), err, errRead)
	}
}

package httpapi

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// Released programs may rely on the erasure, and on the response.
func TestWithoutKeepPermanentAFactExpiresWithItsSuccessor(t *testing.T) {
	n := startNode(t, nil)
	n.remember(t, `{"id":"lyon","text":"Lyon"}`)
	rome := n.remember(t, `{"id":"rome","text":"Rome","days":7,"replaces":["lyon"]}`)
	var lyon wire.Document
	n.want(t, 200, &lyon, "GET", "/v1/collections/c/docs/lyon", "")
	expiresToo := lyon.ExpiresAt != nil && lyon.ExpiresAt.UnixMilli() == rome.ExpiresAt.UnixMilli()
	if !expiresToo || rome.Returning != nil || strings.Contains(string(lyon.Metadata), "suspended") {
		t.Errorf("the response is %+v, and the replaced fact %+v", rome, lyon)
	}
	if naples := n.remember(t, replacement("Naples", "rome")); naples.Notes != nil {
		t.Errorf("a fact that inherits a lifetime has the notes %q", naples.Notes)
	}
}

func TestASuspendedFactSurvivesCallsWithoutKeepPermanent(t *testing.T) {
	n := startNode(t, nil)
	n.remember(t, `{"id":"lyon","text":"Lyon"}`)
	const trip = `{"id":"rome","text":"Rome","days":7,"replaces":["lyon"],"keep_permanent":true}`
	for range 2 { // the retry names the fact too
		got := n.remember(t, trip, wire.HeaderIdempotencyKey, "key")
		if !slices.Equal(got.Returning, []string{"lyon"}) {
			t.Errorf("the response is %+v", got)
		}
	}
	n.remember(t, `{"id":"naples","text":"Naples","days":1,"replaces":["rome"]}`)
	if got := n.permanentDocuments(t); got != 1 {
		t.Errorf("%d documents are permanent, want the suspended one", got)
	}
	n.want(t, 204, nil, "DELETE", "/v1/collections/c/docs/rome", "")
	n.want(t, 204, nil, "DELETE", "/v1/collections/c/docs/naples", "")
	n.wantHistory(t, "Lyon")

	// The fact has returned, so it has no protection left, even against a successor with the same id.
	n.remember(t, `{"id":"naples","text":"Naples","days":1,"replaces":["lyon"]}`)
	n.want(t, 204, nil, "DELETE", "/v1/collections/c/docs/naples", "")
	n.wantFacts(t, `{}`, "")
}

// An extension changes only the trip, so the stored result doesn't have the suspended fact.
func TestTheRetryOfAnExtensionNamesTheReturningFact(t *testing.T) {
	n := startNode(t, nil)
	n.remember(t, `{"id":"lyon","text":"Lyon"}`)
	n.remember(t, `{"text":"Rome","days":7,"replaces":["lyon"],"keep_permanent":true}`)
	for range 2 {
		got := n.remember(t, `{"text":"Rome","days":10}`, wire.HeaderIdempotencyKey, "key")
		if !slices.Equal(got.Returning, []string{"lyon"}) {
			t.Errorf("the response is %+v", got)
		}
	}
}

// forGood is the lifetime of a permanent fact in a tripModel.
const forGood = math.MaxInt

// tripModel is what a user expects of calls with keep_permanent. It knows facts by their texts, and nothing of links.
type tripModel struct {
	t      *testing.T
	n      *node
	random *rand.Rand
	// days has the lifetimes of the current facts.
	days map[string]int
	// waitsFor maps a suspended fact to the current fact after which it returns.
	waitsFor map[string]string
	// stored has all versions, as the node has listed them after the last call.
	stored map[string]wire.Fact
	calls  []string
}

//test:long
func TestRandomHistoriesKeepPermanentFacts(t *testing.T) {
	n := startNode(t, nil)
	seeds := 40
	if testing.Short() {
		seeds = 4
	}
	for seed := range seeds {
		m := &tripModel{
			t: t, n: n, random: rand.New(rand.NewPCG(uint64(seed), 0)),
			days: map[string]int{}, waitsFor: map[string]string{},
		}
		m.create()
		m.check()
		steps := []func(){m.create, m.create, m.create, m.create, m.repeat, m.restore, m.forget, m.passTime}
		for range 30 {
			steps[m.random.IntN(len(steps))]()
			m.check()
			if t.Failed() {
				t.Fatalf("seed %d, after the calls\n%s", seed, strings.Join(m.calls, "\n"))
			}
		}
		n.want(t, 204, nil, "DELETE", "/v1/collections/c", "")
	}
}

// some returns up to n of the texts.
func (m *tripModel) some(n int, texts []string) []string {
	slices.Sort(texts)
	m.random.Shuffle(len(texts), func(i, j int) { texts[i], texts[j] = texts[j], texts[i] })
	return texts[:min(n, len(texts))]
}

func (m *tripModel) current() []string   { return slices.Collect(maps.Keys(m.days)) }
func (m *tripModel) suspended() []string { return slices.Collect(maps.Keys(m.waitsFor)) }

// waitingFor returns the facts that return after any of these, sorted.
func (m *tripModel) waitingFor(texts ...string) []string {
	waitsForOther := func(text string) bool { return !slices.Contains(texts, m.waitsFor[text]) }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.waitsFor)), waitsForOther)
}

func (m *tripModel) ids(texts []string) (ids []string) {
	for _, text := range texts {
		ids = append(ids, m.stored[text].ID)
	}
	return ids
}

// remember makes a call whose effect the model already has, and checks which facts the response expects back.
func (m *tripModel) remember(in wire.RememberInput) {
	in.KeepPermanent = true
	body := toJSON(m.t, in)
	m.calls = append(m.calls, body)
	out := m.n.remember(m.t, body)
	m.list()
	want := m.ids(m.waitingFor(in.Text))
	if !slices.Equal(slices.Sorted(slices.Values(out.Returning)), slices.Sorted(slices.Values(want))) {
		m.t.Errorf("returning is %q, want %q", out.Returning, want)
	}
}

// setLifetime makes a fact current. A permanent one cancels the return of those that wait for it.
func (m *tripModel) setLifetime(text string, days int) {
	m.days[text] = days
	if days == forGood {
		maps.DeleteFunc(m.waitsFor, func(_, successor string) bool { return successor == text })
	}
}

// create stores a new fact in place of up to two others: in one call, in two, or under the id of one of them.
func (m *tripModel) create() {
	replaced := m.some(m.random.IntN(3), m.current())
	in := wire.RememberInput{Text: fmt.Sprint("fact", len(m.calls))}
	days := []int{0, 0, 1, 3, 7, 99_999}[m.random.IntN(6)]
	in.Days = float64(days)
	switch way := m.random.IntN(4); {
	case len(replaced) > 0 && way == 0:
		in.ID = m.stored[replaced[0]].ID
	case way == 1:
		m.remember(in)
	}
	in.Replaces = m.ids(replaced)
	if days == 0 {
		for _, old := range replaced {
			days = max(days, m.days[old])
		}
	}
	if days == 0 || days == 99_999 {
		days = forGood
	}
	for _, text := range m.waitingFor(replaced...) {
		m.waitsFor[text] = in.Text
	}
	for _, old := range replaced {
		if m.days[old] == forGood {
			m.waitsFor[old] = in.Text
		}
		delete(m.days, old)
	}
	m.setLifetime(in.Text, days)
	m.remember(in)
}

// repeat says a current fact again, which may extend its lifetime.
func (m *tripModel) repeat() {
	for _, text := range m.some(1, m.current()) {
		in := wire.RememberInput{Text: text}
		days := []int{1, 5, 9, forGood}[m.random.IntN(4)]
		if days != forGood {
			in.Days = float64(days)
		}
		m.setLifetime(text, max(days, m.days[text]))
		m.remember(in)
	}
}

// restore brings a suspended fact back early. If it replaces its successor, the others that wait for that return too.
func (m *tripModel) restore() {
	for _, text := range m.some(1, m.suspended()) {
		in := wire.RememberInput{Text: text, Days: float64(m.random.IntN(2))}
		back := []string{text}
		if successor := m.waitsFor[text]; m.random.IntN(3) > 0 {
			in.Replaces = m.ids([]string{successor})
			back = m.waitingFor(successor)
			delete(m.days, successor)
		}
		m.bringBack(back)
		m.remember(in)
	}
}

func (m *tripModel) bringBack(texts []string) {
	for _, text := range texts {
		delete(m.waitsFor, text)
		m.days[text] = forGood
	}
}

func (m *tripModel) forget() {
	for _, text := range m.some(1, append(m.current(), m.suspended()...)) {
		m.calls = append(m.calls, "forget "+text)
		m.n.want(m.t, 200, nil, "POST", forgetPath, toJSON(m.t, wire.ForgetInput{IDs: m.ids([]string{text})}))
		for _, gone := range append(m.waitingFor(text), text) {
			delete(m.waitsFor, gone)
			delete(m.days, gone)
		}
	}
}

// passTime lets all documents expire that have at most some number of days to live.
func (m *tripModel) passTime() {
	days := 1 + m.random.IntN(9)
	m.calls = append(m.calls, fmt.Sprint("expire up to ", days, " days"))
	past := toJSON(m.t, map[string]any{"expires_at": time.Now().Add(-time.Hour)})
	for _, f := range m.stored {
		if lifetimeOf(f) <= days {
			m.n.want(m.t, 200, nil, "PATCH", "/v1/collections/c/docs/"+f.ID, past)
		}
	}
	for _, text := range m.current() {
		if m.days[text] <= days {
			delete(m.days, text)
			m.bringBack(m.waitingFor(text))
		}
	}
}

func lifetimeOf(f wire.Fact) int {
	if f.ExpiresAt == nil {
		return forGood
	}
	return int(math.Round(time.Until(f.ExpiresAt.Time).Hours() / 24))
}

func (m *tripModel) list() {
	var all wire.RecallResult
	m.n.want(m.t, 200, &all, "POST", "/v1/collections/c/recall", `{"history":true,"limit":1000}`)
	m.stored = map[string]wire.Fact{}
	for _, f := range all.Facts {
		m.stored[f.Text] = f
	}
}

// check compares the current facts with the model. No former version may be left that leads to no current fact.
func (m *tripModel) check() {
	m.list()
	got := map[string]int{}
	for text, f := range m.stored {
		switch {
		case f.ReplacedBy == "":
			got[text] = lifetimeOf(f)
		case f.CurrentID == "":
			m.t.Errorf("%s is hidden for good", text)
		}
	}
	if !maps.Equal(got, m.days) {
		m.t.Errorf("the current facts and their days are %v, want %v", got, m.days)
	}
}

// The first call restores the fact, and its notes advise the second. That is no correction in two calls, whose fact
// would inherit a lifetime, even though the restored fact is only a minute old.
func TestAFactThatIsRestoredInTwoCallsStaysPermanent(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/lyon", toJSON(t, map[string]any{
		"content":    "Lyon",
		"metadata":   map[string]string{"text_sha256": fmt.Sprintf("%x", sha256.Sum256([]byte("Lyon")))},
		"created_at": time.Now().Add(-time.Minute),
	}))
	n.remember(t, `{"id":"rome","text":"Rome","days":7,"replaces":["lyon"],"keep_permanent":true}`)
	n.remember(t, `{"text":"Lyon"}`)
	got := n.remember(t, `{"text":"Lyon","replaces":["rome"],"keep_permanent":true}`)
	if got.ID != "lyon" || got.ExpiresAt != nil {
		t.Errorf("the response is %+v", got)
	}
	n.wantFacts(t, `{}`, "Lyon")
}

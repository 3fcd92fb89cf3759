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
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestATemporaryFactSuspendsAPermanentOne(t *testing.T) {
	n := startNode(t, nil)
	n.remember(t, `{"id":"lyon","text":"Lyon"}`)
	const trip = `{"id":"rome","text":"Rome","days":7,"replaces":["lyon"],"keep_permanent":false}`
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

	n.remember(t, `{"id":"naples","text":"Naples","days":1,"replaces":["lyon"]}`)
	for range 2 {
		var got wire.ForgetResult
		n.want(t, 200, &got, "POST", forgetPath, `{"ids":["naples"]}`, wire.HeaderIdempotencyKey, "forget")
		if !slices.Equal(got.Kept, []string{"lyon"}) || got.FormerVersions != 0 {
			t.Errorf("forget returns %+v", got)
		}
	}
	n.wantHistory(t, "Lyon")
}

func TestAShortTripShortensNoLongerStay(t *testing.T) {
	n := startNode(t, nil)
	n.remember(t, `{"id":"lyon","text":"Lyon"}`)
	stay := n.remember(t, `{"id":"berlin","text":"Berlin","days":90,"replaces":["lyon"]}`)
	if got := n.remember(t, `{"id":"rome","text":"Rome","days":2,"replaces":["berlin"]}`); len(got.Returning) != 1 {
		t.Errorf("the response is %+v", got)
	}
	n.wantHistory(t, "Berlin>Rome", "Lyon>Berlin", "Rome")
	n.want(t, 200, nil, "PATCH", "/v1/collections/c/docs/rome", `{"expires_at":"2001-01-01T00:00:00Z"}`)
	var out wire.RecallResult
	n.want(t, 200, &out, "POST", "/v1/collections/c/recall", `{}`)
	if len(out.Facts) != 1 || out.Facts[0].ExpiresAt.UnixMilli() != stay.ExpiresAt.UnixMilli() {
		t.Errorf("the facts are %+v, want the stay until %v", out.Facts, stay.ExpiresAt)
	}
	// The overwritten home goes on waiting for the stay, and doesn't return together with it.
	n.remember(t, `{"id":"lyon","text":"Pisa","days":2,"replaces":["berlin"]}`)
	n.wantHistory(t, "Berlin>Pisa", "Lyon>Berlin", "Pisa")
}

// putFact stores a permanent fact that was created a minute ago.
func (n *node) putFact(t *testing.T, id, text string) {
	t.Helper()
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/"+id, toJSON(t, map[string]any{
		"content":    text,
		"metadata":   map[string]string{"text_sha256": fmt.Sprintf("%x", sha256.Sum256([]byte(text)))},
		"created_at": time.Now().Add(-time.Minute),
	}))
}

func TestNoFactInheritsALifetime(t *testing.T) {
	n := startNode(t, nil)
	n.putFact(t, "older", "older")
	n.putFact(t, "former", "former")
	n.remember(t, `{"id":"waiting","text":"waiting","replaces":["former"]}`)
	n.remember(t, `{"text":"away","days":7,"replaces":["waiting"]}`)
	n.remember(t, `{"text":"temporary","days":3}`)
	const refused = 0
	for _, step := range []struct {
		text        string
		storedFirst bool
		days        float64
		want        int
	}{
		{text: "new", want: refused},
		{text: "new", days: 99_999, want: forGood},
		{text: "corrected", storedFirst: true, want: refused},
		{text: "corrected again", storedFirst: true, days: 2, want: 2},
		{text: "temporary", want: 3},
		{text: "older", want: forGood},
		{text: "waiting", want: forGood},
		{text: "former", want: forGood},
	} {
		trip := n.remember(t, toJSON(t, wire.RememberInput{Text: fmt.Sprint("trip", step), Days: 7})).ID
		if step.storedFirst {
			n.remember(t, toJSON(t, wire.RememberInput{Text: step.text}))
		}
		body := toJSON(t, wire.RememberInput{Text: step.text, Days: step.days, Replaces: []string{trip}})
		if step.want == refused {
			got := n.want(t, 422, nil, "POST", rememberPath, body).problem(t)
			if got.Field != "days" || got.Outcome != "not_applied" || !strings.Contains(got.Detail, "days 99999") {
				t.Errorf("remember %s: %+v", body, got)
			}
		} else if got := lifetimeOf(wire.Fact{ExpiresAt: n.remember(t, body).ExpiresAt}); got != step.want {
			t.Errorf("remember %s: the fact lives for %d days, want %d", body, got, step.want)
		}
	}
}

// The first call lacks the days, so it has replaced the home for good.
func TestAFactThatBecomesTemporarySuspendsWhatItHasReplaced(t *testing.T) {
	n := startNode(t, nil)
	n.putFact(t, "office", "Office")
	n.putFact(t, "place", "Porto")
	n.remember(t, `{"id":"place","text":"Lyon","replaces":["place"]}`)
	n.remember(t, `{"text":"Another fact lets the clock advance."}`)
	n.remember(t, `{"id":"place","text":"Rome","replaces":["place"]}`)
	n.remember(t, `{"id":"desk","text":"Desk","replaces":["office"]}`)
	n.remember(t, `{"text":"Rome","replaces":["desk"]}`)
	n.remember(t, `{"id":"place","text":"Rome","days":7}`)
	n.want(t, 200, nil, "POST", forgetPath, `{"ids":["place"]}`)
	n.wantHistory(t, "Another fact lets the clock advance.", "Desk", "Lyon", "Office>Desk", "Porto>Lyon")
}

// Each way begins with the fact or the ordinary document "home", and ends with a trip of seven days.
func TestTheHomeReturnsHoweverTheTripWasStored(t *testing.T) {
	const trip = `{"text":"Rome","days":7,"replaces":["home"]}`
	const overwrite = `{"id":"home","text":"Rome","days":7}`
	const move = `{"id":"rome","text":"Rome","replaces":["home"]}`
	const patch = `{"expires_at":"2999-01-01T00:00:00Z"}`
	tomorrow := toJSON(t, map[string]any{"expires_at": time.Now().AddDate(0, 0, 1)})
	n := startNode(t, nil)
	for name, calls := range map[string][]string{
		"said again":             {trip, `{"text":"Rome"}`},
		"said again with its id": {overwrite, `{"id":"home","text":"Rome"}`},
		"stored first":           {`{"text":"Rome"}`, trip, trip},
		"replaced first":         {move, trip},
		"overwritten":            {overwrite, overwrite},
		"overwritten twice":      {`{"id":"home","text":"Pisa","days":6}`, overwrite},
		"overwritten as it waits": {
			`{"id":"pisa","text":"Pisa","days":6,"replaces":["home"]}`,
			`{"id":"home","text":"Rome","days":7,"replaces":["pisa"]}`,
		},
		"replaced by its id":    {`{"id":"home","text":"Rome","days":7,"replaces":["home"]}`},
		"patched and shortened": {move, patch, `{"id":"rome","text":"Rome","days":7}`},
		"patched and replaced":  {move, tomorrow, `{"text":"Pisa","days":7,"replaces":["rome"]}`},
	} {
		for _, kind := range []string{"fact", "document"} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				defer n.want(t, 204, nil, "DELETE", "/v1/collections/c", "")
				if kind == "fact" {
					n.putFact(t, "home", "Lyon")
				} else {
					n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/home", `{"content":"Lyon"}`)
				}
				var last wire.Fact
				for _, body := range calls {
					if body == patch || body == tomorrow {
						n.want(t, 200, nil, "PATCH", "/v1/collections/c/docs/rome", body)
						continue
					}
					out := n.remember(t, body)
					last = wire.Fact{ID: out.ID, ExpiresAt: out.ExpiresAt}
				}
				if days := lifetimeOf(last); days != 7 || n.permanentDocuments(t) != 1 {
					t.Errorf("the trip lasts %d days, and %d documents are permanent", days, n.permanentDocuments(t))
				}
				n.want(t, 200, nil, "POST", forgetPath, toJSON(t, wire.ForgetInput{IDs: []string{last.ID}}))
				n.wantHistory(t, "Lyon")
			})
		}
	}
}

func TestDaysDoNotShortenAnEstablishedFact(t *testing.T) {
	n := startNode(t, nil)
	n.putFact(t, "rome", "Rome")
	n.remember(t, `{"id":"home","text":"Lyon"}`)
	n.remember(t, `{"text":"Rome","days":7}`)
	n.remember(t, `{"text":"Rome","days":7,"replaces":["rome"]}`)
	got := n.want(t, 422, nil, "POST", rememberPath, `{"text":"Rome","days":7,"replaces":["home"]}`).problem(t)
	if !strings.Contains(got.Detail, `with the id "rome"`) || n.permanentDocuments(t) != 2 {
		t.Errorf("the refusal is %+v, and %d documents are permanent", got, n.permanentDocuments(t))
	}
	advised := n.remember(t, `{"id":"rome","text":"Rome","days":7,"replaces":["home"]}`)
	if !slices.Equal(advised.Returning, []string{"home"}) {
		t.Errorf("the response is %+v", advised)
	}
}

func TestATripUnderTheSameIDKeepsTheHistory(t *testing.T) {
	n := startNode(t, nil)
	n.remember(t, `{"id":"place","text":"Porto"}`)
	n.remember(t, `{"id":"place","text":"Lyon","replaces":["place"]}`)
	const trip = `{"id":"place","text":"Rome","replaces":["place"],"days":7}`
	n.remember(t, trip)
	n.want(t, 200, nil, "POST", forgetPath, `{"ids":["place"]}`)
	n.wantHistory(t, "Lyon", "Porto>Lyon")

	// This history can't be moved atomically.
	n.remember(t, `{"id":"place","text":"Graz"}`)
	n.putLinked(t, 0, snippet.MaxBatch, "earlier", func(int) string { return "place" })
	if got := n.want(t, 422, nil, "POST", rememberPath, trip).problem(t); !strings.Contains(got.Detail, "without id") {
		t.Errorf("the refusal is %+v", got)
	}
	n.remember(t, `{"text":"Rome","replaces":["place"],"days":7}`)
	if got, want := n.permanentDocuments(t), 3+snippet.MaxBatch; got != want {
		t.Errorf("%d documents are permanent, want %d", got, want)
	}
}

func TestRecallAndSimilarShowWhatWillReturn(t *testing.T) {
	n := startNode(t, nil)
	n.remember(t, `{"id":"faro","text":"Ben lives in Faro."}`)
	n.remember(t, `{"id":"lyon","text":"Ben lives in Lyon.","replaces":["faro"]}`)
	n.remember(t, `{"text":"Ben is in Oslo.","days":5,"replaces":["lyon"]}`)
	for body, want := range map[string]string{
		`{}`:                   "Ben lives in Lyon.",
		`{"text":"Faro"}`:      "Ben lives in Lyon.",
		`{"max_text_bytes":3}`: "Ben",
	} {
		var out wire.RecallResult
		n.want(t, 200, &out, "POST", "/v1/collections/c/recall", body)
		if len(out.Facts) != 1 || !slices.Equal(out.Facts[0].WillReturn, []wire.Returning{{ID: "lyon", Text: want}}) {
			t.Errorf("recall %s: %+v", body, out.Facts)
		}
	}
	similar := n.remember(t, `{"text":"Ben has moved to Graz."}`).Similar
	if len(similar) != 1 || len(similar[0].WillReturn) != 1 || similar[0].WillReturn[0].ID != "lyon" {
		t.Errorf("similar is %+v", similar)
	}
}

// An extension changes only the trip, so the stored result doesn't have the suspended fact.
func TestTheRetryOfAnExtensionNamesTheReturningFact(t *testing.T) {
	n := startNode(t, nil)
	n.remember(t, `{"id":"lyon","text":"Lyon"}`)
	n.remember(t, `{"text":"Rome","days":7,"replaces":["lyon"]}`)
	for range 2 {
		got := n.remember(t, `{"text":"Rome","days":10}`, wire.HeaderIdempotencyKey, "key")
		if !slices.Equal(got.Returning, []string{"lyon"}) {
			t.Errorf("the response is %+v", got)
		}
	}
}

// forGood is the lifetime of a permanent fact in a tripModel.
const forGood = math.MaxInt

// tripModel is what a user expects of temporary facts. It knows facts by their texts, and nothing of links.
type tripModel struct {
	t      *testing.T
	n      *node
	random *rand.Rand
	// days has the lifetimes of the current facts.
	days map[string]int
	// waitsFor maps a permanent fact to the current fact after which it returns. A temporary fact is replaced only by
	// one that lasts as long; package facttest has the other cases.
	waitsFor map[string]string
	// stored has all versions, as the node has listed them after the last call.
	stored map[string]wire.Fact
	calls  []string
}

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
	for _, old := range replaced {
		if days != 0 && m.days[old] != forGood {
			days = max(days, m.days[old])
		}
	}
	in.Days = float64(days)
	switch way := m.random.IntN(4); {
	case len(replaced) > 0 && way == 0:
		in.ID = m.stored[replaced[0]].ID
	case way == 1:
		m.remember(in)
	case len(replaced) > 0 && way == 2:
		m.remember(wire.RememberInput{Text: in.Text})
	}
	in.Replaces = m.ids(replaced)
	if days == 0 {
		for _, old := range replaced {
			days = max(days, m.days[old])
		}
		if days > 0 && days != forGood {
			m.n.want(m.t, 422, nil, "POST", rememberPath, toJSON(m.t, in))
			in.Days = float64(days)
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
		days := []int{0, 1, 5, 9, 99_999}[m.random.IntN(5)]
		in.Days = float64(days)
		if days == 99_999 || days == 0 && len(m.waitingFor(text)) == 0 {
			days = forGood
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
		m.bringBack(m.waitingFor(text))
		delete(m.waitsFor, text)
		delete(m.days, text)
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

// The first call restores the fact, and its notes advise the second. That is no correction in two calls, which
// would need days, even though the restored fact is only a minute old.
func TestAFactThatIsRestoredInTwoCallsStaysPermanent(t *testing.T) {
	n := startNode(t, nil)
	n.putFact(t, "lyon", "Lyon")
	n.remember(t, `{"id":"rome","text":"Rome","days":7,"replaces":["lyon"]}`)
	n.remember(t, `{"text":"Lyon"}`)
	got := n.remember(t, `{"text":"Lyon","replaces":["rome"]}`)
	if got.ID != "lyon" || got.ExpiresAt != nil {
		t.Errorf("the response is %+v", got)
	}
	n.wantFacts(t, `{}`, "Lyon")
}

package mcpserver_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/mcpserver"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	forgetAdvice = "call forget with its id"
	readAdvice   = "read it first if it is partial"
)

// withReturning is a memory in a tool's result, or the result of remember or read.
type withReturning struct {
	Text       string
	WillReturn []struct{ ID, Text string } `json:"will_return"`
	Memories   []withReturning
	Similar    []withReturning
}

// seesReturning checks the texts in every will_return of a tool's result. want is in alphabetical order.
func (a *agent) seesReturning(tool string, arguments toolInput, want ...string) {
	a.t.Helper()
	result := decoded[withReturning](a, tool, arguments)
	var got []string
	for _, memory := range slices.Concat([]withReturning{result}, result.Memories, result.Similar) {
		for _, waiting := range memory.WillReturn {
			got = append(got, waiting.Text)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		a.t.Errorf("%s %v shows that %q will return, want %q", tool, arguments, got, want)
	}
}

// recallShowsReturning is seesReturning for the node's own list of facts.
func (m memoryTest) recallShowsReturning(want ...string) {
	m.t.Helper()
	var result wire.RecallResult
	m.request(http.StatusOK, http.MethodPost, m.path("/recall?consistency=linearizable"), toolInput{}, &result)
	var got []string
	for _, fact := range result.Facts {
		for _, waiting := range fact.WillReturn {
			got = append(got, waiting.Text)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		m.t.Errorf("recall shows that %q will return, want %q", got, want)
	}
}

// A case of TestPermanentMemoriesSurvive: every tool shows the old home behind the trip, so the agent can forget it.
func moveDuringATrip(m memoryTest) {
	a := m.agent()
	porto := a.replace("Home Porto", a.remember("Faro"))
	trip := toolInput{"text": "Rome", "days": 7, "replaces": []string{porto, a.remember("Office")}}
	a.seesReturning("remember", trip, "Home Porto", "Office")
	rome := a.stores(toolInput{"text": "Rome", "days": 7}, "will never be true again")
	a.seesReturning("read", toolInput{"id": rome}, "Home Porto", "Office")
	for _, search := range []toolInput{{}, {"query": "home"}, {"query": "Rome"}, {"history": true}} {
		a.seesReturning("search", search, "Home Porto", "Office")
	}
	a.must("search", toolInput{"query": "home"}, porto, forgetAdvice, "!"+readAdvice)
	a.isRefused("remember", toolInput{"text": "Home Lyon", "replaces": porto}, "forget its id")
	a.seesReturning("remember", toolInput{"text": "Home Lyon"}, "Home Porto", "Office")

	a.must("forget", toolInput{"ids": porto})
	a.seesReturning("search", toolInput{}, "Office")
	m.expire(rome)
	a.must("search", toolInput{}, "!will_return")
	a.has("Home Lyon", "Office")
}

// A case of TestPermanentMemoriesSurvive: of the documents that remember didn't write, those are shown that do return.
func notesWillReturn(m memoryTest) {
	a := m.agent()
	for _, id := range []string{"lasting", "older"} {
		m.request(http.StatusCreated, http.MethodPut, m.path("/docs/"+id), toolInput{"content": id}, nil)
	}
	brief := toolInput{"content": "brief", "expires_at": time.Now().Add(time.Hour)}
	m.request(http.StatusCreated, http.MethodPut, m.path("/docs/brief"), brief, nil)
	home := a.replace("Porto", "older")
	rome := a.stores(toolInput{"text": "Rome", "days": 7, "replaces": []string{home, "lasting", "brief"}})
	a.seesReturning("search", toolInput{}, "Porto", "lasting")
	m.recallShowsReturning("Porto", "lasting")
	a.must("search", toolInput{}, readAdvice)

	// The note waits for a later successor too.
	naples := m.replaceFor(8, "Naples", rome).ID
	m.recallShowsReturning("Porto", "lasting")
	a.seesReturning("read", toolInput{"id": naples}, "Porto", "lasting")
	m.expire("brief", rome, naples)
	a.has("Porto", "lasting", "older>Porto")
}

func TestNearerMemoriesDoNotHideAReturningOne(t *testing.T) {
	t.Parallel()
	m := newMemoryTest(t)
	a := m.agent()
	for _, id := range []string{"note", "outdated"} {
		m.request(http.StatusCreated, http.MethodPut, m.path("/docs/"+id), toolInput{"content": "Ana's " + id}, nil)
	}
	a.stores(toolInput{"text": "Rome", "days": 7, "replaces": a.remember("Ana lives in Porto")})
	a.stores(toolInput{"text": "Oslo", "days": 7, "replaces": "note"})
	a.stores(toolInput{"text": "Permanent", "replaces": "outdated"})
	for _, subject := range []string{"job", "flat", "sister"} {
		a.remember("Ana has a " + subject + " in Berlin, and moved")
	}
	move := toolInput{"text": "Ana has moved to Berlin"}
	a.seesReturning("remember", move, "Ana lives in Porto", "Ana's note")
	a.must("remember", move, "job", "flat", "sister", "!Permanent")
}

func TestALongReturningMemoryIsReadBeforeItIsForgotten(t *testing.T) {
	t.Parallel()
	m := newMemoryTest(t)
	a := m.agent()
	long := a.remember(strings.Repeat("Ana lives in Porto. ", 200))
	a.stores(toolInput{"text": "Rome", "days": 7, "replaces": long}, `"partial":true`, readAdvice)
	m.agent(readOnly).must("search", toolInput{}, `"partial":true`, "!"+readAdvice)
}

func TestReplacedNotesDoNotHideAReturningMemory(t *testing.T) {
	t.Parallel()
	m := newMemoryTest(t)
	a := m.agent()
	rome := a.stores(toolInput{"text": "Rome", "days": 7, "replaces": a.remember("Porto")}, "!"+forgetAdvice)
	for group := range 11 {
		var notes []string
		for i := range 10 {
			id := fmt.Sprint("note-", group, "-", i)
			m.request(http.StatusCreated, http.MethodPut, m.path("/docs/"+id), toolInput{"content": id}, nil)
			notes = append(notes, id)
		}
		a.stores(toolInput{"text": fmt.Sprint("Summary ", group), "replaces": notes})
	}
	a.seesReturning("read", toolInput{"id": rome}, "Porto")
}

func TestReturningMemoriesStayWithTheirOwner(t *testing.T) {
	t.Parallel()
	m := newMemoryTest(t)
	m.addShard()
	m.create(toolInput{"ids": wire.IDsPerOwner})
	everybody := m.agent()
	agents := map[string]*agent{
		"Ana's": m.agent(ownedBy("ana")), "Ben's": m.agent(ownedBy("ben")), "Nobody's": everybody,
	}
	for text, a := range agents {
		a.stores(toolInput{"text": text, "id": "home"})
		a.seesReturning("remember", toolInput{"text": "Trip", "id": "trip", "days": 7, "replaces": "home"}, text)
	}
	everybody.seesReturning("search", toolInput{}, "Ana's", "Ben's", "Nobody's")
	m.recallShowsReturning("Ana's", "Ben's", "Nobody's")
	everybody.must("read", toolInput{"id": "trip", "owner": "agent/ben"},
		`"will_return":[{"id":"home","owner":"agent/ben","text":"Ben's"}]`, `"expires"`, forgetAdvice)

	// An agent that can't forget a memory isn't told to.
	readsBen := func(o *mcpserver.Options) { o.ReadOwners = []wire.Owner{{Type: "agent", ID: "ben"}} }
	m.agent(ownedBy("cem"), readsBen).must("search", toolInput{}, "Ben's", "!Ana's", "!"+forgetAdvice)
	m.agent(ownedBy("ana"), readOnly).must("search", toolInput{}, "Ana's", "!Ben's", "!"+forgetAdvice)
}

func TestToolsSayIfReturningMemoriesCannotBeRead(t *testing.T) {
	t.Parallel()
	m := newMemoryTest(t)
	m.agent().goesToRome()
	a := m.behind(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		body, _ := io.ReadAll(r.Body)
		if bytes.Contains(body, []byte(`"ids"`)) {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		node.ServeHTTP(w, r)
	})
	a.stores(toolInput{"text": "Rome", "days": 10}, "could be listed", `"returning"`)
}

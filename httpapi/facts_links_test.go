package httpapi

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// These tests are about what ordinary writes do to the links between versions.

// settleFacts does the work of a shard's leader, and returns how many changes were recorded.
func (n *node) settleFacts(t *testing.T) (recorded int) {
	t.Helper()
	for {
		changes, clear, _, err := n.state.Unsettled(t.Context())
		if err == nil && clear != nil {
			err = n.server.SettleFacts(t.Context(), changes)
		}
		if err == nil && clear != nil {
			_, err = n.apply(clear)
		}
		if err != nil {
			t.Fatal(err)
		}
		if clear == nil {
			return recorded
		}
		recorded += len(changes)
	}
}

// failSettlements makes every batch that settles links fail, until the returned function is called.
func (n *node) failSettlements() (stop func()) {
	n.onPropose = func(_ context.Context, c *command.Command) error {
		if mutations := c.Mutations(); len(mutations) > 0 && mutations[0].GetLinks() == command.Links_SETTLE {
			return contract.ErrNoLeader
		}
		return nil
	}
	return func() { n.onPropose = nil }
}

// goToRome stores the history that the tables of this file begin with.
func (n *node) goToRome(t *testing.T) {
	t.Helper()
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/note", `{"content":"Note"}`)
	n.remember(t, `{"id":"faro","text":"Faro","replaces":["note"]}`)
	n.remember(t, `{"id":"lyon","text":"Lyon","replaces":["faro"]}`)
	n.remember(t, `{"id":"rome","text":"Rome","days":7,"replaces":["lyon"],"tags":["trip"]}`)
}

const unchangedTrip = "Faro>Lyon Lyon>Rome Note>Faro Rome"

var ordinaryWrites = []struct {
	name string
	// requests have a method, a path below the collection, and a body.
	requests []string
	want     string
}{
	{"the trip is deleted", []string{"DELETE /docs/rome"}, "Faro>Lyon Lyon Note>Faro"},
	{"a filter deletes the trip", []string{`POST /delete {"filter":{"tags":"trip"}}`}, "Faro>Lyon Lyon Note>Faro"},
	{"the home is deleted", []string{"DELETE /docs/lyon"}, "Note>Rome Rome"},
	{"a filter deletes a move", []string{
		`PATCH /docs/rome {"expires_at":null}`, `POST /delete {"filter":{"tags":"trip"}}`,
	}, "Faro>Lyon Lyon Note>Faro"},
	{"a condition beside an id deletes the home", []string{"DELETE /docs?id=lyon&created_since=2001-01-01T00:00:00Z"},
		"Faro>Rome Note>Faro Rome"},
	{"a sync deletes the home and the trip", []string{`POST /batch {"operations":[
		{"op":"delete_doc","id":"lyon","keep_history":true},{"op":"delete_doc","id":"rome","keep_history":true}]}`},
		"Faro Note>Faro"},
	{"a middle version is deleted", []string{"DELETE /docs/faro"}, "Lyon>Rome Note>Lyon Rome"},
	{"the trip has expired", []string{`PATCH /docs/rome {"expires_at":"2001-01-01T00:00:00Z"}`},
		"Faro>Lyon Lyon Note>Faro"},
	{"the trip becomes a move", []string{`PATCH /docs/rome {"expires_at":null}`, "DELETE /docs/rome"}, "Note"},
	{"a text is put again", []string{`PUT /docs/lyon {"content":"Lyon"}`}, unchangedTrip},
	{"a fact that a program has put again stays", []string{
		`PUT /docs/faro {"content":"Faro","metadata":{"source":"app"}}`, "DELETE /docs/rome", "DELETE /docs/lyon",
	}, "Faro Note>Faro"},
	{"so does a current one", []string{
		`PUT /docs/rome {"content":"Rome"}`, `POST /remember {"id":"graz","text":"Graz","replaces":["rome"]}`,
		"DELETE /docs/graz",
	}, "Faro>Lyon Lyon>Rome Note>Faro Rome"},
	{"a text is edited", []string{`PATCH /docs/faro/snippets/0 {"content":"Fargo"}`},
		"Fargo Lyon>Rome Note>Fargo Rome"},
	{"an edited fact is erased", []string{
		`PATCH /docs/rome/snippets/0 {"content":"Roma"}`,
		`POST /remember {"id":"graz","text":"Graz","days":99999,"replaces":["rome"]}`,
		"DELETE /docs/graz",
	}, "Note"},
	{"an overwritten successor is deleted", []string{`PUT /docs/rome {"content":"Graz"}`, "DELETE /docs/rome"}, "Note"},
	{"a batch deletes the trip and puts it again", []string{`POST /batch {"operations":[{"op":"delete_doc","id":"rome"},
		{"op":"put_doc","id":"rome","doc":{"content":"Graz"}}]}`}, "Faro>Lyon Graz Lyon>Graz Note>Faro"},
	{"a batch makes the home temporary and deletes it", []string{"DELETE /docs/rome", `POST /batch {"operations":[
		{"op":"patch_doc","id":"lyon","patch":{"expires_at":"2999-01-01T00:00:00Z"}},
		{"op":"delete_doc","id":"lyon"}]}`},
		"Faro Note>Faro"},
	{"a note has a field of its own for a hash", []string{
		`PATCH /docs/note {"metadata":{"text_sha256":"unknown"}}`, "DELETE /docs/rome", "DELETE /docs/lyon",
	}, "Note"},
	{"a note's text is remembered", []string{`POST /remember {"text":"Note"}`,
		`POST /remember {"id":"x","text":"X","replaces":["note"]}`,
		"DELETE /docs/x"}, "Faro>Lyon Lyon>Rome Note Rome"},
	{"a link is copied to another text",
		[]string{`PUT /docs/copy {"content":"Copy","metadata":{"_snipdb_replaced_by":"rome",
		"_snipdb_replaced_text":{"by":"rome","returns_ms":0,"sha256":"that of Lyon"}}}`}, "Copy " + unchangedTrip},
}

// Each write has the same effect whether its request settles the links, or fails to and leaves that to the leader.
func TestOrdinaryWritesKeepTheLinksTrue(t *testing.T) {
	n := startNode(t, nil)
	for _, write := range ordinaryWrites {
		for _, isInterrupted := range []bool{false, true} {
			t.Run(fmt.Sprint(write.name, "/interrupted=", isInterrupted), func(t *testing.T) {
				defer n.want(t, 204, nil, "DELETE", "/v1/collections/c", "")
				n.goToRome(t)
				for _, request := range write.requests {
					method, rest, _ := strings.Cut(request, " ")
					path, body, _ := strings.Cut(rest, " ")
					resume := func() {}
					if isInterrupted {
						resume = n.failSettlements()
					}
					got := n.do(t, method, "/v1/collections/c"+path, body)
					resume()
					if got.status >= 300 && (!isInterrupted || got.problem(t).Outcome != contract.OutcomeUnknown) {
						t.Fatalf("%s: %d %s", request, got.status, got.body)
					}
					if isInterrupted {
						n.settleFacts(t)
					}
				}
				n.wantHistory(t, strings.Fields(write.want)...)
				n.settleFacts(t)
				n.wantHistory(t, strings.Fields(write.want)...)
			})
		}
	}
}

func TestAWriteThatClosesACycleCutsTheOtherLink(t *testing.T) {
	n := startNode(t, nil)
	n.goToRome(t)
	n.want(t, 200, nil, "PATCH", "/v1/collections/c/docs/rome", `{"metadata":{"_snipdb_replaced_by":"faro"}}`)
	n.settleFacts(t)
	n.wantHistory(t, "Faro>Lyon", "Lyon", "Note>Faro", "Rome>Faro")
}

// With ids per owner, a batch may as well put the new owner's document first.
func TestAMoveThatPutsBeforeItDeletesErasesNothing(t *testing.T) {
	const ana, ben = `"owner":{"type":"user","id":"ana"}`, `"owner":{"type":"user","id":"ben"}`
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c", `{"ids":"per_owner"}`)
	n.remember(t, `{"id":"faro","text":"Faro",`+ana+`}`)
	n.remember(t, `{"id":"lyon","text":"Lyon","replaces":["faro"],`+ana+`}`)
	n.want(t, 200, nil, "POST", "/v1/collections/c/batch", `{"operations":[
		{"op":"put_doc","id":"lyon","doc":{"content":"Lyon",`+ben+`}},{"op":"delete_doc","id":"lyon",`+ana+`}]}`)
	n.settleFacts(t)
	n.wantHistory(t, "Faro>Lyon", "Lyon")
}

// A sync puts the lines of an export, and then deletes the documents that the export lacks.
func TestANewerExportRestoresAFactInACopy(t *testing.T) {
	n := startNode(t, nil)
	export := func() string { return string(n.want(t, 200, nil, "GET", "/v1/collections/c/export", "").body) }
	load := func(lines string) {
		n.want(t, 200, nil, "POST", "/v1/collections/c/import", lines, "Content-Type", "application/x-ndjson")
	}
	n.remember(t, `{"id":"faro","text":"Faro"}`)
	n.remember(t, `{"text":"Faro"}`)
	early := export()
	n.remember(t, `{"id":"lyon","text":"Lyon","replaces":["faro"]}`)
	replaced := export()
	n.remember(t, `{"text":"Faro"}`)
	n.want(t, 200, nil, "POST", forgetPath, `{"ids":["lyon"]}`)
	restored := export()

	n.want(t, 204, nil, "DELETE", "/v1/collections/c", "")
	load(replaced)
	load(early)
	n.wantHistory(t, "Faro>Lyon", "Lyon")
	load(restored)
	n.want(t, 204, nil, "DELETE", "/v1/collections/c/docs/lyon", "")
	n.settleFacts(t)
	n.wantHistory(t, "Faro")
}

func TestLateSettlingSparesWhatWasRestored(t *testing.T) {
	n := startTickingNode(t)
	n.remember(t, `{"id":"faro","text":"Faro"}`)
	n.remember(t, `{"id":"lyon","text":"Lyon","replaces":["faro"]}`)
	export := strings.SplitAfter(string(n.want(t, 200, nil, "GET", "/v1/collections/c/export", "").body), "\n")
	n.want(t, 204, nil, "DELETE", "/v1/collections/c/docs/lyon", "")
	for _, line := range export[:2] { // the leader settles the deletion in the middle of its undo
		n.want(t, 200, nil, "POST", "/v1/collections/c/import", line, "Content-Type", "application/x-ndjson")
		n.settleFacts(t)
	}
	n.wantHistory(t, "Faro>Lyon", "Lyon")

	resume := n.failSettlements()
	n.want(t, 504, nil, "DELETE", "/v1/collections/c/docs/lyon", "")
	resume()
	n.remember(t, `{"text":"Faro"}`)
	n.settleFacts(t)
	n.wantHistory(t, "Faro")
}

// The deletion of the middle version links the oldest to the newest, which a rival deletes just before that.
func TestAConcurrentDeletionLeavesNoVersion(t *testing.T) {
	n := startNode(t, nil)
	n.putChain(t, 3)
	n.settleFacts(t)
	var hasRun atomic.Bool
	n.onPropose = func(_ context.Context, c *command.Command) error {
		if c.Mutations()[0].GetLinks() == command.Links_SETTLE && !hasRun.Swap(true) {
			n.want(t, 204, nil, "DELETE", "/v1/collections/c/docs/v2", "")
		}
		return nil
	}
	n.want(t, 204, nil, "DELETE", "/v1/collections/c/docs/v1", "")
	n.wantHistory(t)
}

func TestTwoDeletionsByFilterAtOnceEraseNoThirdVersion(t *testing.T) {
	n := startNode(t, nil)
	n.putChain(t, 3)
	n.settleFacts(t)
	deleteAmong := func(id string) {
		n.want(t, 200, nil, "DELETE", "/v1/collections/c/docs?created_since=2001-01-01T00:00:00Z&id="+id, "")
	}
	var hasRun atomic.Bool
	n.onPropose = func(_ context.Context, c *command.Command) error {
		if c.Mutations()[0].GetLinks() == command.Links_SETTLE && !hasRun.Swap(true) {
			deleteAmong("v2")
		}
		return nil
	}
	deleteAmong("v1")
	n.wantHistory(t, "Ana has ticket 0")
}

func TestQdrantsDeletionByFilterKeepsWhatItDoesNotSelect(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 200, nil, "PUT", "/collections/c", `{"vectors":{"size":1,"distance":"Dot"}}`)
	faro := n.remember(t, `{"text":"Faro"}`).ID
	n.remember(t, `{"text":"Lyon","replaces":["`+faro+`"],"metadata":{"chat":1}}`)
	n.result(t, "POST", "/collections/c/points/delete", `{"filter":{"must":[{"key":"chat","match":{"value":1}}]}}`)
	n.wantHistory(t, "Faro")
}

func TestDeletionsThatKeepAHistoryAreRefusedDuringAnUpgrade(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 200, nil, "PUT", "/collections/c", `{"vectors":{"size":1,"distance":"Dot"}}`)
	n.goToRome(t)
	n.upgrading = true
	n.want(t, 503, nil, "POST", "/v1/collections/c/batch",
		`{"operations":[{"op":"delete_doc","id":"lyon","keep_history":true}]}`)
	n.want(t, 503, nil, "POST", "/v1/collections/c/delete", `{"filter":{"tags":"trip"}}`)
	n.want(t, 503, nil, "DELETE", "/v1/collections/c/docs?id=lyon&created_since=2001-01-01T00:00:00Z", "")
	n.want(t, 503, nil, "POST", "/collections/c/points/delete",
		`{"filter":{"must":[{"key":"tags","match":{"value":"trip"}}]}}`)

	// Other documents can be deleted by a condition, and facts can be patched by one.
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/plain", `{"content":"Plain","metadata":{"chat":1}}`)
	n.want(t, 200, nil, "POST", "/v1/collections/c/delete", `{"filter":{"chat":1}}`)
	n.result(t, "POST", "/collections/c/points/payload",
		`{"payload":{"seen":true},"filter":{"must":[{"key":"tags","match":{"value":"trip"}}]}}`)
	n.wantHistory(t, strings.Fields(unchangedTrip)...)
}

// No leader settles here. It would come too late if the client used the id again.
func TestARetrySettlesWhatItsFirstAttemptHasApplied(t *testing.T) {
	n := startNode(t, nil)
	n.goToRome(t)
	resume := n.failSettlements()
	n.want(t, 504, nil, "DELETE", "/v1/collections/c/docs/lyon", "", "Idempotency-Key", "k")
	resume()
	n.want(t, 204, nil, "DELETE", "/v1/collections/c/docs/lyon", "", "Idempotency-Key", "k")
	n.wantHistory(t, "Note>Rome", "Rome")
}

func TestAReturnedFactIsCurrentEverywhere(t *testing.T) {
	var isLater atomic.Bool
	n := startNode(t, func(o *settings) {
		o.Now = func() time.Time {
			if isLater.Load() {
				return time.Now().AddDate(0, 0, 8)
			}
			return time.Now()
		}
	})
	n.goToRome(t)
	wantCurrent := func(id string, marked int) {
		t.Helper()
		for route, want := range map[string]string{
			"scroll {}": `"document_id":"` + id + `"`, "count {}": `{"count":1}`,
			`count {"filter":{"must":[{"key":"document_id","match":{"value":"faro"}}]}}`: `{"count":0}`,
		} {
			name, body, _ := strings.Cut(route, " ")
			got := n.result(t, "POST", "/collections/c/points/"+name, body)
			if !strings.Contains(got, want) || strings.Count(got, "document_id") > 1 {
				t.Errorf("%s returns %s, want only %s", route, got, want)
			}
		}
		facet := n.result(t, "POST", "/collections/c/facet", `{"key":"document_id"}`)
		if want := `{"hits":[{"count":1,"value":"` + id + `"}]}`; facet != want {
			t.Errorf("the facet is %s, want %s", facet, want)
		}
		for _, path := range []string{"docs", "export"} {
			body := n.want(t, 200, nil, "GET", "/v1/collections/c/"+path, "").body
			if got := strings.Count(string(body), "_snipdb_replaced_by"); got != marked {
				t.Errorf("%s marks %d versions, want %d", path, got, marked)
			}
		}
	}
	wantCurrent("rome", 3)
	isLater.Store(true)
	wantCurrent("lyon", 2)
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/rome", `{"content":"Busy"}`)
	n.wantHistory(t, "Busy", "Faro>Lyon", "Lyon", "Note>Faro")
}

func TestAFullQuotaKeepsNoLinkFromBeingSettled(t *testing.T) {
	const ana = `"owner":{"type":"user","id":"ana"}`
	n := startNode(t, nil)
	n.remember(t, `{"id":"lyon","text":"Lyon",`+ana+`}`)
	n.remember(t, `{"id":"rome","text":"Rome","replaces":["lyon"],`+ana+`}`)
	n.want(t, 200, nil, "PUT", "/v1/collections/c", `{"quota":{"bytes":1}}`)
	n.want(t, 200, nil, "PATCH", "/v1/collections/c/docs/rome", `{"expires_at":"2999-01-01T00:00:00Z"}`)
	var out wire.RecallResult
	n.want(t, 200, &out, "POST", "/v1/collections/c/recall", `{}`)
	if len(out.Facts) != 1 || len(out.Facts[0].WillReturn) != 1 {
		t.Errorf("the facts are %+v", out.Facts)
	}
}

func TestADocumentWithoutRoomForItsLinkHoldsNothingUp(t *testing.T) {
	n := startNode(t, nil)
	n.goToRome(t)
	metadata := `{"_snipdb_replaced_by":"lyon","v":"` + strings.Repeat("x", snippet.MaxMetadataBytes-50) + `"}`
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/full", `{"content":"Full","metadata":`+metadata+`}`)
	n.settleFacts(t)
	n.wantHistory(t, "Faro>Lyon", "Full>Lyon", "Lyon>Rome", "Note>Faro", "Rome")
}

func TestWritesWithoutLinksSettleNothing(t *testing.T) {
	n := startNode(t, nil)
	n.goToRome(t)
	n.settleFacts(t)
	n.reads.Store(0)
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/plain", `{"content":"A","created_at":"2020-01-01T00:00:00Z"}`)
	n.want(t, 200, nil, "PATCH", "/v1/collections/c/docs/plain", `{"expires_at":"2999-01-01T00:00:00Z"}`)
	n.want(t, 204, nil, "DELETE", "/v1/collections/c/docs/plain", "")
	n.want(t, 200, nil, "PATCH", "/v1/collections/c/docs/lyon", `{"title":"Home"}`)
	if reads, recorded := n.reads.Load(), n.settleFacts(t); reads != 0 || recorded != 0 {
		t.Errorf("the writes have made %d reads, and recorded %d changes", reads, recorded)
	}
}

func TestADryRunOfForgetSaysWhatWouldHappen(t *testing.T) {
	n := startNode(t, nil)
	n.goToRome(t)
	var out wire.ForgetResult
	n.want(t, 200, &out, "POST", forgetPath, `{"ids":["rome","lyon"],"dry_run":true}`)
	if got := fmt.Sprint(out.Forgotten, out.FormerVersionIDs, out.Kept); got != "[rome lyon] [faro] [note]" {
		t.Errorf("forgotten, erased and kept are %s", got)
	}
	n.want(t, 412, nil, "POST", forgetPath, `{"ids":["rome","lyon"],"must_keep":["note","faro"]}`)
	n.wantHistory(t, strings.Fields(unchangedTrip)...)
}

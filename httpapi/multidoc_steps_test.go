package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

const (
	stepsPath = "/v1/collections/c/docs"
	ofAna     = "?owner_type=user&owner_id=ana"
	// anasDocuments is how many documents startWithSmallSteps stores for Ana, and stepDocuments how many fit a step.
	anasDocuments, stepDocuments = 50, 4
)

// startWithSmallSteps starts a node with documents of Ana and one of Ben. It refuses a change of more than
// stepDocuments for its cost, and calls onStep before every other change of listed documents.
func startWithSmallSteps(t *testing.T, onStep func(ctx context.Context, step int) error) *node {
	n := startNode(t, nil)
	for i := range anasDocuments {
		n.want(t, 201, nil, "PUT", fmt.Sprint(stepsPath, "/d", i, ofAna), `{"content":"x","metadata":{"old":true}}`)
	}
	n.want(t, 201, nil, "PUT", stepsPath+"/other?owner_type=user&owner_id=ben", `{"content":"x"}`)
	steps := 0
	stored := map[string]bool{}
	n.onPropose = func(ctx context.Context, c *command.Command) error {
		m := c.GetMutation()
		deletion := m.GetDeleteDocuments()
		listed := len(deletion.GetDocuments()) + len(deletion.GetIds()) + len(m.GetPatchDocuments().GetDocuments())
		key := c.GetIdempotency().GetKey()
		if (m.GetDeleteOwner() != nil || listed > stepDocuments) && !stored[key] {
			return &contract.CostError{Detail: "too much"}
		}
		stored[key] = key != ""
		if listed == 0 || onStep == nil {
			return nil
		}
		steps++
		return onStep(ctx, steps)
	}
	return n
}

// anasIDs returns the query that names all of Ana's documents.
func anasIDs() string { return strings.ReplaceAll(joined("id=d$i", anasDocuments), ",", "&") }

func (n *node) wantCount(t *testing.T, query string, want int) {
	t.Helper()
	var got wire.CountResult
	n.want(t, 200, &got, "GET", "/v1/collections/c/count"+query, "")
	if got.Documents != want {
		t.Errorf("count%s is %d, want %d", query, got.Documents, want)
	}
}

func TestADividedRequestHasOneResult(t *testing.T) {
	for name, row := range map[string]struct {
		method, query, body, want string
		left                      int
	}{
		"an owner's deletion":  {"DELETE", ofAna, "", `{"deleted":50,"more":false`, 1},
		"a deletion by filter": {"DELETE", "?metadata.old=true", "", `{"deleted":50,"more":false`, 1},
		"a deletion by ids":    {"DELETE", "?" + anasIDs(), "", `{"deleted":50,"more":false`, 1},
		"an update by filter":  {"PATCH", ofAna, `{"metadata":{"old":null}}`, `{"updated":50,"more":false`, 51},
	} {
		for _, key := range [][]string{nil, {wire.HeaderIdempotencyKey, "k"}} {
			t.Run(fmt.Sprint(name, key), func(t *testing.T) {
				n := startWithSmallSteps(t, nil)
				first := n.want(t, 200, nil, row.method, stepsPath+row.query, row.body, key...)
				if !strings.HasPrefix(string(first.body), row.want) {
					t.Errorf("the response is %s, want %s…", first.body, row.want)
				}
				n.wantCount(t, "", row.left)
				n.wantCount(t, "?metadata.old=true", 0)
				if key == nil {
					return
				}
				n.want(t, 201, nil, "PUT", stepsPath+"/new"+ofAna, `{"content":"x","metadata":{"old":true}}`)
				again := n.want(t, 200, nil, row.method, stepsPath+row.query, row.body, key...)
				if string(again.body) != string(first.body) || again.header.Get(wire.HeaderReplayed) != "true" {
					t.Errorf("the retry got %s, want a replay of %s", again.body, first.body)
				}
				n.wantCount(t, "?metadata.old=true", 1)
			})
		}
	}
}

func TestAFailureAfterAStepIsUnknownAndARetryGoesOn(t *testing.T) {
	for failing, outcome := range map[int]string{1: contract.OutcomeNotApplied, 3: contract.OutcomeUnknown} {
		n := startWithSmallSteps(t, func(_ context.Context, step int) error {
			if step == failing {
				return contract.ErrNoLeader
			}
			return nil
		})
		failed := n.do(t, "DELETE", stepsPath+ofAna, "", wire.HeaderIdempotencyKey, "k")
		if got := failed.problem(t); got.Outcome != outcome {
			t.Errorf("after a failure of step %d: %+v", failing, got)
		}
		n.want(t, 200, nil, "DELETE", stepsPath+ofAna, "", wire.HeaderIdempotencyKey, "k")
		n.wantCount(t, "", 1)
	}
}

func TestADividedRequestSaysMoreBeforeItsDeadline(t *testing.T) {
	n := startWithSmallSteps(t, func(ctx context.Context, _ int) error {
		deadline, _ := ctx.Deadline()
		contract.Pause(ctx, time.Until(deadline)*2/5) // so long that a second such step would be too risky
		return nil
	})
	var got wire.DeleteDocumentsResult
	n.want(t, 200, &got, "DELETE", stepsPath+ofAna, "", wire.HeaderTimeout, "5s")
	if !got.More || got.Deleted == 0 {
		t.Errorf("the response is %+v", got)
	}
	n.wantCount(t, ofAna, anasDocuments-got.Deleted)
}

// A deletion by ids is divided only if the leader refuses it, and not as soon as it is more than a step.
func TestADeletionByIDsStaysAtomicIfItCan(t *testing.T) {
	n := startWithSmallSteps(t, nil)
	n.onPropose = nil
	var divisible []bool
	n.onWrite = func(w contract.Write) { divisible = append(divisible, w.Divisible) }
	n.want(t, 200, nil, "DELETE", stepsPath+"?"+anasIDs(), "")
	if !slices.Equal(divisible, []bool{false}) {
		t.Errorf("the commands are divisible: %v; want one that isn't", divisible)
	}
	n.wantCount(t, "", 1)
}

func TestADividedDeletionByIDsSparesOtherOwners(t *testing.T) {
	n := startWithSmallSteps(t, nil)
	var got wire.DeleteDocumentsResult
	n.want(t, 200, &got, "DELETE", stepsPath+ofAna+"&id=other&id=missing&"+anasIDs(), "")
	if got.Deleted != anasDocuments || got.More {
		t.Errorf("the response is %+v", got)
	}
	n.wantIDs(t, "other")
}

func TestABatchThatDeletesALargeOwnerNamesTheRouteForThat(t *testing.T) {
	n := startWithSmallSteps(t, nil)
	n.onPropose = func(context.Context, *command.Command) error { return &contract.CostError{Detail: "too much"} }
	const batch = `{"operations":[{"op":"delete_owner","owner":{"type":"user","id":"ana"}}]}`
	refused := n.want(t, 413, nil, "POST", "/v1/collections/c/batch", batch).problem(t)
	namesRoute := strings.Contains(refused.Detail, "DELETE "+stepsPath+"?owner_type=")
	if refused.Code != wire.CodeDocumentTooLarge || refused.Outcome != contract.OutcomeNotApplied || !namesRoute {
		t.Errorf("the refusal is %+v", refused)
	}
}

// A client repeats a request whose outcome is unknown. If that retry got the plain refusal, the client would take
// not_applied for the final outcome.
func TestARefusedStepEndsTheRequestWithItsCount(t *testing.T) {
	const patch = `{"metadata":{"readers":"everybody"}}`
	for name, row := range map[string]struct {
		status int
		quota  bool
	}{
		"by a quota":   {403, true},
		"for its cost": {413, false},
	} {
		t.Run(name, func(t *testing.T) {
			n := startWithSmallSteps(t, func(_ context.Context, step int) error {
				if step > 2 && !row.quota {
					return &contract.CostError{Detail: "too much"}
				}
				return nil
			})
			if row.quota {
				var usage wire.UsageList
				n.want(t, 200, &usage, "GET", "/v1/collections/c/usage"+ofAna, "")
				n.want(t, 200, nil, "PUT", "/v1/collections/c", fmt.Sprintf(`{"quota":{"bytes":%d}}`, usage.Items[0].Bytes+250))
			}
			updated := 0
			for part := 0; ; part++ {
				a := n.do(t, "PATCH", stepsPath+ofAna, patch, wire.HeaderIdempotencyKey, fmt.Sprint("k", part))
				if a.status == row.status && part > 0 {
					break
				}
				var got wire.PatchDocumentsResult
				if json.Unmarshal(a.body, &got) != nil || a.status != 200 || !got.More || got.Updated == 0 {
					t.Fatalf("request %d got %d %s", part, a.status, a.body)
				}
				updated += got.Updated
			}
			n.wantCount(t, "?metadata.readers=everybody", updated)
		})
	}
}

// anasRows returns a file with n of the ids of Ana's documents.
func anasRows(n int) string {
	var file strings.Builder
	for i := range n {
		fmt.Fprintf(&file, `{"id":"d%d","content":"x","metadata":{"old":true}}`+"\n", i)
	}
	return file.String()
}

const anasFile = filesPath + ofAna + "&name=rows.jsonl&sync=true"

func TestASyncKeepsTheDocumentsThatChangeBeforeItDeletesThem(t *testing.T) {
	const source = "&source=rows&in_folder=true"
	n := startNode(t, nil)
	n.want(t, 200, nil, "POST", anasFile+source, anasRows(10))
	n.onPropose = func(_ context.Context, c *command.Command) error {
		if len(c.Mutations()) == 10 {
			n.want(t, 200, nil, "PATCH", stepsPath+"/d7", `{"title":"still needed"}`)
		}
		return nil
	}
	var got wire.SyncResult
	n.want(t, 200, &got, "POST", "/v1/collections/c/sync"+ofAna+"&source=rows",
		`{"files":[],"delete":true,"force":true}`)
	if got.Deleted != 9 {
		t.Errorf("the result is %+v", got)
	}
	n.wantIDs(t, "d7")
}

// The first attempt of a request pauses before one of its reads or commands. Meanwhile a second attempt with the same
// key is answered, and the program writes the documents again. The test tries every such moment.
func TestALateAttemptChangesNothingThatWasWrittenAfterTheResponse(t *testing.T) {
	testenv.Long(t)
	const documents = 3 * stepDocuments
	for name, request := range map[string]struct{ method, path, body string }{
		"an owner's deletion":  {"DELETE", stepsPath + ofAna, ""},
		"a deletion by ids":    {"DELETE", stepsPath + "?" + anasIDs(), ""},
		"a deletion by filter": {"DELETE", stepsPath + "?metadata.old=true", ""},
		"an update by filter":  {"PATCH", stepsPath + ofAna, `{"metadata":{"old":null}}`},
		"an upload with sync":  {"POST", anasFile, `{"id":"only","content":"x"}`},
	} {
		t.Run(name, func(t *testing.T) {
			n := startWithSmallSteps(t, nil)
			n.want(t, 200, nil, "DELETE", stepsPath+ofAna, "")
			// Each command is a millisecond later than the one before, however quickly they follow each other.
			began := time.Now()
			var commands atomic.Int64
			n.now = func() time.Time { return began.Add(time.Duration(commands.Add(1)) * time.Millisecond) }
			store := func() { // an unchanged file would write nothing
				version := fmt.Sprintf(`"x%d"`, commands.Load())
				n.want(t, 200, nil, "POST", anasFile, strings.ReplaceAll(anasRows(documents), `"x"`, version))
			}
			send := func(key string) answer {
				return n.do(t, request.method, request.path, request.body, wire.HeaderIdempotencyKey, key)
			}
			var pause func()
			refuseLargeCommands := n.onPropose
			n.onPropose = func(ctx context.Context, c *command.Command) error {
				pause()
				return refuseLargeCommands(ctx, c)
			}
			n.onView = func(context.Context, contract.Consistency) error {
				pause()
				return nil
			}
			for moment := 1; ; moment++ {
				pause = func() {}
				store()
				key := fmt.Sprint("k", moment)
				untilPause := moment
				pause = func() {
					untilPause--
					if untilPause != 0 {
						return
					}
					if second := send(key); second.status != 200 {
						t.Errorf("the second attempt got %d %s", second.status, second.body)
					}
					store()
				}
				if first := send(key); first.status != 200 {
					t.Errorf("the first attempt got %d %s", first.status, first.body)
				}
				if untilPause > 0 { // the attempt has no further moment
					if moment <= documents/stepDocuments {
						t.Errorf("the request has only %d reads and commands, so it wasn't divided", moment-1)
					}
					return
				}
				n.wantCount(t, "?metadata.old=true", documents)
				if t.Failed() {
					t.Fatalf("the first attempt paused before its read or command number %d", moment)
				}
			}
		})
	}
}

// startWithManyPoints is startWithSmallSteps for Qdrant's API. It refuses every batch for its cost too.
func startWithManyPoints(t *testing.T, onStep func(step *command.Command) error) *node {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, manyPoints(anasDocuments, 1))
	n.onPropose = func(_ context.Context, c *command.Command) error {
		m := c.GetMutation()
		listed := len(m.GetDeleteDocuments().GetDocuments()) + len(m.GetPatchDocuments().GetDocuments())
		switch {
		case c.GetBatch() != nil, listed > stepDocuments:
			return &contract.CostError{Detail: "too much"}
		case listed == 0:
			return nil
		}
		return onStep(c)
	}
	return n
}

func TestQdrantDividesAChangeByIDsThatWouldBeRefused(t *testing.T) {
	n := startWithManyPoints(t, func(step *command.Command) error {
		for _, found := range step.GetMutation().GetDeleteDocuments().GetDocuments() {
			if found.GetRevision() == 0 {
				t.Errorf("a step has no key, and deletes %s at any revision", found.GetId())
			}
		}
		return nil
	})
	points := `"points":[` + joined("$i", anasDocuments) + `]`
	n.result(t, "POST", pointsPath+"/payload", `{`+points+`,"payload":{"seen":true}}`)
	const seen = `{"filter":{"must":{"key":"seen","match":{"value":true}}}}`
	n.wantResult(t, pointsPath+"/count", seen, fmt.Sprintf(`{"count":%d}`, anasDocuments))
	n.result(t, "POST", pointsPath+"/delete", `{`+points+`}`)
	n.wantResult(t, pointsPath+"/count", `{}`, `{"count":0}`)
}

// The node itself retries after an outage. The refusal of that retry doesn't say what the first attempt has changed.
func TestQdrantRefusalAfterAnInterruptedStepIsUnknown(t *testing.T) {
	var n *node
	steps := 0
	n = startWithManyPoints(t, func(*command.Command) error {
		steps++
		if steps != 2 {
			return nil
		}
		_, err := n.apply(&command.Command{Op: &command.Command_Mutation{Mutation: &command.Mutation{
			Collection: "c", Op: &command.Mutation_DeleteCollection{DeleteCollection: &command.DeleteCollection{}},
		}}})
		return cmp.Or(err, error(contract.ErrNoLeader))
	})
	n.wantRefusal(t, 504, "can't tell", "POST", pointsPath+"/payload", `{"filter":{},"payload":{"seen":true}}`)
}

// The first attempt stores documents one by one, and the retry may find that they fit into a batch.
func TestAnUploadCanBeRetriedAfterARefusalForCost(t *testing.T) {
	n := startNode(t, nil)
	n.onPropose = func(_ context.Context, c *command.Command) error {
		if c.GetBatch() != nil {
			return &contract.CostError{Detail: "too much"}
		}
		return nil
	}
	const file = `{"id":"a","content":"x"}` + "\n" + `{"id":"b","content":"y"}`
	for range 2 {
		if got := n.upload(t, "name=rows.jsonl", file, wire.HeaderIdempotencyKey, "k"); got.Documents != 2 {
			t.Errorf("the upload has stored %+v", got)
		}
		n.onPropose = nil
	}
}

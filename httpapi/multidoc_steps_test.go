package httpapi

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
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
	n.want(t, 200, &got, "DELETE", stepsPath+ofAna, "")
	if !got.More || got.Deleted == 0 {
		t.Errorf("the response is %+v", got)
	}
	n.wantCount(t, ofAna, anasDocuments-got.Deleted)
}

func TestADeletionByIDsStaysAtomic(t *testing.T) {
	n := startWithSmallSteps(t, nil)
	refused := n.want(t, 413, nil, "DELETE", stepsPath+"?id=d0&id=d1&id=d2&id=d3&id=d4", "").problem(t)
	if refused.Code != wire.CodeDocumentTooLarge || refused.Outcome != contract.OutcomeNotApplied {
		t.Errorf("the refusal is %+v", refused)
	}
	n.wantCount(t, ofAna, anasDocuments)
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

package httpapi

import (
	"context"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const copiedDocument = `{"content":"x","created_at":"2020-01-01T00:00:00Z","renewed_at":"2021-01-01T00:00:00Z",` +
	`"saved_at":"2022-01-01T00:00:00Z"}`

func (b *backend) RequireLevel(context.Context, uint32) error {
	if b.onRequireLevel == nil {
		return nil
	}
	return b.onRequireLevel()
}

func TestReadsHaveTheTimesOfACopyOnlyOnRequest(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/a", copiedDocument)
	check := func(want bool, query, accept string) {
		t.Helper()
		var list wire.DocumentList
		n.want(t, 200, &list, "GET", "/v1/collections/c/docs"+query, "", "Accept", accept)
		if doc := list.Items[0]; (doc.RenewedAt != nil) != want || (doc.SavedAt != nil) != want {
			t.Errorf("%q, %q: renewed at %v, saved at %v", query, accept, doc.RenewedAt, doc.SavedAt)
		}
	}
	check(false, "", "*/*")
	check(true, "?with_saved_at=true", "*/*")
	check(true, "?with_saved_at=true&id=a", "*/*")
	check(true, "", "application/json;profile=times, */*")
	n.level = command.BackdatedLevel - 1
	check(false, "", "application/json;profile=times, */*")
}

func TestASilentShardIsAskedForItsLevelOnce(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c", "{}")
	asked := 0
	n.onRequireLevel = func() error {
		asked++
		return context.DeadlineExceeded
	}
	for range 3 {
		n.want(t, 200, nil, "GET", "/v1/collections/c/export?with_saved_at=true", "")
	}
	if asked != 1 {
		t.Errorf("the shards were asked %d times", asked)
	}
}

func TestAShardStaysOldWhileItIsSilent(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c", "{}")
	for _, err := range []error{command.ErrLevel, context.DeadlineExceeded} {
		n.onRequireLevel = func() error { return err }
		n.want(t, 400, nil, "GET", "/v1/collections/c/docs?with_saved_at=true", "")
	}
	n.onRequireLevel = nil
	n.want(t, 200, nil, "GET", "/v1/collections/c/docs?with_saved_at=true", "")
}

func TestAnOldShardRefusesSavedAtForGood(t *testing.T) {
	n := startNode(t, nil)
	n.onPropose = func(context.Context, *command.Command) error {
		return &contract.NotAppliedError{Cause: command.ErrLevel}
	}
	const patch = `{"saved_at":"2022-01-01T00:00:00Z"}`
	for _, request := range []struct{ method, path, body string }{
		{"PUT", "/docs/a", copiedDocument},
		{"PATCH", "/docs/a", patch},
		{"POST", "/batch", `{"operations":[{"op":"patch_doc","id":"a","patch":` + patch + `}]}`},
	} {
		var problem wire.Problem
		n.want(t, 422, &problem, request.method, "/v1/collections/c"+request.path, request.body)
		isMatchedByClients := strings.HasPrefix(problem.Detail, "saved_at needs all nodes")
		if !isMatchedByClients || problem.Outcome != contract.OutcomeNotApplied {
			t.Errorf("%s: %+v", request.method, problem)
		}
	}
}

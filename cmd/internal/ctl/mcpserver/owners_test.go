package mcpserver

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// fakeNode returns a client of a fake node, which responds with the result of answer as JSON. Like an older release,
// the node lacks the routes remember, recall and forget.
func fakeNode(t *testing.T, answer func(http.ResponseWriter, *http.Request) any) *client.Client {
	t.Helper()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if slices.Contains([]string{"remember", "recall", "forget"}, path.Base(r.URL.Path)) {
			w.Header().Set("Content-Type", wire.TypeProblem)
			w.WriteHeader(http.StatusNotFound)
			_ = json.NewEncoder(w).Encode(wire.Problem{Code: wire.CodeRouteNotFound})
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(answer(w, r))
	}))
	t.Cleanup(node.Close)
	cl, err := client.New([]string{node.URL}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	return cl
}

// A node of a release without ids per owner refuses an owner next to ids. Other owners' memories stay all the same.
func TestForgetAtAnOlderNode(t *testing.T) {
	mine, theirs := &wire.Owner{Type: "agent", ID: "a1"}, &wire.Owner{Type: "agent", ID: "a2"}
	deleted := make(chan []string, 1)
	cl := fakeNode(t, func(w http.ResponseWriter, r *http.Request) any {
		refuse := func(problem wire.Problem) any {
			w.Header().Set("Content-Type", wire.TypeProblem)
			w.WriteHeader(http.StatusBadRequest)
			return problem
		}
		query := r.URL.Query()
		switch {
		case query.Has(wire.ParamFilter):
			return wire.DocumentList{}
		case query.Has(wire.ParamOwnerID):
			return refuse(wire.Problem{Code: wire.CodeInvalidParameter, Field: wire.ParamOwnerID})
		case r.Method == http.MethodPost:
			var batch wire.BatchInput
			if err := json.NewDecoder(r.Body).Decode(&batch); err != nil {
				t.Error(err)
			}
			var ids []string
			for _, op := range batch.Operations {
				if op.Owner != nil {
					return refuse(wire.Problem{Code: wire.CodeInvalidJSON})
				}
				ids = append(ids, op.ID)
			}
			deleted <- ids
			return wire.BatchResult{}
		}
		return wire.DocumentList{Items: []wire.Document{{ID: "a", Owner: mine}, {ID: "b", Owner: theirs}}}
	})
	m := &memories{collection: "memory", owner: mine}
	out, err := m.forget(t.Context(), caller{client: cl}, forgetInput{IDs: []string{"a", "b"}})
	if want := []string{"a"}; err != nil || !slices.Equal(out.Forgotten, want) || !slices.Equal(<-deleted, want) {
		t.Errorf("%+v, %v", out, err)
	}
}

func TestShownOwnersAreAccepted(t *testing.T) {
	var m memories
	for _, owner := range []wire.Owner{{Type: "a", ID: "b/c"}, {Type: "a/b", ID: "c"}, {Type: "a%2Fb", ID: "%25"}} {
		if got, err := parseOwner(m.shownOwner(&owner)); err != nil || *got != owner {
			t.Errorf("%v is shown as %q, which is %v, %v", owner, m.shownOwner(&owner), got, err)
		}
	}
}

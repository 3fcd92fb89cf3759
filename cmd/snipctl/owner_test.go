package main

import (
	"net/http"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// What commands do with owners is tested against a node, in cmd/internal/test/e2e.

func TestSizeFlag(t *testing.T) {
	for text, want := range map[string]sizeFlag{"0": 0, "500KB": 500_000, "10MiB": 10 << 20, "2 gib": 2 << 30} {
		var got sizeFlag
		if err := got.Set(text); err != nil || got != want {
			t.Errorf("%q is %d, %v; want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "MiB", "-1", "1.5GiB", "1M", "9999999999TiB"} {
		if new(sizeFlag).Set(text) == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

// A node of a release without ids per owner refuses an owner next to ids. Other owners' memories stay all the same.
func TestForgetAtAnOlderNode(t *testing.T) {
	mine, theirs := &wire.Owner{Type: "agent", ID: "a1"}, &wire.Owner{Type: "agent", ID: "a2"}
	deleted := make(chan []string, 1)
	node := fakeNode(t, "n1", func(w http.ResponseWriter, r *http.Request) any {
		if r.URL.Query().Has(wire.ParamOwnerID) {
			w.Header().Set("Content-Type", wire.TypeProblem)
			w.WriteHeader(http.StatusBadRequest)
			return wire.Problem{Code: wire.CodeInvalidParameter, Field: wire.ParamOwnerID}
		}
		if r.Method == http.MethodDelete {
			deleted <- r.URL.Query()[wire.ParamID]
			return wire.DeleteDocumentsResult{Deleted: 1}
		}
		return wire.DocumentList{Items: []wire.Document{{ID: "a", Owner: mine}, {ID: "b", Owner: theirs}}}
	})
	cl, err := client.New([]string{node}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	m := &memories{collection: "memory", owner: mine}
	out, err := m.forget(t.Context(), cl, forgetInput{IDs: []string{"a", "b"}})
	if want := []string{"a"}; err != nil || !slices.Equal(out.Forgotten, want) || !slices.Equal(<-deleted, want) {
		t.Errorf("%+v, %v", out, err)
	}
}

func TestShownOwnersAreAccepted(t *testing.T) {
	var m memories
	for _, owner := range []wire.Owner{{Type: "a", ID: "b/c"}, {Type: "a/b", ID: "c"}, {Type: "a%2Fb", ID: "%25"}} {
		if got, err := m.ownerOr(m.shownOwner(&owner)); err != nil || *got != owner {
			t.Errorf("%v is shown as %q, which is %v, %v", owner, m.shownOwner(&owner), got, err)
		}
	}
}

package client

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func errorOf[T any](_ T, _ Meta, err error) error { return err }

func TestAnEmptyListSendsNoRequest(t *testing.T) {
	c := newFakeCluster(t, 1)
	cl, ctx := c.client(nil), t.Context()
	noIDs := Filter{IDs: Only[string](nil), Owner: &wire.Owner{Type: "t", ID: "o"}}
	noOwners := Filter{Owners: Only[wire.Owner](nil), Match: `{"a":1}`}
	for f, wantOfWrites := range map[*Filter]error{&noIDs: nil, &noOwners: errOwners} {
		err := errors.Join(
			errorOf(cl.Search(ctx, "c", wire.SearchInput{Text: "a", IDs: f.IDs, Owners: f.Owners})),
			errorOf(cl.Recall(ctx, "c", wire.RecallInput{IDs: f.IDs, Owners: f.Owners})),
			errorOf(cl.ListDocuments(ctx, "c", ListQuery{Filter: *f})),
			errorOf(cl.CountDocuments(ctx, "c", *f, "")),
			errorOf(cl.CountMostFrequent(ctx, "c", *f, "a", 1)),
		)
		if err != nil {
			t.Errorf("%+v: %v", *f, err)
		}
		_, exportErr := cl.Export(ctx, "c", io.Discard, ExportQuery{Filter: *f})
		deleteErr := errorOf(cl.DeleteMatching(ctx, "c", *f))
		patchErr := errorOf(cl.PatchMatching(ctx, "c", *f, wire.MetadataPatch{}))
		for _, err := range []error{exportErr, deleteErr, patchErr} {
			if !errors.Is(err, wantOfWrites) {
				t.Errorf("%+v: %v, want %v", *f, err, wantOfWrites)
			}
		}
	}
	if err := errorOf(cl.Forget(ctx, "c", wire.ForgetInput{IDs: noIDs.IDs})); err != nil {
		t.Errorf("Forget: %v", err)
	}
	if sent := c.requests(); len(sent) > 0 {
		t.Errorf("sent %+v", sent)
	}
}

// An empty list must survive JSON encoding, because some programs encode the types of package wire without this client.
func TestEmptyListsAreEncoded(t *testing.T) {
	for _, in := range []any{
		wire.SearchInput{IDs: []string{}}, wire.SearchInput{Owners: []wire.Owner{}},
		wire.RecallInput{IDs: []string{}}, wire.SelectionInput{IDs: []string{}},
	} {
		if text, err := json.Marshal(in); err != nil || !strings.Contains(string(text), "[]") {
			t.Errorf("%T is %s, %v", in, text, err)
		}
	}
}

func TestOwnersAreNotDroppedForAnOlderNode(t *testing.T) {
	c := newFakeCluster(t, 1)
	c.setHook(func(_ *fakeNode, w http.ResponseWriter, _ *http.Request, _ []byte) bool {
		writeProblem(w, wire.CodeRouteNotFound, "", 0, "")
		return true
	})
	f := Filter{Owners: []wire.Owner{{Type: "t", ID: "o"}}, Match: `{"a":1}`}
	_, _, err := c.client(nil).ListDocuments(t.Context(), "c", ListQuery{Filter: f})
	sent := c.requests()
	if err == nil || len(sent) != 1 || sent[0].body != `{"filter":{"a":1},"owners":[{"type":"t","id":"o"}]}` {
		t.Errorf("error %v after %+v", err, sent)
	}
}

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
	if err := errorOf(cl.Forget(ctx, "c", wire.ForgetInput{IDs: nil})); err != nil {
		t.Errorf("Forget: %v", err)
	}
	if sent := c.requests(); len(sent) > 0 {
		t.Errorf("sent %+v", sent)
	}
}

func TestANilOwnerIsRefused(t *testing.T) {
	c := newFakeCluster(t, 1)
	cl, ctx := c.client(nil), t.Context()
	var nobody *wire.Owner
	f := Filter{Owner: nobody, Match: `{"a":1}`}
	_, exportErr := cl.Export(ctx, "c", io.Discard, ExportQuery{Filter: f})
	calls := map[string]error{
		"Filter in a list":     errorOf(cl.ListDocuments(ctx, "c", ListQuery{Filter: f})),
		"Filter in a count":    errorOf(cl.CountDocuments(ctx, "c", f, "")),
		"Filter in a deletion": errorOf(cl.DeleteMatching(ctx, "c", f)),
		"Filter in a patch":    errorOf(cl.PatchMatching(ctx, "c", f, wire.MetadataPatch{})),
		"Filter in an export":  exportErr,
		"Recall":               errorOf(cl.Recall(ctx, "c", wire.RecallInput{Owner: nobody})),
		"Forget":               errorOf(cl.Forget(ctx, "c", wire.ForgetInput{Owner: nobody, IDs: []string{"d"}})),
		"Remember":             errorOf(cl.Remember(ctx, "c", wire.RememberInput{Owner: nobody, Replaces: []string{"d"}})),
		"ListChanges":          errorOf(cl.ListChanges(ctx, "c", ChangesQuery{Owner: nobody})),
		"ListUsage":            errorOf(cl.ListUsage(ctx, "c", UsageQuery{Owner: nobody})),
		"ImportFile":           errorOf(cl.ImportFile(ctx, "c", File{Name: "a.md", Owner: nobody})),
		"CreateToken":          errorOf(cl.CreateToken(ctx, wire.TokenInput{Role: "read", Owner: nobody})),
		"UpdateOwnedDocument":  errorOf(cl.UpdateOwnedDocument(ctx, "c", nobody, "d", nil)),
	}
	for _, err := range cl.Changes(ctx, "c", FeedOptions{Owner: nobody}) {
		calls["Changes"] = err
	}
	calls["Batch"] = errorOf(cl.Batch(ctx, "c", []wire.Operation{{Op: wire.OpDeleteDoc, ID: "d", Owner: nobody}}))
	deletion := []wire.Operation{{Op: wire.OpDeleteDoc, ID: "d"}}
	for name, by := range map[string]CallOption{"nil": OwnedBy(nil), "a nil pointer": OwnedBy(nobody)} {
		_, calls["DeleteDocument by "+name] = cl.DeleteDocument(ctx, "c", "d", by)
		calls["GetDocument by "+name] = errorOf(cl.GetDocument(ctx, "c", "d", by))
		calls["PutDocument by "+name] = errorOf(cl.PutDocument(ctx, "c", "d", wire.DocumentInput{}, by))
		calls["Search by "+name] = errorOf(cl.Search(ctx, "c", wire.SearchInput{Text: "a"}, by))
		calls["Recall by "+name] = errorOf(cl.Recall(ctx, "c", wire.RecallInput{}, by))
		calls["Batch by "+name] = errorOf(cl.Batch(ctx, "c", deletion, by))
	}
	for name, err := range calls {
		if !errors.Is(err, errNilOwner) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if sent := c.requests(); len(sent) > 0 {
		t.Errorf("sent %+v", sent)
	}
}

func TestTheRevisionZeroIsRefused(t *testing.T) {
	c := newFakeCluster(t, 1)
	_, err := c.client(nil).DeleteDocument(t.Context(), "c", "d", IfMatch(0))
	if sent := c.requests(); err == nil || len(sent) > 0 {
		t.Errorf("error %v after %+v", err, sent)
	}
}

func TestABatchCantOverruleOwnedBy(t *testing.T) {
	c := newFakeCluster(t, 1)
	ana, ben := &wire.Owner{Type: "user", ID: "ana"}, &wire.Owner{Type: "user", ID: "ben"}
	for _, op := range []wire.Operation{
		{Op: wire.OpPutDoc, ID: "d", Doc: &wire.DocumentInput{Owner: ana}},
		{Op: wire.OpDeleteDoc, ID: "d", Owner: ana},
		{Op: wire.OpDeleteOwner, Owner: ana},
	} {
		err := errorOf(c.client(nil).Batch(t.Context(), "c", []wire.Operation{op}, OwnedBy(ben)))
		if sent := c.requests(); err == nil || len(sent) > 0 {
			t.Errorf("%s: error %v after %+v", op.Op, err, sent)
		}
	}
}

// An empty list must survive JSON encoding, because some programs encode the types of package wire without this client.
func TestEmptyListsAreEncoded(t *testing.T) {
	for _, in := range []any{
		wire.SearchInput{IDs: Only[string](nil)}, wire.SearchInput{Owners: Only[wire.Owner](nil)},
		wire.RecallInput{IDs: Only[string](nil)}, wire.SelectionInput{IDs: []string{}},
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
	f := Filter{Owners: Only([]wire.Owner{{Type: "t", ID: "o"}}), Match: `{"a":1}`}
	_, _, err := c.client(nil).ListDocuments(t.Context(), "c", ListQuery{Filter: f})
	sent := c.requests()
	if err == nil || len(sent) != 1 || sent[0].body != `{"filter":{"a":1},"owners":[{"type":"t","id":"o"}]}` {
		t.Errorf("error %v after %+v", err, sent)
	}
}

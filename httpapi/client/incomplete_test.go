package client

import (
	"io"
	"net/http"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestNoCallerGetsAnIncompleteResponse(t *testing.T) {
	c := newFakeCluster(t, 1)
	c.setHook(func(_ *fakeNode, w http.ResponseWriter, r *http.Request, _ []byte) bool {
		switch {
		case r.Method != http.MethodGet && r.URL.Path == "/v1/collections/c/docs/gone":
			_, _ = io.WriteString(w, `{"id":"gone","revision":1,"incomplete":true}`)
		case r.Method != http.MethodGet:
			_, _ = io.WriteString(w, `{"id":"d","owner":{"type":"user","id":"ana"},"revision":1,"incomplete":true}`)
		case r.URL.Path == "/v1/collections/c/docs/d" && r.URL.Query().Get(wire.ParamOwnerID) == "ana":
			_, _ = io.WriteString(w, `{"id":"d","title":"Now","revision":2}`)
		default:
			writeProblem(w, wire.CodeNotFound, "", 0, "")
		}
		return true
	})
	cl, ctx := c.client(nil), t.Context()
	patched, _, err := cl.PatchDocument(ctx, "c", "d", wire.DocumentPatch{})
	if err != nil || patched.Title != "Now" || patched.Revision != 2 {
		t.Errorf("a patch returns %+v, %v", patched, err)
	}
	appended, _, err := cl.AppendSnippets(ctx, "c", "d", wire.SnippetsInput{}, CreateIfMissing(nil))
	if err != nil || appended.Title != "Now" {
		t.Errorf("an append returns %+v, %v", appended, err)
	}

	errs := map[string]error{}
	_, _, errs["a deleted document"] = cl.PatchDocument(ctx, "c", "gone", wire.DocumentPatch{})
	_, _, errs["a snippet"] = cl.PatchSnippet(ctx, "c", "d", 0, wire.SnippetPatch{})
	_, _, errs["a put of a snippet"] = cl.PutSnippet(ctx, "c", "d", 0, wire.SnippetInput{})
	_, _, errs["a put"] = cl.PutDocument(ctx, "c", "gone", wire.DocumentInput{})
	_, _, errs["a vector"] = cl.PutVector(ctx, "c", "d", 0, "", []float32{1})
	_, _, errs["remember"] = cl.Remember(ctx, "c", wire.RememberInput{Text: "A fact."})
	_, _, errs["forget"] = cl.Forget(ctx, "c", wire.ForgetInput{IDs: []string{"d"}})
	for name, err := range errs {
		if !OutcomeUnknown(err) || CodeOf(err) != wire.CodeOutcomeUnknown {
			t.Errorf("%s: %v", name, err)
		}
	}
}

package client

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestOwnersAndNoCreateInRequests(t *testing.T) {
	c := newFakeCluster(t, 1)
	c.setHook(func(_ *fakeNode, w http.ResponseWriter, _ *http.Request, _ []byte) bool {
		_, _ = io.WriteString(w, `{"id":"d","owner":{"type":"t","id":"o"},"line":1,"status":200}`+"\n")
		return true
	})
	cl, ctx := c.client(nil), t.Context()
	owner, other := &wire.Owner{Type: "t", ID: "o"}, &wire.Owner{Type: "t", ID: "p"}
	by := OwnedBy(owner)
	const query, body = "owner_id=o&owner_type=t ", `"owner":{"type":"t","id":"o"}`
	seen := 0
	sent := func(want ...string) {
		t.Helper()
		var got []string
		for _, r := range c.requests()[seen:] {
			got = append(got, r.method+" "+strings.TrimPrefix(r.path, "/v1/collections/c/")+"?"+r.query+" "+r.body)
			seen++
		}
		if strings.Join(got, "\n") != strings.Join(want, "\n") {
			t.Errorf("sent %q\nwant %q", got, want)
		}
	}
	cl.GetDocument(ctx, "c", "d", by)
	cl.GetDocument(ctx, "c", "d", OwnedBy((*wire.Owner)(nil).OrAny()))
	cl.DeleteSnippet(ctx, "c", "d", 0, by)
	cl.PutDocument(ctx, "c", "d", wire.DocumentInput{}, by, NoCreateCollection())
	const level = "consistency=linearizable"
	sent("GET docs/d?"+level+"&"+query, "GET docs/d?"+level+" ", "DELETE docs/d/snippets/0?"+query,
		"PUT docs/d?create_collection=false {"+body+"}")

	cl.ListUsage(ctx, "c", UsageQuery{Owner: owner, Limit: 1, Cursor: "x"})
	sent("GET usage?" + level + "&cursor=x&limit=1&" + query)

	ops := []wire.Operation{{Op: "a", ID: "d"}, {Op: "b", ID: "d", Owner: owner}, {Op: "c"}}
	cl.Batch(ctx, "c", ops, by)
	sent(`POST batch? {"operations":[{"op":"a","id":"d",` + body +
		`},{"op":"b","id":"d",` + body + `},{"op":"c"}]}`)
	if ops[0].Owner != nil {
		t.Error("Batch changed its argument")
	}

	sum, err := cl.Export(ctx, "c", io.Discard, ExportQuery{After: "d", AfterOwner: *other})
	if err != nil || sum.LastOwner != *owner {
		t.Errorf("export: %+v, %v", sum, err)
	}
	cl.Import(ctx, "c", strings.NewReader("{}"), ImportOptions{NoCreateCollection: true})
	sent("GET export?after=d&after_owner_id=p&after_owner_type=t&"+level+" ", "POST import?create_collection=false ")

	// Two different owners are a mistake, and nothing is sent.
	_, _, putErr := cl.PutDocument(ctx, "c", "d", wire.DocumentInput{Owner: other}, by)
	_, _, deleteErr := cl.DeleteOwner(ctx, "c", *other, by)
	_, _, searchErr := cl.Search(ctx, "c", wire.SearchInput{Owners: Only([]wire.Owner{*other})}, by)
	if putErr == nil || deleteErr == nil || searchErr == nil {
		t.Errorf("errors: %v, %v, %v", putErr, deleteErr, searchErr)
	}
	sent()
}

// The refusal is stored under the idempotency key, so the lost attempt can't be applied later.
func TestAQuotaRefusalSettlesALostAttempt(t *testing.T) {
	s := &script{serve: func(n int, w http.ResponseWriter, _ *http.Request) error {
		if n == 1 {
			return io.ErrUnexpectedEOF
		}
		writeProblem(w, wire.CodeQuotaExceeded, OutcomeNotApplied, 0, "")
		return nil
	}}
	if _, err := put(s.client(t, 2, Options{})); !IsQuotaExceeded(err) || OutcomeUnknown(err) {
		t.Error(err)
	}
}

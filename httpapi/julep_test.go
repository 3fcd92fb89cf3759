package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

type julepItems struct {
	Items []struct{ ID string }
}

func julepIDs(t *testing.T, n *node, status int, method, path, body string) []string {
	t.Helper()
	var out julepItems
	a := n.want(t, status, nil, method, path, body)
	if err := json.Unmarshal(a.body, &out); err != nil || out.Items == nil {
		t.Fatalf("%s %s: %s: %v", method, path, a.body, err)
	}
	var ids []string
	for _, item := range out.Items {
		ids = append(ids, item.ID)
	}
	return ids
}

func newJulepDoc(t *testing.T, n *node, owner, body string) string {
	t.Helper()
	var doc struct{ ID string }
	if err := json.Unmarshal(n.want(t, 201, nil, "POST", owner+"/docs", body).body, &doc); err != nil {
		t.Fatal(err)
	}
	return doc.ID
}

func TestJulepWithoutDocuments(t *testing.T) {
	n := startNode(t, nil)
	if ids := julepIDs(t, n, 200, "GET", "/julep/agents/a/docs", ""); len(ids) != 0 {
		t.Errorf("the list has %v", ids)
	}
	if a := n.want(t, 200, nil, "POST", "/julep/users/u/search",
		`{"text":"x"}`); !strings.HasPrefix(string(a.body), `{"docs":[],"time":`) {
		t.Errorf("a search answers %s", a.body)
	}
	n.want(t, 404, nil, "GET", "/julep/docs/none", "")
	n.want(t, 404, nil, "DELETE", "/julep/agents/a/docs/none", "")
	if ids := julepIDs(t, n, 202, "DELETE", "/julep/agents/a/docs", `{"delete_all":true}`); len(ids) != 0 {
		t.Errorf("deleted %v", ids)
	}
}

func TestJulepPages(t *testing.T) {
	n := startNode(t, nil)
	var all []string
	for range 7 {
		all = append(all, newJulepDoc(t, n, "/julep/agents/a", `{"title":"t","content":"x"}`))
	}
	newJulepDoc(t, n, "/julep/users/a", `{"title":"t","content":"x"}`) // another owner
	slices.Reverse(all)
	for _, page := range []struct {
		query string
		want  []string
	}{
		{"", all}, {"?limit=3", all[:3]}, {"?limit=3&offset=3", all[3:6]}, {"?offset=6&limit=1000", all[6:]}, {"?offset=7", nil}, {"?offset=2147483647", nil},
	} {
		if ids := julepIDs(t, n, 200, "GET", "/julep/agents/a/docs"+page.query, ""); !slices.Equal(ids, page.want) {
			t.Errorf("%q: %v, want %v", page.query, ids, page.want)
		}
	}
	for _, query := range []string{
		"?offset=-1", "?limit=0", "?sort_by=title", "?direction=up", "?include_embeddings=1", "?metadata.lang=en",
		"?owner_id=b",
	} {
		n.want(t, 400, nil, "GET", "/julep/agents/a/docs"+query, "")
	}
}

// A deletion under an owner's path can't delete documents of others. A document that changes during a
// deletion is deleted if it still matches the filter.
func TestJulepDelete(t *testing.T) {
	leader, follower := startPair(t, nil)
	const agent = "/julep/agents/a"
	first := newJulepDoc(t, follower, agent, `{"title":"t","content":"x","metadata":{"lang":"en"}}`)
	second := newJulepDoc(t, follower, agent, `{"title":"t","content":"x","metadata":{"lang":"en"}}`)
	third := newJulepDoc(t, follower, agent, `{"title":"t","content":"x","metadata":{"lang":"en"}}`)
	follower.want(t, 404, nil, "DELETE", "/julep/users/a/docs/"+first, "")
	follower.want(t, 422, nil, "DELETE", agent+"/docs", `{"delete_all":true,"metadata_filter":{"lang":"de"}}`)
	follower.want(t, 422, nil, "DELETE", agent+"/docs", `{"metadata_filter":{"session":null}}`)
	for _, nothing := range []string{"", "{}", `{"metadata_filter":{ }}`, `{"metadata_filter":{"lang":"de"}}`} {
		if ids := julepIDs(t, follower, 202, "DELETE", agent+"/docs", nothing); len(ids) != 0 {
			t.Errorf("%q deleted %v", nothing, ids)
		}
	}
	leader.onPropose = func(ctx context.Context, c *command.Command) error {
		leader.onPropose = nil
		leader.want(t, 200, nil, "PATCH", "/v1/collections/julep/docs/"+first, `{"title":"new"}`)
		leader.want(t, 200, nil, "PATCH", "/v1/collections/julep/docs/"+second, `{"metadata":{"lang":"de"}}`)
		return nil
	}
	ids := julepIDs(t, follower, 202, "DELETE", agent+"/docs", `{"metadata_filter":{"lang":"en"}}`)
	if !slices.Equal(ids, []string{third, first}) {
		t.Errorf("deleted %v, want %v", ids, []string{third, first})
	}
	if a := follower.want(t, 202, nil, "DELETE", agent+"/docs/"+second, ""); !strings.Contains(string(a.body), second) {
		t.Errorf("%s", a.body)
	}
}

// Julep's SDK retries 409, 429 and 5xx unless the answer tells it not to.
func TestJulepShouldRetry(t *testing.T) {
	n := startNode(t, nil)
	const docs = "/julep/agents/a/docs"
	retry := func(status int, want, method, path, body string, header ...string) wire.Problem {
		t.Helper()
		a := n.want(t, status, nil, method, path, body, header...)
		if got := a.header.Get("X-Should-Retry"); got != want {
			t.Errorf("%s %s: X-Should-Retry is %q after %s", method, path, got, a.body)
		}
		return a.problem(t)
	}
	if p := retry(501, "false", "POST", "/julep/embed", `{"text":"x"}`); p.Code != wire.CodeNoEmbedder {
		t.Errorf("%+v", p)
	}
	failure := error(&contract.OutcomeUnknownError{Cause: errors.New("lost")})
	n.onPropose = func(context.Context, *command.Command) error { return failure }
	retry(504, "false", "POST", docs, `{"title":"t","content":"x"}`)
	retry(504, "true", "POST", docs, `{"title":"t","content":"x"}`, wire.HeaderIdempotencyKey, "k")
	retry(504, "true", "DELETE", docs+"/d", "")
	retry(504, "", "DELETE", "/v1/collections/julep/docs/d", "")
	failure = contract.ErrNoLeader
	retry(503, "true", "POST", docs, `{"title":"t","content":"x"}`)
}

func TestUnsupportedJulepRoutes(t *testing.T) {
	n := startNode(t, nil)
	for _, request := range []string{"POST /julep/agents", "GET /julep/sessions/s", "GET /julep"} {
		method, path, _ := strings.Cut(request, " ")
		if p := n.want(t, 404, nil, method, path, "").problem(t); !strings.Contains(p.Detail, "Julep") {
			t.Errorf("%s: %+v", request, p)
		}
	}
	if p := n.want(t, 404, nil, "GET", "/juleps", "").problem(t); strings.Contains(p.Detail, "Julep") {
		t.Errorf("%+v", p)
	}
}

// shortPages is a view with short pages, as with a filter that matches rarely.
type shortPages struct{ View }

func (v shortPages) Documents(ctx context.Context, coll uint32, q snippet.ListQuery) (*snippet.ListPage, error) {
	q.Limit = min(q.Limit, 2)
	return v.View.Documents(ctx, coll, q)
}

func TestJulepOffsetSpansPages(t *testing.T) {
	n := startNode(t, nil)
	for i := range 9 {
		n.want(t, 201, nil, "PUT", fmt.Sprint("/v1/collections/julep/docs/", i), `{"content":"x"}`)
	}
	v, _, err := n.View(t.Context(), contract.Consistency{Level: contract.Local})
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	coll, err := v.Collection("julep")
	if err != nil {
		t.Fatal(err)
	}
	q := snippet.ListQuery{Order: snippet.ByID, Limit: 3}
	found, err := query.DocumentsFrom(t.Context(), shortPages{v}, coll, q, 5)
	if err != nil || len(found) != 3 || found[0].ID != "5" || found[2].ID != "7" {
		t.Errorf("%+v, %v", found, err)
	}
}

package httpapi

import (
	"bytes"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestAChangeByABuiltInFieldIsRefused(t *testing.T) {
	n := startSecured(t)
	root := n.as(rootToken)
	a1 := n.as(n.token(t, `{"role":"write","owner":{"type":"agent","id":"a1"}}`))
	change := func(status int, filter string, token []string) {
		t.Helper()
		path := notes + "/docs?filter=" + url.QueryEscape(filter)
		n.want(t, status, nil, "PATCH", path, `{"metadata":{"seen":true}}`, token...)
		n.want(t, status, nil, "DELETE", path, "", token...)
	}
	n.want(t, 200, nil, "PATCH", notes+"/docs/theirs", `{"metadata":{"id":"theirs"}}`, root...)
	before := n.dump()
	for _, field := range []string{"title", "created_at", "updated_at", "expires_at", "owner.id", "metadata.kind"} {
		change(400, fmt.Sprintf(`{%q:{"$ne":"mine"}}`, field), root)
	}
	change(400, `{"$or":[{"id":"theirs"},{"$not":{"title":"mine"}}]}`, root)
	change(400, `{"id":{"$nin":["mine"]}}`, a1) // the token can't see the document that has the field
	ofA1 := notes + "/docs?owner_type=agent&owner_id=a1&filter=" + url.QueryEscape(`{"id":{"$ne":"mine"}}`)
	n.want(t, 400, nil, "DELETE", ofA1, "", root...) // that another owner has the field doesn't count
	if !bytes.Equal(before, n.dump()) {
		t.Fatal("a refused request has changed something")
	}

	change(200, `{"title":"matches nothing"}`, root)
	for _, c := range []struct{ query, filter string }{
		{"", `{"id":"theirs"}`},
		{"&owner_type=agent&owner_id=a1", `{"pinned":{"$ne":true}}`},
		{"", `{"pinned":{"$ne":true}}`},
	} {
		var result wire.DeleteDocumentsResult
		n.want(t, 200, &result, "DELETE", notes+"/docs?filter="+url.QueryEscape(c.filter)+c.query, "", root...)
		if result.Deleted != 1 {
			t.Errorf("%v deletes %d documents, want 1", c, result.Deleted)
		}
	}
}

func TestASweepGoesOnAfterItHasDeletedTheLastDocumentWithAField(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", notes+"/docs/a", `{"content":"x","metadata":{"title":"a"}}`)
	for from := 0; from <= snippet.MaxOwnerDelete; from += 500 {
		putDocuments(t, n, from, from+500)
	}
	for result := (wire.DeleteDocumentsResult{More: true}); result.More; {
		result = wire.DeleteDocumentsResult{}
		n.want(t, 200, &result, "DELETE", notes+"/docs?filter="+url.QueryEscape(`{"title":{"$ne":"b"}}`), "")
	}
}

func TestListsAndCountsWarnOfAnUnknownField(t *testing.T) {
	n := startSecured(t)
	root := n.as(rootToken)
	a1 := n.as(n.token(t, `{"role":"read","owner":{"type":"agent","id":"a1"}}`))
	newcomer := n.as(n.token(t, `{"role":"read","owner":{"type":"agent","id":"new"}}`))
	n.want(t, 200, nil, "PATCH", notes+"/docs/theirs", `{"metadata":{"due":1,"updated_at":1}}`, root...)
	filter := func(filter string) string { return "filter=" + url.QueryEscape(filter) }
	for _, c := range []struct {
		token       []string
		path, field string // the field that the warning names, if there is one
	}{
		{root, "docs?metadata.deu=1", "deu"},
		{root, "count?" + filter(`{"due":1,"created_at":{"$lt":"2023-01-01T00:00:00Z"}}`), "created_at"},
		{root, "count?" + filter(`{"id":{"$ne":"mine"}}`), "id"},
		{root, "count?group_by=owner", "owner"},
		{root, "docs?order_by=-due,updated_at", "due,updated_at"},
		{root, "docs?order_by=-created_at", "created_at"},
		{root, "docs?order_by=metadata.due", "metadata.due"},
		{root, "docs?order_by=updated_at", ""},
		{root, "count?group_by=due", ""},
		{root, "docs?metadata.due=2", ""},
		{root, "docs?metadata._import.source=a", ""},
		{root, "docs?" + filter(`{"archived":{"$ne":true}}`), ""},
		{root, "docs?" + filter(`{"archived":{"$exists":true}}`), ""},
		{a1, "docs?metadata.due=1", "due"},
		{a1, "count?metadata.due=1", "due"},
		{newcomer, "count?metadata.due=1", ""},
	} {
		warning := n.want(t, 200, nil, "GET", notes+"/"+c.path, "", c.token...).header.Get(wire.HeaderWarning)
		if (warning != "") != (c.field != "") || warning != "" && !strings.Contains(warning, `"`+c.field+`"`) {
			t.Errorf("%s has the warning %q, want one of %q", c.path, warning, c.field)
		}
	}
}

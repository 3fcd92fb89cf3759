package httpapi

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const ownerTokenOfA9 = `{"role":"write","owner":{"type":"agent","id":"a9"}}`

// unlimitedEmbedder reads texts of any length.
type unlimitedEmbedder struct{ oneEmbedder }

func (unlimitedEmbedder) TokenLimit(string) (int, func(title, text string) int) { return 0, nil }

func TestCreateCollectionFalseCreatesNothing(t *testing.T) {
	n := startNode(t, func(o *settings) { o.Embedders, o.DefaultEmbedder = unlimitedEmbedder{}, "e" })
	const flag = "?create_collection=false"
	for _, r := range []struct{ method, path, body, media string }{
		{"PUT", notes + flag, `{}`, wire.TypeJSON},
		{"PUT", notes + "/docs/a" + flag, `{"content":"a"}`, wire.TypeJSON},
		{"POST", notes + "/docs" + flag, `{"content":"a"}`, wire.TypeJSON},
		{"POST", notes + "/batch" + flag, `{"operations":[{"op":"put_doc","id":"a","doc":{}}]}`, wire.TypeJSON},
		{"POST", notes + "/batch" + flag, `{"operations":[{"op":"put_collection"}]}`, wire.TypeJSON},
		{"POST", notes + "/import" + flag, `{"id":"a"}`, wire.TypeNDJSON},
		{"POST", notes + "/files" + flag + "&name=a.txt", "text", wire.TypeFile},
		{"POST", "/julep/agents/a1/docs" + flag, `{"title":"t","content":"a"}`, wire.TypeJSON},
		{"DELETE", notes + "/docs" + flag + "&id=a", "", ""},
	} {
		if a := n.do(t, r.method, r.path, r.body, "Content-Type", r.media); a.status != 404 ||
			a.problem(t).Code != wire.CodeNotFound || a.problem(t).Outcome != "not_applied" {
			t.Errorf("%s %s: %d %s", r.method, r.path, a.status, a.body)
		}
	}
	var list wire.CollectionList
	if n.want(t, 200, &list, "GET", "/v1/collections", ""); len(list.Items) != 0 {
		t.Errorf("%+v", list)
	}
	n.want(t, 201, nil, "PUT", notes+"/docs/a?create_collection=true", `{}`)
	n.want(t, 201, nil, "PUT", notes+"/docs/b"+flag, `{}`)
	n.want(t, 400, nil, "PUT", notes+"/docs/b?create_collection=no", `{}`)
}

func TestQuotaHoldsUnderConcurrentWrites(t *testing.T) {
	n := startSecured(t)
	root, agent := n.as(rootToken), n.as(n.token(t, ownerTokenOfA9))
	var coll wire.Collection
	n.want(t, 200, &coll, "PUT", notes, `{"quota":{"documents":5}}`, root...)
	if *coll.Quota != (wire.Quota{Documents: 5}) {
		t.Errorf("%+v", coll)
	}
	var created atomic.Int32
	var writers sync.WaitGroup
	for i := range 20 {
		writers.Go(func() {
			if n.do(t, "PUT", fmt.Sprint(notes, "/docs/", i), `{}`, agent...).status == 201 {
				created.Add(1)
			}
		})
	}
	if writers.Wait(); created.Load() != 5 {
		t.Errorf("%d documents were created", created.Load())
	}

	want := wire.QuotaViolation{Resource: wire.ResourceDocuments, Limit: 5, Used: 5, Requested: 1}
	for path, body := range map[string]string{
		"/docs": `{}`, "/batch": `{"operations":[{"op":"put_doc","id":"a","doc":{}}]}`, "/files?name=a.txt": "text",
	} {
		p := n.want(t, 403, nil, "POST", notes+path, body, agent...).problem(t)
		if p.Code != wire.CodeQuotaExceeded || p.Outcome != "not_applied" || p.Quota == nil || *p.Quota != want {
			t.Errorf("%s: %+v", path, p)
		}
	}
	a := n.do(t, "POST", notes+"/import", `{"id":"a"}`, append(agent, "Content-Type", wire.TypeNDJSON)...)
	if !strings.Contains(string(a.body), `"quota":{"resource":"documents","limit":5,"used":5,"requested":1}`) {
		t.Errorf("import: %s", a.body)
	}

	n.want(t, 200, nil, "PUT", notes, `{"quota":{"documents":5}}`, agent...)
	n.want(t, 403, nil, "PUT", notes, `{"quota":{}}`, agent...)
	n.want(t, 403, nil, "PUT", notes, `{"quota":{}}`, append(agent, "If-Match", "*")...)
	n.want(t, 400, nil, "PUT", notes, `{"quota":{"bytes":-1}}`, root...)
	n.want(t, 200, nil, "PUT", notes, `{}`, root...)
	n.want(t, 403, nil, "POST", notes+"/docs", `{}`, agent...)
	var unlimited wire.Collection
	if n.want(t, 200, &unlimited, "PUT", notes, `{"quota":{}}`, root...); unlimited.Quota != nil {
		t.Errorf("%+v", unlimited)
	}
	n.want(t, 201, nil, "POST", notes+"/docs", `{}`, agent...)
}

func TestAWriteWaitsUntilItsOwnerIsCounted(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", notes, `{"analyzer":"none"}`)
	large := `{"owner":{"type":"agent","id":"a1"},"content":["x"` + strings.Repeat(`,"x"`, fsm.MaxCountedRows-1) + `]}`
	n.want(t, 201, nil, "PUT", notes+"/docs/a", large)
	n.want(t, 201, nil, "PUT", notes+"/docs/b", large)
	n.want(t, 200, nil, "PUT", notes, `{"quota":{"documents":2}}`)
	var attempts atomic.Int32
	n.onPropose = func(context.Context, *command.Command) error { attempts.Add(1); return nil }
	p := n.want(t, 403, nil, "PUT", notes+"/docs/c", `{"owner":{"type":"agent","id":"a1"}}`).problem(t)
	if p.Quota.Used != 2 || attempts.Load() < 2 {
		t.Errorf("%+v after %d attempts", p, attempts.Load())
	}
}

func TestUsageOfOwners(t *testing.T) {
	n := startSecured(t)
	root := n.as(rootToken)
	n.want(t, 201, nil, "PUT", notes+"/docs/id", `{"owner":{"type":"user","id":"u"},"title":"título",
		"metadata":{ "a": 1 },"snippets":[{"content":"text","vector":[1,2,3]}]}`, root...)
	all := []string{"{{agent a1} 1 13}", "{{agent bob} 1 18}", "{{user u} 1 32}"}
	for i, cursor := 0, ""; i < len(all); i++ {
		var page wire.UsageList
		n.want(t, 200, &page, "GET", notes+"/usage?limit=1&cursor="+cursor, "", root...)
		if cursor = page.NextCursor; fmt.Sprint(page.Items) != "["+all[i]+"]" || (cursor == "") != (i == len(all)-1) {
			t.Fatalf("page %d: %+v", i, page)
		}
	}
	var own wire.UsageList
	agent := n.as(n.token(t, ownerTokenOfA9))
	if n.want(t, 200, &own, "GET", notes+"/usage", "", agent...); fmt.Sprint(own) != "{[{{agent a9} 0 0}] }" {
		t.Errorf("%+v", own)
	}
	n.want(t, 403, nil, "GET", notes+"/usage?owner_type=agent&owner_id=bob", "", agent...)
	n.want(t, 400, nil, "GET", notes+"/usage?cursor=x", "", root...)
	n.want(t, 404, nil, "GET", "/v1/collections/missing/usage", "", root...)
}

func TestTokenOfAnOwnerCreatesCollections(t *testing.T) {
	n := startSecured(t)
	agent := n.as(n.token(t, ownerTokenOfA9))
	const own = "/v1/collections/own"
	n.want(t, 403, nil, "PUT", own, `{"quota":{"bytes":1}}`, agent...)
	n.want(t, 403, nil, "POST", own+"/batch", `{"operations":[{"op":"put_collection"}]}`, agent...)
	n.want(t, 404, nil, "PUT", own+"?create_collection=false", `{}`, agent...)
	n.want(t, 201, nil, "PUT", own, `{"analyzer":"english"}`, append(agent, "If-None-Match", "*")...)
	n.want(t, 412, nil, "PUT", own, `{"analyzer":"english"}`, append(agent, "If-None-Match", "*")...)
	n.want(t, 200, nil, "PUT", own, `{"analyzer":"english"}`, agent...)
	n.want(t, 403, nil, "PUT", own, `{"analyzer":"german"}`, agent...)
	for i := 1; i < snippet.MaxOwnerCollections; i++ {
		n.want(t, 201, nil, "PUT", fmt.Sprint(own, i), `{}`, agent...)
	}
	for _, path := range []string{own + "-more", own + "-more/docs/a"} {
		if p := n.do(t, "PUT", path, `{}`, agent...).problem(t); p.Code != wire.CodeLimitExceeded ||
			!strings.Contains(p.Detail, "may create 100 collections") {
			t.Errorf("%s: %+v", path, p)
		}
	}
	n.want(t, 204, nil, "DELETE", own, "", n.as(rootToken)...)
	n.want(t, 201, nil, "PUT", own+"-more/docs/a", `{}`, agent...)
}

func TestEveryWayToCreateACollectionGetsTheDefaultQuota(t *testing.T) {
	for _, embedder := range []string{"", "a"} {
		n := startNode(t, func(o *settings) {
			o.RootToken, o.Embedders, o.DefaultEmbedder = rootToken, unlimitedModels{}, embedder
		})
		root := []string{"Authorization", "Bearer " + rootToken}
		var token wire.Token
		n.want(t, 201, &token, "POST", "/v1/tokens", ownerTokenOfA9, root...)
		agent := []string{"Authorization", "Bearer " + token.Token}
		const limits, rate = "/v1/cluster/limits", `{"scope":"token","name":"x","writes_per_second":1,"burst":1}`
		want := wire.Quota{Documents: 1, Bytes: 1000}
		n.want(t, 200, nil, "PUT", limits, `{"rate_limits":[`+rate+`]}`, root...)
		for _, r := range [][2]string{
			{"PUT", `{"default_quota":{"documents":1,"bytes":1000}}`}, {"PUT", `{"rate_limits":[` + rate + `]}`},
			{"GET"},
		} {
			var got wire.Limits
			n.want(t, 200, &got, r[0], limits, r[1], root...)
			if len(got.RateLimits) != 1 || got.DefaultQuota == nil || *got.DefaultQuota != want {
				t.Fatalf("%s: %+v", r, got)
			}
		}
		n.want(t, 403, nil, "PUT", limits, `{"default_quota":{}}`, agent...)
		for _, r := range []struct{ method, path, body, media string }{
			{"PUT", notes, `{}`, wire.TypeJSON},
			{"PUT", notes, `{"quota":{}}`, wire.TypeJSON},
			{"PUT", notes + "/docs/a", `{"content":"a"}`, wire.TypeJSON},
			{"POST", notes + "/docs", `{"content":"a"}`, wire.TypeJSON},
			{"POST", notes + "/batch", `{"operations":[{"op":"put_doc","id":"a","doc":{}}]}`, wire.TypeJSON},
			{"POST", notes + "/import", `{"id":"a"}`, wire.TypeNDJSON},
			{"POST", notes + "/files?name=a.txt", "text", wire.TypeFile},
			{"POST", "/julep/agents/a9/docs", `{"title":"t","content":"a"}`, wire.TypeJSON},
		} {
			a := n.do(t, r.method, r.path, r.body, append(agent, "Content-Type", r.media)...)
			var list wire.CollectionList
			n.want(t, 200, &list, "GET", "/v1/collections", "", root...)
			if len(list.Items) != 1 || list.Items[0].Quota == nil || *list.Items[0].Quota != want {
				t.Fatalf("%s %s: %d %s, and the collections are %+v", r.method, r.path, a.status, a.body, list.Items)
			}
			path := "/v1/collections/" + list.Items[0].Name
			n.want(t, 403, nil, "PUT", path, `{"quota":{}}`, agent...)
			n.want(t, 204, nil, "DELETE", path, "", root...)
		}
		var lifted wire.Limits
		if n.want(t, 200, &lifted, "PUT", limits, `{"default_quota":{}}`, root...); lifted.DefaultQuota != nil {
			t.Errorf("%+v", lifted)
		}
	}
}

package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestCountByOwner(t *testing.T) {
	n := startSecured(t)
	root := n.as(rootToken)
	own := n.as(n.token(t, `{"role":"read","owner":{"type":"agent","id":"a1"}}`))
	n.want(t, 201, nil, "PUT", notes+"/docs/open",
		`{"owner":{"type":"agent","id":"bob"},"metadata":{"state":"open","owner":"me"}}`, root...)
	check := func(query, want string, token []string) {
		t.Helper()
		var count wire.CountResult
		n.want(t, 200, &count, "GET", notes+"/count?"+query, "", token...)
		got := fmt.Sprint(count.Documents)
		for _, g := range count.Groups {
			got += fmt.Sprintf(" %s=%d", g.Value, g.Documents)
		}
		if got != want || !count.Exact {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
	}
	const a1, bob = `{"id":"a1","type":"agent"}`, `{"id":"bob","type":"agent"}`
	check("by_owner=true", "4 "+bob+"=2 "+a1+"=1", root)
	check("by_owner=true&limit=1", "4 "+bob+"=2", root)
	check("by_owner=true&metadata.state=open", "1 "+bob+"=1", root)
	check("by_owner=true", "1 "+a1+"=1", own)
	check("by_owner=false", "4", root)
	check("group_by=owner", `4 "me"=1`, root)
	n.want(t, 400, nil, "GET", notes+"/count?by_owner=true&group_by=state", "", root...)
}

func TestACountByManyOwnersNeedsALimit(t *testing.T) {
	n := startNode(t, nil)
	var lines strings.Builder
	for i := range 1003 {
		fmt.Fprintf(&lines, `{"id":"d%d","owner":{"type":"user","id":"u%d"}}`+"\n", i, min(i, 1001))
	}
	n.want(t, 200, nil, "POST", notes+"/import?results=errors", lines.String(), "Content-Type", wire.TypeNDJSON)
	got := n.do(t, "GET", notes+"/count?by_owner=true", "").problem(t)
	if got.Code != wire.CodeLimitExceeded || got.Field != wire.ParamByOwner {
		t.Errorf("got %+v", got)
	}
	var count wire.CountResult
	n.want(t, 200, &count, "GET", notes+"/count?by_owner=true&limit=1", "")
	if len(count.Groups) != 1 || string(count.Groups[0].Value) != `{"id":"u1001","type":"user"}` {
		t.Errorf("got %+v", count)
	}
}

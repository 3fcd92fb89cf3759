package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/doctor"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestTheSuggestionOfApproximateIsNoFailureAndStaysOutOfPipes(t *testing.T) {
	large := wire.Collection{Name: "large", SuggestApproximate: true}
	url := ctltest.FakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
		switch r.URL.Path {
		case "/v1/collections":
			return wire.CollectionList{Items: []wire.Collection{large, {Name: "small"}}}
		case "/v1/collections/large":
			return large
		}
		return &wire.Status{Leader: "n1", Term: 1, Nodes: []wire.NodeStatus{healthy("n1", "", 0)}}
	})
	got, all := finding(t, url, "exact search", "collection large", doctor.OK)
	if !strings.Contains(got.Advice, "update large --approximate") || strings.Contains(all.Out, "collection small") {
		t.Errorf("doctor says %s", all.Out)
	}
	for _, args := range [][]string{{"collection", "list"}, {"collection", "get", "large"}} {
		if r := snipctl(t, url, "", args...); r.Code != 0 || strings.Contains(r.Out+r.ErrOut, "--approximate") {
			t.Errorf("%v in a pipe: %+v", args, r)
		}
	}
}

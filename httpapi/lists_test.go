package httpapi

import (
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestACursorBelongsToItsFieldAndPeriod(t *testing.T) {
	n := startNode(t, nil)
	for _, id := range []string{"a", "b"} {
		n.want(t, 201, nil, "PUT", notes+"/docs/"+id, `{"content":"x"}`)
	}
	queries := []string{
		"order=id", "order_by=id", "order_by=due", "order_by=-due",
		"created_since=2001-01-01T00:00:00Z", "created_before=2200-01-01T00:00:00Z",
	}
	for _, first := range queries {
		var page wire.DocumentList
		n.want(t, 200, &page, "GET", notes+"/docs?limit=1&"+first, "")
		for _, second := range queries {
			status := 400
			if second == first {
				status = 200
			}
			n.want(t, status, nil, "GET", notes+"/docs?cursor="+page.NextCursor+"&"+second, "")
		}
	}
}

func TestTheLimitOfACountNeedsAField(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", notes+"/docs/a", `{"content":"x"}`)
	n.want(t, 400, nil, "GET", notes+"/count?limit=1", "")
}

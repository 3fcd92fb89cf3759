package httpapi

import (
	"net/http"

	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// usageCursor marks a cursor into the owners of a collection. The cursor's text is the last owner, encoded as in keys.
const usageCursor = "usage"

var usageParams = []string{wire.ParamOwnerType, wire.ParamOwnerID, wire.ParamLimit, wire.ParamCursor}

// getUsage lists what each owner stores in a collection. A request for one owner gets an item even if the owner has
// nothing.
func getUsage(c *call, v View) (*reply, error) {
	owner, err := c.owner()
	if err != nil {
		return nil, err
	}
	q := snippet.UsageQuery{Owner: owner, Limit: c.query.limit}
	after, err := parseCursor(usageCursor, c.params.Get(wire.ParamCursor))
	if err != nil {
		return nil, err
	}
	if after != "" {
		var ok bool
		q.After, _, ok = snippet.CutOwner([]byte(after))
		if !ok || !owner.IsZero() { // the usage of one owner has no second page
			return nil, errCursor
		}
	}
	coll, err := c.openCollection(v)
	if err != nil {
		return nil, err
	}
	page, err := v.Usage(c.ctx(), coll, q)
	if err != nil {
		return nil, err
	}
	if len(page.Owners) == 0 && !owner.IsZero() {
		page.Owners = []snippet.Usage{{Owner: owner}}
	}
	out := wire.UsageList{Items: make([]wire.Usage, len(page.Owners))}
	for i, u := range page.Owners {
		out.Items[i] = wire.Usage{Owner: *jsonbody.Owner(u.Owner), Documents: u.Documents, Bytes: u.Bytes}
	}
	if page.More {
		out.NextCursor = cursorOf(usageCursor, string(snippet.AppendOwner(nil, page.Owners[len(page.Owners)-1].Owner)))
	}
	return &reply{status: http.StatusOK, body: out}, nil
}

// renderQuota returns nil if nothing is limited.
func renderQuota(documents, bytes uint64) *wire.Quota {
	if documents == 0 && bytes == 0 {
		return nil
	}
	return &wire.Quota{Documents: documents, Bytes: bytes}
}

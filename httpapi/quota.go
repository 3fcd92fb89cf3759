package httpapi

import (
	"context"
	"net/http"

	"github.com/snipdb/snipdb/fsm/command"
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
		if q.After, _, ok = snippet.CutOwner([]byte(after)); !ok || !owner.IsZero() {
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
		out.Items[i] = wire.Usage{Owner: *renderOwner(u.Owner), Documents: u.Documents, Bytes: u.Bytes}
	}
	if page.More {
		out.NextCursor = cursorOf(usageCursor, string(snippet.AppendOwner(nil, page.Owners[len(page.Owners)-1].Owner)))
	}
	return &reply{status: http.StatusOK, body: out}, nil
}

// proposeUntilCounted proposes a command, and repeats it while the state machine is counting the documents of one of
// its owners for a quota. Each attempt advances the count. If ctx ends first, the error says so, and the client's retry
// continues the count.
func (c *call) proposeUntilCounted(ctx context.Context, cmd *command.Command) (*command.Result, error) {
	w := c.origin(len(mutationsOf(cmd)))
	for {
		result, err := c.s.backend.ProposeFor(ctx, w, cmd)
		if err != nil || result.GetOutcome() != command.Outcome_USAGE_PENDING || ctx.Err() != nil {
			return result, err
		}
		w.Operations = 0 // the rate limit is charged only for the first attempt
	}
}

// quotaInput translates the quota of a request; nil stays nil.
func quotaInput(q *wire.Quota) *command.Quota {
	if q == nil {
		return nil
	}
	return &command.Quota{Documents: q.Documents, Bytes: q.Bytes}
}

// renderQuota returns nil if nothing is limited.
func renderQuota(documents, bytes uint64) *wire.Quota {
	if documents == 0 && bytes == 0 {
		return nil
	}
	return &wire.Quota{Documents: documents, Bytes: bytes}
}

func renderQuotaViolation(v *command.QuotaViolation) *wire.QuotaViolation {
	if v == nil {
		return nil
	}
	return &wire.QuotaViolation{
		Resource: v.GetResource(), Limit: v.GetLimit(), Used: v.GetUsed(), Requested: v.GetRequested(),
	}
}

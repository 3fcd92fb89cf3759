package write

import (
	"context"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// proposeUntilCounted proposes a command, and repeats it while the state machine is counting the documents of one of
// its owners for a quota. Each attempt advances the count. If ctx ends first, the error says so, and the client's retry
// continues the count.
func (o *Operation) proposeUntilCounted(
	ctx context.Context, w contract.Write, cmd *command.Command,
) (*command.Result, error) {
	for {
		if failpoint.Error(failpoint.RequestCommandBefore) != nil {
			return nil, contract.ErrNoLeader
		}
		result, err := o.w.node.ProposeFor(ctx, w, cmd)
		if err := failpoint.Error(failpoint.RequestCommandAfter); err != nil {
			return nil, &contract.OutcomeUnknownError{Cause: err}
		}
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

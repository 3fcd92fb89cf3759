package httpapi

import (
	"net/http"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// applyBatch applies up to snippet.MaxBatch operations, all or none.
func applyBatch(c *call) (*reply, error) {
	var in batchBody
	if err := c.decode(&in, writeLists...); err != nil {
		return nil, err
	}
	operations, err := in.operations()
	if err != nil {
		return nil, err
	}
	result, err := c.write.Batch(c.ctx(), operations)
	if err != nil {
		return nil, err
	}
	return &reply{status: http.StatusOK, body: renderBatch(result, operations)}, nil
}

type batchBody struct {
	Operations []struct {
		write.OperationBody
		IfRevision jsonbody.Optional[uint64] `json:"if_revision"`
	} `json:"operations"`
}

// operations returns the operations of the body. It refuses a condition without a value, except in a put, where a null
// owner is a record's.
func (b *batchBody) operations() ([]write.OperationBody, error) {
	operations := make([]write.OperationBody, len(b.Operations))
	for i := range b.Operations {
		given := &b.Operations[i]
		switch _, nullOwner := limitingOwner(given.Owner); {
		case given.Op == wire.OpPutDoc:
		case nullOwner != nil:
			return nil, write.InOperation(i, nullOwner)
		case given.IfRevision.Present && given.IfRevision.Value == 0:
			return nil, write.InOperation(i, apierr.Field("if_revision", "is null or 0: give a revision, or leave it out"))
		}
		operations[i] = given.OperationBody
		operations[i].IfRevision = given.IfRevision.Value
	}
	return operations, nil
}

// renderBatch renders the results of a batch. The names come from the request; a replayed request has the
// same ones.
func renderBatch(r *command.Result, operations []write.OperationBody) *wire.BatchResult {
	out := &wire.BatchResult{Index: r.GetIndex(), Results: make([]wire.OperationResult, len(operations))}
	for i, item := range r.GetItems() {
		result := wire.OperationResult{
			Op:       operations[i].Op,
			ID:       operations[i].ID,
			Status:   transport.AppliedStatus[item.GetOutcome()],
			Revision: r.GetIndex(),
			Updated:  int(item.GetUpdated()),
		}
		if revision := item.GetDocument().GetRevision(); revision != 0 {
			result.Revision = revision
		}
		if result.Op == wire.OpDeleteOwner { // like its route, it has something to show
			result.Status = http.StatusOK
			result.More = item.GetMore()
		}
		out.Results[i] = result
	}
	return out
}

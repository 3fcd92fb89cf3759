package qdrant

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/failpoint"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A write is a sequence of commands, each of which is full at one of these limits.
const (
	// batchBytes leaves room in a log entry for the command's own fields, and for those of a transaction.
	batchBytes = snippet.MaxCommandBytes - 32<<10
	// batchPoints allows for two operations per point.
	batchPoints = snippet.MaxBatch / 2
	// bulkLargeBytes bounds the large payloads of the points in a bulk mutation. Such a mutation is divided into steps,
	// and begins again if they don't end in time.
	bulkLargeBytes = 32 << 20
)

// pointsPerCommand returns batchPoints, unless a test has lowered it.
func pointsPerCommand() int { return int(failpoint.Value(failpoint.QdrantPoints, batchPoints)) }

// apply proposes one command until its outcome is known. propose must build the same command each time. Qdrant's
// clients send no idempotency key, so the command gets a random one, with which it is applied once.
func (r *Request) apply(ctx context.Context, propose func() (*command.Result, error)) error {
	key := "qdrant/" + rand.Text()
	hash := sha256.Sum256([]byte(key))
	r.Write.Idempotency = &command.Idempotency{Key: key, RequestHash: hash[:], RequestId: r.Write.ID}
	r.Write.Divided = false
	attempts := write.Retry(ctx, r.retryPolicy(), func() (*command.Result, error) {
		if !r.locked {
			unlock, err := r.Write.Lock(ctx, false) // gives way to a sweep that has lost to other writes
			if err != nil {
				return nil, err
			}
			defer unlock()
		}
		// A builder collects the vectors of its mutations, so each attempt needs a new one.
		r.Write.Build = r.Write.NewBuilder(ctx)
		return propose()
	})
	err := attempts.Err
	if err == nil {
		r.changed = true
		return nil
	}
	// Only a result of the state machine, which it keeps under the key, says what became of an earlier attempt. Even
	// that result says nothing of the steps of a divided attempt, because they have no key.
	_, refused := errors.AsType[*apierr.Error](err)
	conclusive := refused && !transient(err) && !r.Write.Divided
	if attempts.MaybeApplied && !conclusive {
		return &contract.OutcomeUnknownError{
			Cause: err, Detail: "this node can't tell whether the write will be applied; repeat the request",
		}
	}
	return err
}

// applyBatch applies operations, all or none. They never create the collection.
func (r *Request) applyBatch(ctx context.Context, operations []write.OperationBody) error {
	r.Write.ExistingCollection = true
	return r.apply(ctx, func() (*command.Result, error) { return r.Write.Batch(ctx, operations) })
}

// withOutcome makes the error of a request say what it means for the data.
func (r *Request) withOutcome(err error) error {
	if r.Write == nil { // a read has no outcome
		return err
	}
	if _, unknown := errors.AsType[*contract.OutcomeUnknownError](err); unknown {
		return err
	}
	if !r.changed {
		return &contract.NotAppliedError{Cause: err}
	}
	e := *apierr.Translate(err)
	e.Detail += "; only a part of the points is written"
	if e.Code.Info().Status < 500 { // such as a quota, where repeating doesn't help
		return &e
	}
	return &contract.OutcomeUnknownError{Cause: err, Detail: e.Detail + ", so repeat the request"}
}

// completed writes the result of a change of points, unless that has failed.
func (r *Request) completed(err error) error {
	r.text(fmt.Sprintf(`{"operation_id":%d,"status":"completed"}`, r.Write.Index))
	return err
}

// checkWritable refuses a collection that wasn't made for points. Its documents can't be rebuilt from payloads, and an
// application that recreates "its" collection must not delete one that happens to have the name.
func checkWritable(coll *snippet.Collection) error {
	if coll.Points {
		return nil
	}
	return apierr.New(wire.CodeCollectionConflict, "", "collection %q wasn't created through Qdrant's API, "+
		"which can only read it; use another name, or change it with snipctl", coll.Name)
}

func hasCode(err error, code wire.Code) bool { return err != nil && apierr.Translate(err).Code == code }

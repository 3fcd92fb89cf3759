package write

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A deletion of an owner, and a deletion or update of the documents that the server has found, is usually one command.
// Only the leader knows how much stored data that command touches, and refuses it if it is more than a step
// (command.Cost.FitsStep). The documents are then changed by several commands. Their size is found by trial: it is
// halved after a refusal, and grows after a success.
//
// The steps have no idempotency keys, because repeating one is harmless. The request's key goes on a closing command
// that changes nothing. So a retry after a failure continues the work, and a retry after a response gets that response.

// closingMark follows the request id in the idempotency row of a closing command, and precedes the number of documents
// that the steps have changed. The state machine stores a request id as it is, and no client's id has a space.
const closingMark = " after "

// isDivisible reports whether the server may divide a proposal. What a client names itself stays atomic: a batch, and a
// deletion by ids.
func (o *Operation) isDivisible(p *Proposal) bool {
	m := p.command.GetMutation()
	listsDocuments := m.GetDeleteDocuments() != nil || m.GetPatchDocuments() != nil
	return m.GetDeleteOwner() != nil || listsDocuments && (o.ByFilter || p.found)
}

// proposeInSteps proposes a command, and divides it if it may and must. The result is that of the whole.
func (o *Operation) proposeInSteps(ctx context.Context, p *Proposal) (*command.Result, error) {
	w := o.origin(len(mutationsOf(p.command)))
	if o.CountAsOne {
		w.Operations = 1
	}
	w.Divisible = o.isDivisible(p)
	result, err := o.proposeUntilCounted(ctx, w, p.command)
	if _, tooCostly := errors.AsType[*contract.CostError](err); !w.Divisible || !tooCostly || isUnknown(err) {
		return withSteps(result), err
	}
	s := &steps{o: o, whole: p.command}
	if err := s.list(ctx); err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	result, err = s.run(ctx)
	if s.changed == 0 {
		return result, err
	}
	if err == nil {
		err = apierr.Refusal(result, false)
	}
	if err != nil {
		return nil, &contract.OutcomeUnknownError{Cause: err, Detail: fmt.Sprintf(
			"at least %d documents are changed, and others may be left; repeat the request. The next step failed: %s",
			s.changed, apierr.Translate(err).Detail)}
	}
	return result, nil
}

func isUnknown(err error) bool { return contract.Outcome(err) == contract.OutcomeUnknown }

// withSteps completes the result of a closing command with what its steps have changed.
func withSteps(r *command.Result) *command.Result {
	id, count, isClosing := strings.Cut(r.GetRequestId(), closingMark)
	if !isClosing {
		return r
	}
	r.RequestId = id
	if changed, err := strconv.ParseUint(count, 10, 32); err == nil && r.GetOutcome().Applied() {
		r.Updated = uint32(changed)
	}
	return r
}

// steps is the state of one divided command.
type steps struct {
	o     *Operation
	whole *command.Command
	// scope is that of each step.
	scope *command.Owner
	// left are the documents that no step has covered yet.
	left []*command.FoundDocument
	// more is set if documents beyond left may need the change.
	more    bool
	changed uint32
}

// list sets the documents to change.
func (s *steps) list(ctx context.Context) error {
	s.scope = s.whole.GetScope()
	switch op := s.whole.GetMutation().GetOp().(type) {
	case *command.Mutation_DeleteDocuments:
		s.left = op.DeleteDocuments.GetDocuments()
		s.more = op.DeleteDocuments.GetMore()
	case *command.Mutation_PatchDocuments:
		s.left = op.PatchDocuments.GetDocuments()
		s.more = op.PatchDocuments.GetMore()
	case *command.Mutation_DeleteOwner:
		// With this scope, a step spares a document that another owner has created under a listed id meanwhile.
		s.scope = op.DeleteOwner.GetOwner()
		return s.listOwner(ctx)
	}
	return nil
}

// listOwner lists up to snippet.MaxOwnerDelete of the owner's documents, for deletion at whatever revision.
func (s *steps) listOwner(ctx context.Context) error {
	v, err := s.o.w.node.View(ctx, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return err
	}
	defer v.Close()
	coll, err := query.OpenCollection(v, s.o.Collection)
	if err != nil {
		return err
	}
	rows := budget.RowsOf(ctx)
	used := rows.Used()
	q := snippet.ListQuery{Owner: OwnerOf(s.scope), Order: snippet.ByID, Limit: minSweepPage}
	until := query.HalfTime(ctx)
	for {
		page, err := query.Documents(ctx, v, coll, q)
		rows.Rewind(used)
		if err != nil {
			return err
		}
		for i := range page.Documents {
			found := command.Found(&page.Documents[i])
			found.Revision = 0
			s.left = append(s.left, found)
		}
		q.Cursor = page.NextCursor
		q.Limit = min(nextPageLimit(page.Documents), snippet.MaxOwnerDelete-len(s.left))
		s.more = q.Cursor != ""
		if !s.more || q.Limit == 0 || time.Now().After(until) {
			return nil
		}
	}
}

// run proposes steps until no document is left, or the request's deadline is near. It returns the first refusal or
// error, or else the result of the whole.
func (s *steps) run(ctx context.Context) (*command.Result, error) {
	deadline, _ := ctx.Deadline()
	// The end of the time is kept for a step that takes longer than those before it, and for the closing command.
	margin := time.Until(deadline) / 4
	var last *command.Result
	for size := (len(s.left) + 1) / 2; len(s.left) > 0; {
		if last != nil && time.Until(deadline) < margin {
			break
		}
		size = min(size, len(s.left))
		began := time.Now()
		result, err := s.propose(ctx, s.command(s.left[:size], false), size > 1)
		if _, tooCostly := errors.AsType[*contract.CostError](err); tooCostly && size > 1 && !isUnknown(err) {
			size /= 2
			continue
		}
		if err != nil || !result.GetOutcome().Applied() {
			return result, err
		}
		last = result
		s.changed += result.GetUpdated()
		s.more = s.more || result.GetMore() // the step has skipped a document that had changed
		s.left = s.left[size:]
		size += (size + 3) / 4
		margin = max(margin, 2*time.Since(began))
	}
	s.more = s.more || len(s.left) > 0
	if last == nil || s.whole.GetIdempotency() != nil {
		return s.close(ctx)
	}
	last.Updated = s.changed
	last.More = s.more
	return last, nil
}

// close proposes the closing command.
func (s *steps) close(ctx context.Context) (*command.Result, error) {
	closing := s.command(nil, s.more)
	if s.whole.GetIdempotency() != nil {
		closing.Idempotency = proto.CloneOf(s.whole.GetIdempotency())
		closing.Idempotency.RequestId += fmt.Sprint(closingMark, s.changed)
	}
	result, err := s.propose(ctx, closing, false)
	return withSteps(result), err
}

// propose proposes one step. The rate limit was charged for the whole.
func (s *steps) propose(ctx context.Context, c *command.Command, divisible bool) (*command.Result, error) {
	w := s.o.origin(0)
	w.Divisible = divisible
	result, err := s.o.proposeUntilCounted(ctx, w, c)
	s.o.w.noteWritten(result.GetIndex())
	return result, err
}

// command returns the command that changes some of the documents.
func (s *steps) command(documents []*command.FoundDocument, more bool) *command.Command {
	whole := s.whole.GetMutation()
	m := &command.Mutation{Collection: whole.GetCollection()}
	if patch := whole.GetPatchDocuments(); patch != nil {
		m.Op = &command.Mutation_PatchDocuments{PatchDocuments: &command.PatchDocuments{
			Documents: documents, More: more, MetadataPatch: patch.GetMetadataPatch(),
		}}
	} else {
		m.Op = &command.Mutation_DeleteDocuments{DeleteDocuments: &command.DeleteDocuments{
			Documents: documents, More: more,
		}}
	}
	return &command.Command{Scope: s.scope, Op: &command.Command_Mutation{Mutation: m}}
}

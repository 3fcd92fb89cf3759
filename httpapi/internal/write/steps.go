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
	"github.com/snipdb/snipdb/storage/failpoint"
)

// A deletion or update of many documents is usually one command. Only the leader knows how much stored data that
// command touches, and refuses it if it is too much. The documents are then listed (steps_list.go), and changed by
// several commands. Their size is found by trial: it is halved after a refusal, and grows after a success.
//
// The request's idempotency key goes on a closing command that changes nothing. So a retry after a failure continues
// the work, and a retry after a response gets that response.
//
// The steps have no keys, and one of them may be applied long after another attempt has been answered. That is
// harmless, because a step names the revisions that were listed, and the key was still unused after the listing. So
// the step can't change what was written after that response.

// closingSeparator follows the request id in the idempotency row of a closing command, and precedes the number of
// documents that the steps have changed. The state machine stores a request id as it is, and no client's has a space.
const closingSeparator = " after "

// changesMany reports whether a command is of a kind that can be divided. A batch isn't, because it promises atomicity.
func changesMany(c *command.Command) bool {
	m := c.GetMutation()
	return m.GetDeleteOwner() != nil || m.GetDeleteDocuments() != nil || m.GetPatchDocuments() != nil
}

// dividesEarly reports whether a proposal is divided as soon as it is more than a step (command.Cost.FitsStep). That
// holds if the server chooses the documents. Those that a client names stay in one command as long as memory allows.
func (o *Operation) dividesEarly(p *Proposal) bool {
	return changesMany(p.command) && (o.ByFilter || p.found || p.command.GetMutation().GetDeleteOwner() != nil)
}

// isTooCostly reports whether a command was refused for its cost, and no copy of it can still be applied.
func isTooCostly(err error) bool {
	_, tooCostly := errors.AsType[*contract.CostError](err)
	return tooCostly && contract.Outcome(err) == contract.OutcomeNotApplied
}

// proposeInSteps proposes a command, and divides it if it may and must. The result is that of the whole.
func (o *Operation) proposeInSteps(ctx context.Context, w contract.Write, p *Proposal) (*command.Result, error) {
	w.Divisible = o.dividesEarly(p)
	result, err := o.proposeUntilCounted(ctx, w, p.command)
	if !changesMany(p.command) || !isTooCostly(err) {
		return withSteps(result), err
	}
	s := &steps{o: o, whole: p.command}
	if err := s.list(ctx); err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	if s.listedLate && p.command.GetIdempotency() != nil {
		// If another attempt has been answered since the refusal, the list may have documents that were written after
		// that response. The leader never refuses a replay for its cost, so a second refusal rules this out.
		w.Operations = 0
		result, err := o.proposeUntilCounted(ctx, w, p.command)
		if !isTooCostly(err) {
			return withSteps(result), err
		}
	}
	p.divided = true
	result, err = s.run(ctx)
	if result != nil {
		result.Versions = s.versions
	}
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

// withSteps completes the result of a closing command with what its steps have changed.
func withSteps(r *command.Result) *command.Result {
	id, count, isClosing := strings.Cut(r.GetRequestId(), closingSeparator)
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
	// listedLate is set if some of them were read only after the whole command had been refused.
	listedLate bool
	// more is set if documents beyond left may need the change.
	more    bool
	changed uint32
	// versions are the changed versions of facts in the results of the steps.
	versions []*command.VersionChange
}

// run proposes steps until no document is left, a step is refused, or the request's deadline is near. It returns the
// result of the whole, unless a step fails, or is refused before anything has changed.
func (s *steps) run(ctx context.Context) (*command.Result, error) {
	deadline, _ := ctx.Deadline()
	// The end of the time is kept for a step that takes longer than those before it, and for the closing command.
	margin := time.Duration(failpoint.Value(failpoint.StepMargin, int64(time.Until(deadline)/4)))
	var last *command.Result
	for size := (len(s.left) + 1) / 2; len(s.left) > 0; {
		if last != nil && time.Until(deadline) < margin {
			break
		}
		size = min(size, len(s.left))
		began := time.Now()
		result, err := s.propose(ctx, s.command(s.left[:size], false), size > 1)
		if isTooCostly(err) && size > 1 {
			size /= 2
			continue
		}
		refused := isTooCostly(err) || err == nil && !result.GetOutcome().Applied()
		if refused && s.changed > 0 {
			// After an error, a client would retry and get the plain refusal, which says that nothing has changed. So
			// the response counts the changes and says "more", and the next request gets the refusal.
			break
		}
		if refused || err != nil {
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
		closing.Idempotency.RequestId += fmt.Sprint(closingSeparator, s.changed)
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
	s.versions = append(s.versions, takeVersions(result)...)
	return result, err
}

// command returns the command that changes some of the documents.
func (s *steps) command(documents []*command.FoundDocument, more bool) *command.Command {
	whole := s.whole.GetMutation()
	m := &command.Mutation{Collection: whole.GetCollection(), Links: whole.GetLinks()}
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

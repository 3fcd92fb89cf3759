package shards

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/failpoint"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A cross-shard transaction is a two-phase commit with presumed abort. The node that received the request is the
// coordinator, and stores nothing. The decision is a commit record in the replicated state of one of the shards, the
// commit-record shard. The other shards are the participants. Each step is a command in a shard's log, which
// fsm/shard_txn.go applies:
//
//  1. Prepare. Each participant runs its mutations, rolls them back, and stores them as a prepared part. The part locks
//     the ids that it names, whether or not they exist, and the settings of their collections. A DeleteOwner locks the
//     ids that it found, and also locks the owner against new documents. If there are several participants, each then
//     records where the others have prepared (linkParticipants).
//  2. Commit. The commit-record shard applies its own mutations and writes the commit record, in one log entry. This is
//     the commit point, so that shard needs no Prepare (the last-agent optimization). Commit carries the participants'
//     results, including refusals. Its result is therefore that of the whole batch, and is stored under the client's
//     idempotency key.
//  3. Finish. Each participant applies its part if Commit was applied, discards the part otherwise, and releases the
//     locks. Finish may be repeated.
//  4. Forget. Once all participants have finished, the commit-record shard deletes the record.
//
// Recovery. Anyone in doubt sends Resolve to the commit-record shard, which reports the commit record, or else writes
// an abort record. That shard's log orders Resolve and Commit, and the first of the two decides. The coordinator sends
// Resolve if the result of Commit was lost, or was replayed and so may belong to an earlier transaction. If the
// coordinator itself fails, the shards' leaders resolve, finish and forget what it has left (txn_orphans.go).
//
// Invariants:
//
//   - X3: Finish is never refused; if it were, the process would exit. So a prepared part names all of its documents,
//     its locks keep them and their collections' settings unchanged, and it runs with the work limits of an entry of
//     its own.
//   - X4: A prepared part may be committed already. Until Finish, a command that would read what the part has locked
//     gets WRITE_CONFLICT. Commands never wait for a lock, so there are no deadlocks. Readers must wait (View.Locked),
//     or check for a consistent cut.
//   - X5: A transaction that Resolve has aborted never commits. The abort record refuses Commit. When that record is
//     deleted, a watermark refuses every Commit that began before the abort.
//
// Consistent cuts. Each shard's state records its dependencies: the newest entry of each other shard that it depends
// on. Commit depends on the Prepare entries, Finish on the commit record, and Forget on the Finish entries. A reader
// reads a shard again if another shard depends on a later entry of it, or holds the commit record of a part that is
// still prepared there (laggingShards). The reader thus sees each transaction in all shards or in none.
//
// In textbook two-phase commit, the coordinator logs the decision, and its failure blocks the participants until it
// returns. A replicated commit record outlives any one node. The protocol can still block: while the commit-record
// shard has no quorum, the transaction's documents stay locked.

const (
	// commandTimeout bounds a command that no client waits for, such as Finish or Forget. resolveOrphansLoop completes
	// a transaction whose command has timed out.
	commandTimeout = 5 * time.Second
	// finishWait is how long the response to the client waits for the participants to finish. Without the wait, the
	// client's next request could run into the locks of its own transaction.
	finishWait = time.Second
	// orphanAfter is how long a shard's leader sees a prepared part or a commit record before it checks whether the
	// coordinator is still working on the transaction.
	orphanAfter = 3 * time.Second
	// lockTimeout is the age of a lock from which requests for the document fail at once instead of waiting. Such a
	// lock means that a shard has lost its quorum, which may last.
	lockTimeout = 5 * time.Second
	// abortRetention is how long an abort record is kept, as a multiple of orphanAfter. Once the record is deleted, the
	// shard refuses every transaction that started before the abort (Commit.StartIndex), so the time must exceed that
	// of any request.
	abortRetention = 40
)

// transactions runs two-phase commit. It coordinates the transactions of this node's writes and migration steps and, on
// a leader, completes the orphans in its shard. It owns the two sets below, which need no lock. Everything else about a
// transaction is in the shards' replicated states.
type transactions struct {
	*localNode
	catalog *localCatalog
	client  *shardClient

	// coordinating is the set of the ids of the transactions that this node is coordinating. A transaction that is
	// missing from its coordinator's set is an orphan: see resolveOrphansLoop.
	coordinating sync.Map
	// pending maps the ids of the unfinished transactions in this shard to the time when this leader first saw each. It
	// is nil on followers, and only feeds a metric. A stored map is never modified.
	pending atomic.Pointer[map[string]time.Time]
}

// txn identifies a cross-shard transaction and its shards.
type txn struct {
	id           string
	commitShard  string   // the commit-record shard
	participants []string // the other shards, each with a prepared part
	// origin goes with the commands for the participants. It is zero once the coordinator is gone.
	origin contract.Write
}

// participantOrigin returns what the participants of a transaction learn of its client: enough to admit the parts as
// the client's write would be. It has no token and no operations, because the Commit is checked and charged.
func participantOrigin(w contract.Write) contract.Write {
	return contract.Write{
		Collection: w.Collection, Line: w.Line, Divisible: w.Divisible, Owner: w.Owner, Forgets: w.Forgets,
	}
}

// propose sends a command of a transaction to a participant.
func (tx *transactions) propose(
	ctx context.Context, t *txn, shard string, c *command.Command,
) (*command.Result, error) {
	w := t.origin
	w.Authenticated = true
	return tx.client.proposeTo(ctx, shard, w, c)
}

// runTxn applies mutations in several shards atomically. Mutation i goes to shardOfOp[i], and belongs to the client's
// mutation clientOps[i]; clientOps is nil if there is no client. The shard of the first mutation is the commit-record
// shard. c supplies the idempotency key and the scope. ctx must have a deadline.
//
// The protocol runs in a goroutine of its own, which outlives ctx. If it stopped when the client leaves, the documents
// would stay locked until the shards found the orphan.
func (tx *transactions) runTxn(
	ctx context.Context, w contract.Write, c *command.Command, mutations []*command.Mutation, shardOfOp []string,
	clientOps []int,
) (*command.Result, error) {
	deadline, _ := ctx.Deadline()
	// The coordinator sets claimed before it sends Commit, and this function sets it when it stops waiting. Whoever is
	// first wins: if this function does, Commit is never sent and the outcome is certainly "not applied" (R1).
	var claimed atomic.Bool
	abandoned := make(chan struct{}) // closed if this function sets claimed first
	type outcome struct {
		result *command.Result
		err    error
	}
	done := make(chan outcome, 1)
	tx.run(func(stopping context.Context) {
		ctx, cancel := context.WithDeadline(stopping, deadline.Add(commandTimeout))
		defer cancel()
		mayCommit := func() bool { return claimed.CompareAndSwap(false, true) }
		r, err := tx.coordinate(ctx, w, c, mutations, shardOfOp, clientOps, mayCommit, abandoned)
		done <- outcome{r, err}
	})
	var cause, notSent error
	select {
	case out := <-done:
		return out.result, out.err
	case <-ctx.Done():
		cause = ctx.Err()
		notSent = contract.ErrExpired
	case <-tx.ctx.Done():
		cause = contract.ErrShutdown
		notSent = cause
	}
	if claimed.CompareAndSwap(false, true) {
		close(abandoned)
		return nil, notSent
	}
	return nil, &contract.OutcomeUnknownError{Cause: cause}
}

// coordinate runs the two-phase commit for runTxn. It calls mayCommit once all participants have responded, and aborts
// if that returns false. Once abandoned is closed, mayCommit must return false.
//
// Commit is also sent if a participant has refused its part. The commit-record shard then refuses the whole batch with
// the first refusal in the order of the mutations, as a single shard would, and stores a final refusal under the
// client's idempotency key.
func (tx *transactions) coordinate(
	ctx context.Context, w contract.Write, c *command.Command, mutations []*command.Mutation, shardOfOp []string,
	clientOps []int, mayCommit func() bool, abandoned <-chan struct{},
) (*command.Result, error) {
	t := &txn{id: uuid.New().String(), commitShard: shardOfOp[0], origin: participantOrigin(w)}
	tx.coordinating.Store(t.id, true) // before any shard hears of the transaction, or it could look like an orphan
	commit := &command.Commit{
		Id:          t.id,
		Operations:  make([]*command.TxnOperation, len(mutations)),
		StartIndex:  tx.client.knownIndex(t.commitShard),
		Coordinator: tx.o.NodeID,
	}
	for i, m := range mutations {
		same := i > 0 && clientOps != nil && clientOps[i] == clientOps[i-1]
		commit.Operations[i] = &command.TxnOperation{SameOperation: same}
		if shardOfOp[i] == t.commitShard {
			commit.Operations[i].Mutation = m
		} else if !slices.Contains(t.participants, shardOfOp[i]) {
			t.participants = append(t.participants, shardOfOp[i])
		}
	}
	conflict, err := tx.prepare(ctx, c, t, commit, mutations, shardOfOp, abandoned)
	if isTooCostly(err) && c.GetIdempotency() != nil {
		tx.completeTxn(ctx, t, 0)
		return tx.replayOnly(ctx, w, c, t.commitShard, commit, err)
	}
	if conflict == nil && err == nil {
		err = tx.linkParticipants(ctx, t, commit)
	}
	if conflict != nil || err != nil {
		tx.completeTxn(ctx, t, 0)
		return conflict, err
	}
	if c.GetBatch() != nil {
		fitResults(commit)
	}
	failpoint.Hit(failpoint.TxnPrepared)
	if !mayCommit() {
		tx.completeTxn(ctx, t, 0)
		return nil, contract.ErrExpired
	}
	sent := time.Now()
	r, err := tx.client.proposeTo(ctx, t.commitShard, w, &command.Command{
		Idempotency: c.GetIdempotency(),
		Scope:       c.GetScope(),
		Op:          &command.Command_Commit{Commit: commit},
	})
	var commitIndex uint64 // stays 0 unless the transaction has committed, and 0 aborts the parts
	unknown := err != nil && contract.Outcome(err) == contract.OutcomeUnknown
	replayed := r.GetReplayed() && r.GetOutcome().Applied()
	switch {
	case unknown || replayed:
		// Either the response was lost, or it is a replay under the idempotency key, which may stem from this
		// transaction or from an earlier attempt. Only the commit record tells whether this transaction has committed.
		var resolveErr error
		commitIndex, resolveErr = tx.resolve(ctx, t.commitShard, t.id)
		if resolveErr != nil {
			tx.coordinating.Delete(t.id) // still in doubt: leave the transaction to resolveOrphansLoop
			return r, err
		}
		// Without a commit record the transaction is aborted, unless it has committed and the shards have already
		// completed it as an orphan and deleted the record. They do so only after orphanAfter. From then on, the
		// outcome has to stay unknown (R1).
		if unknown && commitIndex == 0 && time.Since(sent) < tx.o.orphanAfter {
			err = notApplied(err)
		}
	case err == nil && r.GetOutcome().Applied():
		failpoint.Hit(failpoint.TxnCommitted)
		commitIndex = r.GetIndex()
	}
	tx.completeTxn(ctx, t, commitIndex)
	return r, err
}

// fitResults removes the titles, metadata and texts from the participants' results if the Commit of a batch wouldn't
// fit into a log entry with them. The state machine does the same to any large result of a batch.
func fitResults(commit *command.Commit) {
	const otherFieldsBytes = 2 << 10 // the command's idempotency key and scope
	if proto.Size(commit) <= snippet.MaxCommandBytes-otherFieldsBytes {
		return
	}
	for _, o := range commit.GetOperations() {
		if d := o.GetResult().GetDocument(); d != nil {
			d.Title = ""
			d.Metadata = nil
		}
		if s := o.GetResult().GetSnippet(); s != nil {
			s.Content = ""
		}
	}
}

// replayOnly is for a transaction that a participant has refused for its cost. The request may be a retry of one that
// was applied, which only the commit-record shard knows. replayOnly returns the stored result, or else tooCostly.
//
// It sends a Commit that can't succeed, and whose refusal isn't stored. That has the client's first operation, because
// a stored redirect applies to that one.
func (tx *transactions) replayOnly(
	ctx context.Context, w contract.Write, c *command.Command, shard string, commit *command.Commit, tooCostly error,
) (*command.Result, error) {
	if _, err := tx.resolve(ctx, shard, commit.GetId()); err != nil { // the abort record makes the Commit fail
		return nil, notApplied(err)
	}
	commit.Operations = commit.GetOperations()[:1]
	r, err := tx.client.proposeTo(ctx, shard, w, &command.Command{
		Idempotency: c.GetIdempotency(), Scope: c.GetScope(), Op: &command.Command_Commit{Commit: commit},
	})
	switch {
	case err != nil:
		return nil, notApplied(err)
	case r.GetOutcome() == command.Outcome_WRITE_CONFLICT:
		return nil, tooCostly
	}
	return r, nil
}

// dryRun returns the error with which a shard's leader would refuse to propose a Commit of a mutation, or nil. Nothing
// is applied, because the transaction is aborted first.
func (tx *transactions) dryRun(ctx context.Context, shard string, m *command.Mutation) error {
	commit := &command.Commit{Id: uuid.New().String(), Operations: []*command.TxnOperation{{Mutation: m}}}
	if _, err := tx.resolve(ctx, shard, commit.GetId()); err != nil {
		return err
	}
	c := &command.Command{Op: &command.Command_Commit{Commit: commit}}
	_, err := tx.client.proposeTo(ctx, shard, contract.Write{Authenticated: true}, c)
	return err
}

// isTooCostly reports whether a leader has refused a command for what it would take to apply it.
func isTooCostly(err error) bool {
	_, ok := errors.AsType[*contract.CostError](err)
	return ok
}

// prepare is phase one. It sends each participant its part in parallel, and copies the results and the log positions
// into commit. conflict is the result of a participant that has met a lock, or nil. After a conflict or an error, the
// caller must abort; the error always means "not applied".
//
// If the transaction is abandoned meanwhile, the prepared parts are aborted at once, so that their locks aren't held
// while another participant fails to respond. The aborted shards are removed from t.participants, because a second
// Finish would cost each of them another log entry.
func (tx *transactions) prepare(
	ctx context.Context, c *command.Command, t *txn, commit *command.Commit,
	mutations []*command.Mutation, shardOfOp []string, abandoned <-chan struct{},
) (conflict *command.Result, err error) {
	results := make([]*command.Result, len(t.participants))
	errs := make([]error, len(results))
	parts := make([][]int, len(results)) // for each participant, the indexes of its mutations
	aborted := make([]string, len(results))
	allResponded := make(chan struct{})
	var wait, responses sync.WaitGroup
	responses.Add(len(results))
	for n, shard := range t.participants {
		part := &command.Prepare{Id: t.id, CommitShard: t.commitShard, Coordinator: tx.o.NodeID}
		for i, m := range mutations {
			if shardOfOp[i] == shard {
				parts[n] = append(parts[n], i)
				part.Mutations = append(part.Mutations, m)
			}
		}
		wait.Go(func() {
			results[n], errs[n] = tx.propose(ctx, t, shard, &command.Command{
				// The key keeps a late duplicate from preparing the part again. It names the shard, because migration
				// copies keys between shards. The prefix is stored, so it keeps its old name.
				Idempotency: &command.Idempotency{Key: "joint/" + shard + "/" + t.id},
				Scope:       c.GetScope(),
				Op:          &command.Command_Prepare{Prepare: part},
			})
			responses.Done()
			if errs[n] != nil || !results[n].GetOutcome().Applied() {
				return
			}
			select {
			case <-allResponded:
			case <-abandoned:
				if _, err := tx.finishPart(ctx, t, shard, 0); err == nil {
					aborted[n] = shard
				}
			}
		})
	}
	responses.Wait()
	close(allResponded)
	wait.Wait()
	isAborted := func(shard string) bool { return slices.Contains(aborted, shard) }
	t.participants = slices.DeleteFunc(t.participants, isAborted)
	if len(t.participants) < len(results) {
		return nil, contract.ErrExpired
	}
	for n, r := range results {
		if errs[n] != nil {
			return nil, notApplied(errs[n])
		}
		failed := int(r.GetFailedOperation())
		switch {
		case r.GetOutcome() == command.Outcome_WRITE_CONFLICT:
			return r, nil
		case r.GetOutcome().Applied():
			for k, i := range parts[n] {
				commit.Operations[i].Result = r.GetItems()[k]
			}
		case failed < len(parts[n]):
			// The participant has refused its part. Commit carries the refusal, at the index of the mutation that
			// failed.
			commit.Operations[parts[n][failed]].Result = r
		}
		commit.Parts = append(commit.Parts, &command.Position{Shard: t.participants[n], Index: r.GetIndex()})
	}
	return nil, nil
}

// linkParticipants has each participant record a dependency on the Prepare entries of the others. Finish records only
// one on the commit record. So without this, a reader of two participants that doesn't read the commit-record shard
// could see one after its Finish and the other before its Prepare. It precedes Commit, so that it also holds for a
// transaction that is finished as an orphan. After an error, which always means "not applied", the caller must abort.
//
// The command is Forget, which all releases with shards know: a participant has no commit record to remove, so
// recording the dependencies is all that it does.
func (tx *transactions) linkParticipants(ctx context.Context, t *txn, commit *command.Commit) error {
	refused := func(o *command.TxnOperation) bool {
		return o.GetResult() != nil && !o.GetResult().GetOutcome().Applied()
	}
	// A single participant has nobody to link to, and a refused transaction changes nothing that a reader could see.
	if len(t.participants) < 2 || slices.ContainsFunc(commit.GetOperations(), refused) {
		return nil
	}
	var all errgroup.Group
	for i, own := range commit.GetParts() {
		forget := &command.Forget{Ids: []string{t.id}, After: slices.Delete(slices.Clone(commit.GetParts()), i, i+1)}
		all.Go(func() error {
			r, err := tx.propose(ctx, t, own.GetShard(), &command.Command{Op: &command.Command_Forget{Forget: forget}})
			if err == nil && !r.GetOutcome().Applied() {
				return errors.New(r.GetDetail())
			}
			return err
		})
	}
	if err := all.Wait(); err != nil {
		return notApplied(err)
	}
	return nil
}

// completeTxn is phase two. It has the participants apply their parts, and then deletes the commit record. commitIndex
// is a log index of the commit-record shard at which the record exists; 0 aborts the parts instead. completeTxn returns
// when the participants have finished or after finishWait, and does the rest in the background.
func (tx *transactions) completeTxn(ctx context.Context, t *txn, commitIndex uint64) {
	ctx, cancel := context.WithTimeout(ctx, finishWait)
	tx.run(func(stopping context.Context) {
		defer tx.coordinating.Delete(t.id)
		after, err := tx.finishParts(stopping, t, commitIndex)
		cancel() // ends the wait below: the client need not wait for Forget
		if err == nil && commitIndex > 0 {
			failpoint.Hit(failpoint.TxnFinished)
			_ = tx.forget(stopping, t, after)
		}
	}) // resolveOrphansLoop retries whatever fails here
	<-ctx.Done()
}

// finishParts sends Finish to all participants in parallel, and returns the log positions at which they finished.
func (tx *transactions) finishParts(
	ctx context.Context, t *txn, commitIndex uint64,
) (after []*command.Position, err error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	after = make([]*command.Position, len(t.participants))
	errs := make([]error, len(t.participants))
	var wait sync.WaitGroup
	for n, shard := range t.participants {
		after[n] = &command.Position{Shard: shard}
		if findShard(tx.catalog.current(), shard).GetState() == command.ShardState_DRAINED {
			continue // a drained shard has no parts, and its nodes may be stopped
		}
		wait.Go(func() {
			after[n].Index, errs[n] = tx.finishPart(ctx, t, shard, commitIndex)
		})
	}
	wait.Wait()
	return after, errors.Join(errs...)
}

// forget deletes the record of a transaction. A commit record may only be deleted once all participants have finished,
// at the positions in after. The shard keeps these positions, so that readers can still detect a view of a participant
// that lacks the transaction: see laggingShards.
func (tx *transactions) forget(ctx context.Context, t *txn, after []*command.Position) error {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	_, err := tx.client.proposeTo(ctx, t.commitShard, contract.Write{Authenticated: true},
		&command.Command{Op: &command.Command_Forget{Forget: &command.Forget{Ids: []string{t.id}, After: after}}})
	return err
}

// finishPart applies a participant's prepared part, or discards it if commitIndex is 0. It returns the log index of the
// Finish, and is idempotent.
func (tx *transactions) finishPart(ctx context.Context, t *txn, shard string, commitIndex uint64) (uint64, error) {
	r, err := tx.propose(ctx, t, shard, &command.Command{
		Op: &command.Command_Finish{Finish: &command.Finish{
			Id: t.id, Abort: commitIndex == 0, CommitRecordIndex: commitIndex,
		}},
	})
	return r.GetIndex(), err
}

// resolve settles the outcome of a transaction at its commit-record shard. If the shard has a commit record,
// commitIndex is a log index at which the record exists. Otherwise commitIndex is 0, and the transaction can't commit
// any more. That is also the result for a transaction that has committed and whose record was deleted after all
// participants had finished.
func (tx *transactions) resolve(ctx context.Context, commitShard, id string) (commitIndex uint64, err error) {
	if findShard(tx.catalog.current(), commitShard).GetState() == command.ShardState_DRAINED {
		// A shard is drained only after it has deleted all its commit records. Those of a removed shard are lost.
		return 0, nil
	}
	r, err := tx.client.proposeTo(ctx, commitShard, contract.Write{Authenticated: true},
		&command.Command{Op: &command.Command_Resolve{Resolve: &command.Resolve{Id: id}}})
	if err != nil {
		return 0, err
	}
	if r.GetOutcome() != command.Outcome_UPDATED { // Resolve returns UPDATED only if there is a commit record
		return 0, nil
	}
	return r.GetIndex(), nil
}

// lockedError returns the error for a request whose document has been locked for longer than lockTimeout.
func lockedError(why string) error {
	return &contract.OverloadError{Reason: contract.TxnLocked, RetryAfter: time.Second, Detail: why}
}

package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/failpoint"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	partPrefix     = "joint/"   // + id of the joint write: command.PreparedPart
	decisionPrefix = "decided/" // + id of the joint write: command.CommitRecord
	jointsKey      = "joints"   // command.TxnState
)

// part is a prepared part of a joint write, without its mutations. Nobody else changes what it locks until it is
// finished.
type part struct {
	PreparedPart
	revision uint64 // of what it changes
	// locks has the documents and the collections that the part changes. It also has the collections of the documents,
	// with "all", and for new ones what command.OwnerKey gives for their owners.
	locks map[target]struct{}
}

// newPart returns a part with its locks. They follow from what the mutations name, whether it exists or not.
func newPart(in *command.PreparedPart) *part {
	prepare := in.GetCommand().GetPrepare()
	p := &part{
		PreparedPart: PreparedPart{
			ID:          prepare.GetId(),
			CommitShard: prepare.GetCommitShard(),
			Coordinator: prepare.GetCoordinator(),
			Ms:          in.GetCommand().GetProposedMs(),
		},
		revision: in.GetIndex(),
		locks:    map[target]struct{}{},
	}
	for _, m := range prepare.GetMutations() {
		name := m.GetCollection()
		p.locks[target{collection: name, all: true}] = struct{}{}
		if m.GetPutCollection() != nil || m.GetDeleteCollection() != nil {
			p.locks[target{collection: name}] = struct{}{}
		}
		for _, id := range documentsOf(m) {
			p.locks[target{collection: name, id: id}] = struct{}{}
		}
		if put := m.GetPutDocument(); put != nil {
			owner := cmp.Or(ownerOf(put.GetOwner()), ownerOf(in.GetCommand().GetScope()))
			p.locks[target{collection: name, id: command.OwnerKey(owner)}] = struct{}{}
		}
	}
	for _, m := range in.GetByOwner() {
		p.locks[emptied(m.GetCollection(), ownerOf(m.GetDeleteOwner().GetOwner()))] = struct{}{}
	}
	return p
}

// emptied is what a part locks that deletes an owner's documents, so that the owner gets no new ones meanwhile.
func emptied(collection string, owner snippet.Owner) target {
	return target{collection: collection, id: command.OwnerKey(owner), all: true}
}

// documentsOf returns the ids that a mutation names.
func documentsOf(m *command.Mutation) []string {
	if id := cmp.Or(m.DocumentID(), m.GetReleaseId().GetId(), m.GetAssignId().GetId()); id != "" {
		return []string{id}
	}
	ids := slices.Clone(m.GetDeleteDocuments().GetIds())
	for _, f := range append(m.GetDeleteDocuments().GetDocuments(), m.GetPatchDocuments().GetDocuments()...) {
		ids = append(ids, f.GetId())
	}
	for _, m := range m.GetMoveAway().GetIds() {
		ids = append(ids, m.GetId())
	}
	return ids
}

// locked refuses a command about what a prepared part changes. That may be decided already, so the command must see it.
func (x *execution) locked(t target) error {
	p := x.sys.shard.locked(t)
	if p == nil || x.finishing {
		return nil
	}
	return &refusal{
		outcome: command.Outcome_WRITE_CONFLICT,
		detail:  fmt.Sprintf("a write in several shards changes %s, and waits for shard %q: retry", t, p.CommitShard),
		locked:  max(1, x.proposedMs-p.Ms),
	}
}

// locked returns the part that has locked something; nil: none has.
func (s *shard) locked(t target) *part {
	if s == nil {
		return nil
	}
	for _, p := range s.parts {
		if _, locked := p.locks[t]; locked {
			return p
		}
	}
	return nil
}

// checkJoint refuses a step of a joint write that can't be right.
func (x *execution) checkJoint(id string) error {
	if x.sys.shard == nil {
		return refuse(command.Outcome_INVALID, "a cluster without shards has no joint writes")
	}
	return invalid(snippet.ValidateID("id", id))
}

// prepare runs a part of a joint write, takes it back, and stores it.
func (x *execution) prepare(c *command.Command) (*command.Result, error) {
	in := c.GetPrepare()
	if err := x.checkJoint(in.GetId()); err != nil {
		return nil, err
	}
	parts := x.sys.shard.parts
	switch {
	case c.GetIdempotency() == nil:
		return nil, refuse(command.Outcome_INVALID, "a part of a joint write needs an idempotency key")
	case x.sys.shard.part(in.GetId()) >= 0:
		return nil, refuse(command.Outcome_INVALID, "joint write %q has a part here already", in.GetId())
	case len(parts) >= MaxParts:
		return nil, refuse(command.Outcome_WRITE_CONFLICT, "%d joint writes are under way: retry", MaxParts)
	}
	for _, m := range in.GetMutations() {
		ids := documentsOf(m)
		byOwner := m.GetDeleteOwner() != nil && x.handsOver()
		if len(ids) == 0 && m.GetPutCollection() == nil && m.GetDeleteCollection() == nil && !byOwner {
			return nil, refuse(command.Outcome_INVALID, "a joint write must name what it changes")
		}
		for _, id := range ids { // also those that don't exist, and so aren't claimed
			if err := x.locked(target{collection: m.GetCollection(), id: id}); err != nil {
				return nil, err
			}
		}
	}
	x.part = true
	savepoint, row := x.b.Savepoint(), x.sys.shard.row
	r, err := x.alone(in.GetMutations())
	if err != nil {
		return r, err
	}
	if x.needed != nil {
		return &command.Result{FailedOperation: x.neededBy}, x.collectionNeeded()
	}
	x.b.Rollback(savepoint)
	if x.sys.shard.row != row { // the revisions have risen, and the answer has one of them
		if err := x.put(slotsKey, x.sys.shard.row); err != nil {
			return nil, err
		}
	}
	p := &command.PreparedPart{
		Command: &command.Command{ProposedMs: c.GetProposedMs(), Scope: c.GetScope(), Op: c.GetOp()},
		Index:   x.revision,
	}
	x.nameDeleted(p)
	failpoint.Hit(failpoint.PartPrepare)
	x.sys.shard = x.sys.shard.with(append(slices.Clone(parts), newPart(p)))
	return r, x.put(partPrefix+in.GetId(), p)
}

// nameDeleted replaces the deletions by owner in a part by those of the documents that they have found, so that these
// are locked, and Finish deletes the same.
func (x *execution) nameDeleted(p *command.PreparedPart) {
	if len(x.byOwner) == 0 {
		return
	}
	p.Command = proto.CloneOf(p.GetCommand())
	mutations := p.GetCommand().GetPrepare().GetMutations()
	for i, m := range mutations {
		if m.GetDeleteOwner() != nil {
			named := &command.DeleteDocuments{Ids: x.byOwner[len(p.GetByOwner())]}
			mutations[i] = &command.Mutation{
				Collection: m.GetCollection(), Op: &command.Mutation_DeleteDocuments{DeleteDocuments: named},
			}
			p.ByOwner = append(p.ByOwner, m)
		}
	}
}

// alone runs mutations as if their entry had no others. Otherwise, its limits could let Finish do less or more than
// Prepare has told.
func (x *execution) alone(mutations []*command.Mutation) (*command.Result, error) {
	before := x.workBefore
	x.work, x.workBefore = work{}, work{}
	r, err := x.batch(&command.Batch{Mutations: mutations})
	x.work.visited += before.visited
	x.work.ownerDocs += before.ownerDocs
	x.workBefore = before
	return r, err
}

// finish runs a prepared part, or drops it.
func (x *execution) finish(in *command.Finish) (*command.Result, error) {
	if err := x.checkJoint(in.GetId()); err != nil {
		return nil, err
	}
	parts, i := x.sys.shard.parts, x.sys.shard.part(in.GetId())
	if i < 0 {
		return done(), nil
	}
	var p command.PreparedPart
	row, err := x.b.System(partPrefix + in.GetId())
	if err == nil {
		err = proto.Unmarshal(row, &p)
	}
	if err != nil {
		return nil, fmt.Errorf("fsm: read the part of joint write %q: %w", in.GetId(), err)
	}
	decider := parts[i].CommitShard
	x.sys.shard = x.sys.shard.with(slices.Delete(slices.Clone(parts), i, i+1))
	x.b.DeleteSystem(partPrefix + in.GetId())
	if in.GetAbort() {
		return done(), nil
	}
	if err := x.follow(&command.Position{Shard: decider, Index: in.GetCommitRecordIndex()}); err != nil {
		return nil, err
	}
	x.part, x.finishing = true, true
	x.revision = p.GetIndex()
	x.proposedMs = p.GetCommand().GetProposedMs()
	x.scope = ownerOf(p.GetCommand().GetScope())
	if _, err := x.alone(p.GetCommand().GetPrepare().GetMutations()); err != nil {
		// Not %w: a refusal would let this node go on.
		return nil, fmt.Errorf("J3 violated: the part of joint write %q can't be finished: %v", in.GetId(), err)
	}
	failpoint.Hit(failpoint.PartFinish)
	return done(), nil
}

// decide runs the part of the deciding shard, and stores that the joint write is done.
func (x *execution) decide(in *command.Commit) (*command.Result, error) {
	if err := x.checkJoint(in.GetId()); err != nil {
		return nil, err
	}
	switch now := x.sys.shard.decision(in.GetId()); {
	case now.GetAbortIndex() != 0 || in.GetStartIndex() < x.sys.shard.joints.GetSettled():
		return nil, refuse(command.Outcome_WRITE_CONFLICT, "joint write %q was dropped: retry", in.GetId())
	case now != nil:
		return nil, refuse(command.Outcome_INVALID, "joint write %q was decided already", in.GetId())
	}
	decision := &command.CommitRecord{Id: in.GetId(), Ms: x.proposedMs, Coordinator: in.GetCoordinator()}
	for _, part := range in.GetParts() {
		decision.Participants = append(decision.Participants, part.GetShard())
	}
	var items []*command.Result // of the client's operations
	answered := true
	x.noteSettings(ownMutations(in.GetOperations()))
	for i, o := range in.GetOperations() {
		x.operation = i
		err := x.everywhere(o.GetMutation(), decision.GetParticipants())
		var item *command.Result
		if err == nil {
			item, err = x.jointOperation(o)
		}
		if err != nil {
			if refused := (*refusal)(nil); errors.As(err, &refused) && refused.outcome.Kept() { // it is for the client
				if i = len(items); o.GetSameOperation() && i > 0 {
					i--
				}
				return &command.Result{FailedOperation: uint32(i)}, err
			}
			return &command.Result{FailedOperation: uint32(i)}, x.otherSignposts(err, ownMutations(in.GetOperations()[i+1:]))
		}
		answered = answered && item != nil
		if o.GetSameOperation() && len(items) > 0 {
			add(items[len(items)-1], item)
		} else {
			items = append(items, item)
		}
	}
	failpoint.Hit(failpoint.PartCommit)
	if n := len(items); n == 0 || n > snippet.MaxBatch || !answered {
		return nil, refuse(command.Outcome_INVALID,
			"joint write %q has %d operations, or one without a result", in.GetId(), n)
	}
	if err := x.follow(in.GetParts()...); err != nil {
		return nil, err
	}
	return &command.Result{Outcome: command.Outcome_DONE, Items: items}, x.record(decision)
}

// add adds to a result what another shard has done of the same operation.
func add(all, part *command.Result) {
	if all == nil {
		return
	}
	all.Updated += part.GetUpdated()
	all.More = all.GetMore() || part.GetMore()
	if c, more := all.GetCollection(), part.GetCollection(); c != nil {
		c.Documents += more.GetDocuments()
		c.Snippets += more.GetSnippets()
		c.Embedded += more.GetEmbedded()
	}
}

// record stores a decision.
func (x *execution) record(d *command.CommitRecord) error {
	x.sys.shard = x.sys.shard.decide(append(slices.Clone(x.sys.shard.decisions), d))
	return x.put(decisionPrefix+d.GetId(), d)
}

func ownMutations(operations []*command.TxnOperation) (own []*command.Mutation) {
	for _, o := range operations {
		if o.GetMutation() != nil {
			own = append(own, o.GetMutation())
		}
	}
	return own
}

// jointOperation runs an operation of the deciding shard, or takes what another shard has answered; nil if it didn't.
func (x *execution) jointOperation(o *command.TxnOperation) (*command.Result, error) {
	if o.GetMutation() != nil {
		item, err := x.mutate(o.GetMutation())
		if err == nil {
			item.Index = x.at.Index
			item.Term = x.at.Term
		}
		return item, err
	}
	r := o.GetResult()
	if r == nil || r.GetOutcome().Applied() {
		return r, nil
	}
	if x.needed != nil { // the other shard couldn't know of the collection
		return nil, x.collectionNeeded()
	}
	refused := &refusal{
		outcome:    r.GetOutcome(),
		detail:     r.GetDetail(),
		current:    r.GetCurrentRevision(),
		signposts:  r.GetIdEntries(),
		collection: r.GetCollection(),
		move:       r.GetMove(),
	}
	if refused.current == r.GetIndex() {
		refused.current = x.at.Index // an earlier operation of the batch made that revision
	}
	return nil, refused
}

// settle says what became of a joint write. If it isn't decided, it is dropped.
func (x *execution) settle(id string) (*command.Result, error) {
	if err := x.checkJoint(id); err != nil {
		return nil, err
	}
	switch d := x.sys.shard.decision(id); {
	case d == nil:
		dropped := &command.CommitRecord{Id: id, Ms: x.proposedMs, AbortIndex: x.at.Index}
		return &command.Result{Outcome: command.Outcome_DELETED}, x.record(dropped)
	case d.GetAbortIndex() != 0:
		return &command.Result{Outcome: command.Outcome_DELETED}, nil
	}
	return &command.Result{Outcome: command.Outcome_UPDATED}, nil
}

// forget removes decisions. A late Commit of a joint write that was dropped is still refused, because it began before.
func (x *execution) forget(in *command.Forget) (*command.Result, error) {
	if len(in.GetIds()) == 0 {
		return done(), nil
	}
	for _, id := range in.GetIds() {
		if err := x.checkJoint(id); err != nil {
			return nil, err
		}
	}
	joints := proto.CloneOf(x.sys.shard.joints)
	for _, id := range in.GetIds() {
		joints.Settled = max(joints.GetSettled(), x.sys.shard.decision(id).GetAbortIndex())
		x.b.DeleteSystem(decisionPrefix + id)
	}
	x.sys.shard = x.sys.shard.decide(slices.DeleteFunc(slices.Clone(x.sys.shard.decisions),
		func(d *command.CommitRecord) bool { return slices.Contains(in.GetIds(), d.GetId()) }))
	x.sys.shard.joints = joints // decide has made a copy of the shard
	return done(), x.follow(in.GetAfter()...)
}

// follow notes that this state comes after entries of other shards.
func (x *execution) follow(entries ...*command.Position) error {
	now := x.sys.shard.joints
	joints := &command.TxnState{Settled: now.GetSettled(), After: slices.Clone(now.GetAfter())}
	for _, e := range entries {
		at, found := slices.BinarySearchFunc(joints.After, e,
			func(a, b *command.Position) int { return cmp.Compare(a.GetShard(), b.GetShard()) })
		switch {
		case !found:
			joints.After = slices.Insert(joints.After, at, e)
		case joints.After[at].GetIndex() < e.GetIndex():
			joints.After[at] = e
		}
	}
	return x.putJoints(joints)
}

func (x *execution) putJoints(joints *command.TxnState) error {
	next := *x.sys.shard
	next.joints, x.sys.shard = joints, &next
	return x.put(jointsKey, joints)
}

// shardAt returns the shard as it is in a view.
func shardAt(view *storage.View, now *published) (*shard, error) {
	if view.Position() == now.at {
		return now.sys.shard, nil
	}
	return loadShard(view)
}

// Locked returns the part of a joint write that changes a document, or its collection, and isn't finished here; nil:
// there is none. It may be done already, so a reader that needs the newest state waits for its end.
// In a closed shard, everything is locked, by nothing.
func (v *View) Locked(collection, id string) *PreparedPart {
	if v.shard.closed() {
		return &PreparedPart{Ms: math.MaxInt64}
	}
	p := v.shard.locked(target{collection: collection})
	if p == nil {
		p = v.shard.locked(target{collection: collection, id: id})
	}
	if p == nil {
		return nil
	}
	return &p.PreparedPart
}

// TxnState returns what this state knows of joint writes that change a collection, so that a reader of several shards can
// tell whether their states fit together.
func (v *View) TxnState(collection string) *command.TxnState {
	if v.shard == nil {
		return &command.TxnState{}
	}
	out := &command.TxnState{After: v.shard.joints.GetAfter()}
	for _, p := range v.shard.parts {
		if _, changes := p.locks[target{collection: collection, all: true}]; changes {
			out.Waiting = append(out.Waiting, p.ID)
			if !slices.Contains(out.Deciders, p.CommitShard) {
				out.Deciders = append(out.Deciders, p.CommitShard)
			}
		}
	}
	for _, d := range v.shard.decisions {
		if d.GetAbortIndex() == 0 {
			out.Decided = append(out.Decided, d.GetId())
		}
	}
	return out
}

// PreparedPart is a part of a joint write that waits here for its end.
type PreparedPart struct {
	ID          string
	CommitShard string // the shard that knows what became of the joint write
	Coordinator string // that does its steps
	Ms          int64  // when it was proposed, in Unix milliseconds
}

// PreparedParts returns the parts that wait for their end, the oldest first. The leader asks about old ones.
func (f *FSM) PreparedParts() []PreparedPart {
	s := f.now.Load().sys.shard
	if s == nil {
		return nil
	}
	parts := make([]PreparedPart, len(s.parts))
	for i, p := range s.parts {
		parts[i] = p.PreparedPart
	}
	return parts
}

// CommitRecords returns those that this shard has made and not forgotten, the oldest first, also about joint writes that
// were dropped. The caller must not change them.
func (f *FSM) CommitRecords() []*command.CommitRecord {
	if s := f.now.Load().sys.shard; s != nil {
		return s.decisions
	}
	return nil
}

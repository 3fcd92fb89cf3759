package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	wrongShard       = command.Outcome_WRONG_SHARD
	signpostedTo     = command.Outcome_REDIRECTED
	signpostNeeded   = command.Outcome_ID_ENTRY_NEEDED
	collectionNeeded = command.Outcome_COLLECTION_NEEDED
)

// shards are the state machines of several shards, and what a node does with a client's write. Each has a log of its
// own. The index of an entry is the number of the attempt, so that revisions are those of a cluster without shards.
type shards struct {
	t        testing.TB
	machines []*machine
	catalog  *catalog // the newest
	mover    mover
	attempt  uint64
	joints   int            // made so far
	seen     map[string]int // how often a command had an outcome
	sent     []string       // all commands and their results, for people

	// steps is after how many commands the node dies; 0: it doesn't. late applies the one that it was about to send.
	steps int
	late  func(much bool)
	// answered gets the result of a client's write. The client doesn't if the node dies.
	answered func(r *command.Result)
	// keeps is set if a refusal is the client's only when another shard has kept it.
	keeps bool
	// waitedMs is how long the client's write has waited for the settings of its collection.
	waitedMs int64
}

// cut is the panic of a node that dies.
type cut struct{}

// newShards opens n shards. random says who has a slot.
func newShards(t testing.TB, dir string, shared *storage.Shared, n int, random func() int) *shards {
	s := &shards{t: t, attempt: 10, seen: map[string]int{}, catalog: &catalog{version: 1}}
	for slot := range s.catalog.owner {
		s.catalog.owner[slot] = random()
	}
	s.catalog.next = s.catalog.owner
	for i := range n {
		m := machineIn(t, filepath.Join(dir, shardName(i)), shared)
		m.open()
		s.machines = append(s.machines, m)
		m.one(setLevel(storage.IDReassignmentLevel))
		m.one(s.catalog.slotsOf(i))
	}
	return s
}

// last describes the last commands.
func (s *shards) last() string { return strings.Join(s.sent[max(0, len(s.sent)-40):], "\n") }

func (s *shards) close() {
	for _, m := range s.machines {
		m.close()
	}
}

func shardName(i int) string { return "s" + strconv.Itoa(i) }

func setSlots(shard string, slots []byte) *command.Command {
	return toSlots(&command.SetSlots{Shard: shard, Slots: slots})
}

func toSlots(in *command.SetSlots) *command.Command {
	return proposed(&command.Command{Op: &command.Command_SetSlots{SetSlots: in}})
}

// send applies a command in one shard, unless the node dies before. deciding says that it may be the client's write.
func (s *shards) send(shard int, c *command.Command, deciding bool) *command.Result {
	s.t.Helper()
	c = proto.CloneOf(c)
	answered := s.answered
	apply := func(late bool) *command.Result {
		m := s.machines[shard]
		m.index = max(m.index, s.attempt-1)
		r := m.one(c)
		s.sent = append(s.sent, fmt.Sprintf("%s: %s\n   %s", shardName(shard), c, show(r)))
		s.seen[strings.TrimPrefix(fmt.Sprintf("%T ", c.GetOp()), "*command.Command_")+r.GetOutcome().String()]++
		if deciding && (r.GetOutcome().Applied() || !late && r.GetOutcome().Kept() && !s.keeps) {
			answered(r)
		}
		return r
	}
	if s.steps > 0 {
		if s.steps--; s.steps == 0 {
			s.late = func(much bool) { apply(much) }
			panic(cut{})
		}
	}
	return apply(false)
}

// place is where a node looks for a document, and what it has learned about it.
type place struct {
	own, home byte            // the slots of the id, and of what would be created
	slot      byte            // where it looks now
	refused   *command.Result // by the shard that the slot leaves; nil: that is asked first
	signpost  uint64
	followed  *command.IDEntry // that led to slot
	barred    uint64           // the number of a signpost whose document is gone
}

func (p *place) begin() { p.slot, p.refused, p.signpost, p.followed = p.home, nil, 0, nil }

func (p *place) follow(to *command.IDEntry, collection string) {
	p.followed, p.refused = to, nil
	p.slot = command.Slot(collection, command.OwnerKey(ownerOf(to.GetOwner())))
}

// settle looks for the document at the home of the owner that a mutation names.
func (p *place) settle(c *command.Command, m *command.Mutation) {
	p.home = command.DocumentSlot(m.GetCollection(), m.DocumentID(), ownerIn(c, m))
	p.begin()
}

func ownerIn(c *command.Command, m *command.Mutation) snippet.Owner {
	return cmp.Or(ownerOf(m.GetPutDocument().GetOwner()), ownerOf(c.GetScope()))
}

// handsOver reports whether a refused operation gives the id of a document that the batch has deleted to another
// owner.
func handsOver(r *command.Result, mutations []*command.Mutation, byID map[string]*place, c *command.Command) bool {
	put := mutations[r.GetFailedOperation()]
	to := byID[put.DocumentID()].followed
	if put.GetPutDocument() == nil || r.GetOutcome() != wrongShard &&
		(r.GetOutcome() != signpostNeeded || to == nil || ownerOf(to.GetOwner()) == ownerIn(c, put)) {
		return false
	}
	return slices.ContainsFunc(mutations[:r.GetFailedOperation()],
		func(m *command.Mutation) bool { return m.GetDeleteDocument().GetId() == put.DocumentID() })
}

// write does what a node does with a client's write: it sends each mutation where its document is, and sees to what
// a shard needs first. All shards get the mutations in one step.
func (s *shards) write(c *command.Command) {
	s.t.Helper()
	mutations := []*command.Mutation{c.GetMutation()}
	if c.GetBatch() != nil {
		mutations = c.GetBatch().GetMutations()
	}
	byID := map[string]*place{}
	for _, m := range mutations {
		if byID[m.DocumentID()] != nil {
			continue
		}
		p := &place{own: command.Slot(m.GetCollection(), m.DocumentID())}
		p.settle(c, m)
		byID[m.DocumentID()] = p
	}
	now := s.anyCatalog()
	for range 60 {
		s.attempt++
		shardsOf := make([]int, len(mutations))
		for i, m := range mutations {
			p := byID[m.DocumentID()]
			m.Place = nil
			if p.slot != p.own || p.barred != 0 || p.refused != nil {
				m.Place = &command.Place{
					Slot:           uint32(p.slot),
					IdEntryVersion: p.signpost,
					FencedVersion:  p.barred,
					Move:           p.refused.GetMove(),
					Revision:       p.refused.GetCurrentRevision(),
				}
			}
			shardsOf[i] = now.shardOf(p)
		}
		first := byID[mutations[0].DocumentID()]
		homes := slices.Compact([]int{now.owner[first.home], now.next[first.home]})
		keepers := slices.DeleteFunc(homes, func(shard int) bool {
			return shard == shardsOf[0] || shard == now.owner[first.own] && shard == now.next[first.own]
		})
		s.keeps = c.GetIdempotency() != nil && len(keepers) > 0
		r := s.all(c, mutations, shardsOf)
		if handsOver(r, mutations, byID, c) {
			return // that is tested with the real node, in package cluster/shards
		}
		switch r.GetOutcome() {
		case writeConflict:
			s.wait(c, r)
		case collectionNeeded:
			s.putCollection(r.GetCollection(), c.GetProposedMs())
		case signpostedTo:
			for _, to := range r.GetIdEntries() {
				byID[to.GetId()].follow(to, mutations[0].GetCollection())
			}
		case wrongShard, signpostNeeded:
			p := byID[mutations[r.GetFailedOperation()].DocumentID()]
			if r.GetOutcome() == wrongShard {
				if r.GetMove() != 0 && p.refused == nil && now.next[p.slot] != now.owner[p.slot] {
					p.refused = r
					for _, also := range r.GetIdEntries() {
						byID[also.GetId()].refused = r
					}
					continue
				}
				s.slotsAreSet()
				if now != s.catalog { // what it says may be wrong
					now = s.catalog
					p.refused = nil
					continue
				}
			}
			s.create(r, mutations, byID)
		default:
			if s.keeps && !r.GetOutcome().Applied() {
				s.keep(c, r, keepers)
			}
			return
		}
	}
	panic(fmt.Sprintf("no end: %s\n%s", c, s.last()))
}

// keep tells a refusal to the shards that a repeated request asks first.
func (s *shards) keep(c *command.Command, r *command.Result, keepers []int) {
	s.keeps = false
	for _, shard := range keepers {
		s.attempt++
		s.joints++
		in := &command.Commit{Id: fmt.Sprintf("j%d", s.joints), StartIndex: s.machines[shard].index}
		for range r.GetFailedOperation() {
			in.Operations = append(in.Operations, &command.TxnOperation{})
		}
		in.Operations = append(in.Operations, &command.TxnOperation{Result: r})
		kept := s.send(shard, &command.Command{
			ProposedMs: c.GetProposedMs(), Scope: c.GetScope(), Idempotency: c.GetIdempotency(),
			Op: &command.Command_Commit{Commit: in},
		}, false)
		if kept.GetOutcome().Kept() { // else something leads from there already
			kept.Replayed = kept.Replayed || r.GetReplayed()
			r = kept
		}
	}
	s.answered(r)
}

// TestShardsAnswerAsOne sends random writes to several shards and to one state machine without shards. Every answer and
// every document must be the same, also if nodes die between any two steps, and their last command arrives late. A
// request that is repeated under its idempotency key gets its first answer, whatever has happened since.
func TestShardsAnswerAsOne(t *testing.T) {
	fewerRuns(t, "10") // to open a state takes as long as a hundred writes
	shared := sharedFor(t)
	root, run, moved := t.TempDir(), 0, 0
	seen := map[string]int{}
	rapid.Check(t, func(rt *rapid.T) {
		run++
		dir := filepath.Join(root, strconv.Itoa(run))
		defer os.RemoveAll(dir)
		one := machineIn(t, filepath.Join(dir, "one"), shared)
		one.open()
		defer one.close()
		one.one(setLevel(storage.FormatLevel))
		n := between(rt, "shards", 2, 3)
		random := rand.New(rand.NewPCG(uint64(between(rt, "slots", 0, 1000)), 0))
		s := newShards(t, dir, shared, n, func() int { return random.IntN(n) })
		defer s.close()
		s.seen, s.mover.random = seen, random

		c := mutation(putDoc("d1", text("x"), text("y"), text("z")))
		var late []func(much bool)
		var answered []*command.Command // with idempotency keys
		repeatable := false
		for i := range between(rt, "writes", 1, 400) {
			if i > 0 && (!repeatable || c.GetIdempotency() == nil || between(rt, "repeated", 0, 2) > 0) {
				c = genWrite(rt, s.attempt, i)
				if len(answered) > 0 && between(rt, "an old request again", 0, 3) == 0 {
					c = pick(rt, "which", answered)
				}
			}
			repeatable = true
			if between(rt, "the mover dies", 0, 4) == 0 {
				s.steps = between(rt, "after its steps", 1, 7)
			}
			s.until(func() {
				for range between(rt, "moves", 0, 6) {
					s.moveOn()
				}
			})
			late = s.end(rt, late)
			c := c
			s.answered = func(r *command.Result) {
				one.index = max(one.index, r.GetIndex()-1)
				late := proto.CloneOf(c)
				late.ProposedMs += s.waitedMs
				first := one.one(late)
				if !slices.Contains(answered, c) && !r.GetOutcome().Applied() {
					first.Replayed = r.GetReplayed() // a node may have died before it has told the refusal
				}
				if c.GetIdempotency() != nil {
					answered = append(answered, c)
				}
				got, want := comparable(c, r), comparable(c, first)
				if got != want {
					rt.Fatalf("%s\nseveral shards: %s\none:            %s\n%s", c, got, want, s.last())
				}
			}
			dies := between(rt, "the node dies", 0, 2) == 0
			if dies {
				s.steps = between(rt, "after steps", 1, 7)
			}
			s.waitedMs = 0
			s.until(func() { s.client(proto.CloneOf(c)) })
			before := len(late)
			late = s.end(rt, late)
			if m := c.GetMutation(); m.GetDeleteOwner() != nil || len(documentsOf(m)) > 0 && m.DocumentID() == "" {
				late = late[:before] // it names only the documents that there were
			}
			if c.GetMutation().GetDeleteCollection() != nil {
				late = nil // DESIGN.md says what one could do in a new collection of that name
			}
			if len(late) > 0 && between(rt, "a late command", 0, 3) == 0 {
				s.attempt++
				late[0](true)
				late = late[1:]
				repeatable = false // its refusal may be kept, of which the state without shards knows nothing
			}
			s.sameCollections(one)
			if between(rt, "restart", 0, 199) == 0 {
				s.machines[between(rt, "of shard", 0, n-1)].restart()
			}
		}
		s.recover()
		moved += s.mover.moved
		s.compare(one, rt.Fatalf)

		if run%4 > 0 {
			return
		}
		first := s.machines[0]
		again := machineIn(t, filepath.Join(dir, "again"), shared)
		again.open()
		defer again.close()
		again.f.ApplyBatch(first.log)
		if again.dump() != first.dump() {
			rt.Fatalf("the same log in one batch gives another state")
		}
	})
	t.Logf("%d runs, %d documents moved, %v", run, moved, seen)
}

// end goes on after a node may have died. Its last command is lost, or arrives now or later.
func (s *shards) end(rt *rapid.T, late []func(much bool)) []func(much bool) {
	s.steps = 0
	if s.late != nil {
		switch between(rt, "the last command", 0, 3) {
		case 0: // is lost
		case 1: // arrives
			s.late(false)
		default: // arrives late
			s.recover()
			late = append(late, s.late)
		}
		s.late = nil
	}
	return late
}

// until calls f, which ends when the node dies.
func (s *shards) until(f func()) {
	s.t.Helper()
	defer func() {
		if p := recover(); p != nil && p != any(cut{}) {
			panic(p)
		}
	}()
	f()
}

func (s *shards) client(c *command.Command) {
	s.t.Helper()
	if c.GetMutation() != nil && c.GetMutation().DocumentID() == "" {
		s.writeMany(c, c.GetMutation())
	} else {
		s.write(c)
	}
}

// genWrite returns a random write of a client.
func genWrite(t *rapid.T, last uint64, number int) *command.Command {
	var c *command.Command
	if between(t, "batch", 0, 2) == 0 {
		var list []*command.Mutation
		for range between(t, "operations", 1, 4) {
			if m := in("c", genShardMutation(t, last)); m.DocumentID() != "" {
				list = append(list, m)
			}
		}
		if len(list) > 0 {
			c = batchOf(list...)
		}
	}
	if c == nil {
		c = mutation(genShardMutation(t, last))
	}
	c.ProposedMs = t0 + int64(number)
	if between(t, "scoped", 0, 4) == 0 {
		c.Scope = &command.Owner{Type: "agent", Id: pick(t, "scope", []string{"o1", "o2"})}
		if of := c.GetMutation().GetDeleteOwner(); of != nil {
			of.Owner = c.Scope // the API refuses others
		}
	}
	if between(t, "keyed", 0, 2) == 0 {
		keyed(fmt.Sprintf("key %d", number), "", c)
	}
	return c
}

func genShardMutation(t *rapid.T, last uint64) *command.Mutation {
	for {
		m := genMutation(t, last)
		switch {
		case m.GetSetVectors() != nil || m.GetDropVectors() != nil:
			continue // each shard has an embedder of its own
		case m.GetDeleteCollection() != nil && between(t, "keep it", 0, 2) > 0:
			continue
		case between(t, "same collection", 0, 3) > 0:
			m.Collection = "c"
		}
		if m.GetDeleteOwner() != nil {
			m.Condition = nil // as in the API
		}
		if put := m.GetPutDocument(); put != nil {
			put.ExpiresMs = 0
		}
		if patch := m.GetPatchDocument(); patch != nil {
			patch.ExpiresMs = nil
		}
		if m.GetPutCollection() != nil || m.GetDeleteCollection() != nil {
			if put := m.GetPutCollection(); put != nil {
				put.Reembed = false // each shard changes the dimension when its old vectors are gone
			}
			if m.GetCondition().GetIfRevision() != 0 {
				m.Condition = nil // a collection that is made for a document has a lower revision in several shards
			}
		}
		return m
	}
}

var revisions = regexp.MustCompile(`at revision \d+`)

// comparable returns what a client sees of a result.
func comparable(c *command.Command, r *command.Result) string {
	r = proto.CloneOf(r)
	m := c.GetMutation()
	r.Ms = 0 // for nodes
	if list := c.GetBatch().GetMutations(); len(list) > 0 {
		before, failed := list[:r.GetFailedOperation()], list[r.GetFailedOperation()].DocumentID()
		if slices.ContainsFunc(before, func(m *command.Mutation) bool { return m.DocumentID() == failed }) {
			// The batch itself made the revision, which may be the index of another shard.
			r.Detail, r.CurrentRevision = revisions.ReplaceAllString(r.GetDetail(), "at revision N"), 0
		}
	}
	if r.GetReplayed() { // an idempotency key that has moved has an index of its new shard
		for _, r := range append(r.GetItems(), r) {
			r.Index = 0
		}
	}
	if m != nil && len(r.GetItems()) > 0 { // of one mutation in several shards
		sum := r.GetItems()[0]
		for _, item := range r.GetItems()[1:] {
			sum.Updated += item.GetUpdated()
			sum.More = sum.GetMore() || item.GetMore()
		}
		sum.Replayed, sum.RequestId = r.GetReplayed(), r.GetRequestId()
		r = sum
	}
	if m.GetPutCollection() != nil || m.GetDeleteCollection() != nil {
		return r.GetOutcome().String() // each shard counts its own documents
	}
	return show(r)
}

// sameCollections gives the state without shards the collections that were made for a document, but then its node died,
// or another shard refused a part of the batch.
func (s *shards) sameCollections(one *machine) {
	for _, name := range []string{"c", "other", "third"} {
		there, here := s.machines[0].collection(name), one.collection(name)
		if there == nil || here != nil && here.Dimension == there.Dimension {
			continue
		}
		s.attempt++
		one.index = s.attempt - 1
		one.must(in(name, putColl(&command.PutCollection{Dimension: proto.Uint32(uint32(there.Dimension))})))
	}
}

// compare fails unless each document is in exactly one shard, and the same as without shards.
func (s *shards) compare(one *machine, fatal func(format string, args ...any)) {
	s.t.Helper()
	for i, m := range s.machines {
		if parts := m.f.PreparedParts(); len(parts) > 0 {
			fatal("shard %d has parts %v", i, parts)
		}
		m.verified()
	}
	for _, name := range []string{"c", "other", "third"} {
		for i, m := range s.machines {
			if (m.collection(name) == nil) != (one.collection(name) == nil) {
				fatal("only some shards have collection %s: not shard %d", name, i)
			}
		}
		if c := one.collection(name); c != nil {
			var sum snippet.Collection
			for _, m := range s.machines {
				part := m.collection(name)
				sum.Documents += part.Documents
				sum.Snippets += part.Snippets
				sum.Embedded += part.Embedded
			}
			if sum.Documents != c.Documents || sum.Snippets != c.Snippets || sum.Embedded != c.Embedded {
				fatal("%s has %+v, and the shards together %+v", name, c, sum)
			}
		}
		for _, id := range []string{"d1", "d2", "d3"} {
			want := one.describe(name, id)
			var got []string
			for _, m := range s.machines {
				if d := m.describe(name, id); d != "" {
					got = append(got, d)
				}
			}
			if len(got) > 1 || strings.Join(got, "") != want {
				fatal("document %s of %s:\nseveral shards: %q\none:            %q", id, name, got, want)
			}
		}
	}
}

// describe returns a document with its snippets, as clients see it; "" if there is none.
func (m *machine) describe(collection, id string) string {
	d, snippets := m.document(collection, id)
	if d == nil {
		return ""
	}
	text := fmt.Sprint(d.ID, d.Owner, d.Title, string(d.Metadata), d.CreatedMs, d.UpdatedMs, d.ExpiresMs, d.Revision,
		d.EmbeddedCount)
	for _, s := range snippets {
		text += fmt.Sprint(" ", s.Index, s.Revision, s.Content, s.Embedded, s.Model, s.Vector)
	}
	return text
}

// create sees to what the creation of a document needs in other shards.
func (s *shards) create(r *command.Result, mutations []*command.Mutation, byID map[string]*place) {
	collection := mutations[0].GetCollection()
	if r.GetOutcome() == wrongShard {
		id := mutations[r.GetFailedOperation()].DocumentID()
		r.IdEntries = []*command.IDEntry{{Id: id}}
	}
	for _, want := range r.GetIdEntries() {
		p := byID[want.GetId()]
		same := r.GetOutcome() == signpostNeeded && ownerOf(p.followed.GetOwner()) == ownerOf(want.GetOwner())
		switch {
		case p.followed != nil && !same:
			s.takeOver(p, collection)
		case r.GetOutcome() == wrongShard:
			p.begin()
		default:
			s.see(p, collection, want)
		}
	}
}

// takeOver bars the signpost to a document that is gone.
func (s *shards) takeOver(p *place, collection string) {
	if item := s.signposts(p.slot, true, collection, p.followed); item.GetOutcome() == doneOutcome {
		p.barred = p.followed.GetVersion()
	}
	p.begin()
}

// see sets the signpost to a new document, unless another one has the id.
func (s *shards) see(p *place, collection string, want *command.IDEntry) {
	want.Version = p.barred
	switch item := s.signposts(p.own, false, collection, want); item.GetOutcome() {
	case doneOutcome:
		p.signpost = item.GetIdEntries()[0].GetVersion()
	case alreadyExists:
		p.slot, p.refused = p.own, nil
	case collectionNotFound:
		p.begin()
	case signpostedTo:
		p.follow(item.GetIdEntries()[0], collection)
	default:
		s.t.Fatalf("set a signpost: %s", show(item))
	}
}

// signposts sets or bars a signpost.
func (s *shards) signposts(slot byte, bar bool, collection string, one *command.IDEntry) *command.Result {
	in := &command.IDEntries{Collection: collection, IdEntries: []*command.IDEntry{one}}
	c := proposed(&command.Command{Op: &command.Command_SetIdEntries{SetIdEntries: in}})
	if bar {
		c.Op = &command.Command_FenceIdEntries{FenceIdEntries: in}
	}
	p := &place{slot: slot}
	for range 60 {
		s.attempt++
		in.Move = p.refused.GetMove()
		r := s.send(s.catalog.shardOf(p), c, false)
		switch r.GetOutcome() {
		case doneOutcome:
			return r.GetItems()[0]
		case writeConflict:
			c.ProposedMs += reservedMs
			s.recover()
		case wrongShard:
			if p.refused = nil; r.GetMove() != 0 {
				p.refused = r
			}
			s.slotsAreSet()
		case collectionNotFound: // a joint write that was decided before has deleted it
			return r
		default:
			panic(fmt.Sprintf("%s: %s", c, show(r)))
		}
	}
	panic(fmt.Sprintf("no end: %s\n%s", c, s.last()))
}

// all applies mutations in their shards, all or none.
func (s *shards) all(c *command.Command, mutations []*command.Mutation, shardsOf []int) *command.Result {
	s.t.Helper()
	parts := map[int][]int{}
	for i, shard := range shardsOf {
		parts[shard] = append(parts[shard], i)
	}
	decider := shardsOf[0]
	if len(parts) == 1 {
		return s.send(decider, c, true)
	}
	delete(parts, decider)
	others := slices.Sorted(maps.Keys(parts))
	s.joints++
	id := fmt.Sprintf("j%d", s.joints)
	decide := &command.Commit{Id: id, StartIndex: s.machines[decider].index}
	end := func(drop bool) {
		s.attempt++
		for _, shard := range others {
			s.send(shard, finish(id, drop), false)
		}
	}
	operations := make([]*command.TxnOperation, len(mutations))
	for i, m := range mutations {
		operations[i] = &command.TxnOperation{}
		if shardsOf[i] == decider {
			operations[i].Mutation = m
		}
	}
	for _, shard := range others {
		prepare := &command.Prepare{Id: id, CommitShard: shardName(decider)}
		for _, i := range parts[shard] {
			prepare.Mutations = append(prepare.Mutations, mutations[i])
		}
		part := &command.Command{
			ProposedMs: c.GetProposedMs(), Scope: c.GetScope(), Op: &command.Command_Prepare{Prepare: prepare},
		}
		r := s.send(shard, keyed("prepare "+id, "", part), false)
		r.FailedOperation = uint32(parts[shard][r.GetFailedOperation()])
		switch {
		case r.GetOutcome() == writeConflict:
			end(true)
			return r
		case !r.GetOutcome().Applied():
			operations[r.GetFailedOperation()].Result = r
		default:
			for j, i := range parts[shard] {
				operations[i].Result = r.GetItems()[j]
			}
		}
		decide.Parts = append(decide.Parts, &command.Position{Shard: shardName(shard), Index: r.GetIndex()})
	}
	decide.Operations = operations
	r := s.send(decider, &command.Command{
		ProposedMs:  c.GetProposedMs(),
		Scope:       c.GetScope(),
		Idempotency: c.GetIdempotency(),
		Op:          &command.Command_Commit{Commit: decide},
	}, true)
	end(!r.GetOutcome().Applied() || r.GetReplayed())
	s.attempt++
	forget := &command.Forget{Ids: []string{id}}
	s.send(decider, proposed(&command.Command{Op: &command.Command_Forget{Forget: forget}}), false)
	return r
}

// writeMany is write for a mutation of a collection or of several documents.
func (s *shards) writeMany(c *command.Command, m *command.Mutation) *command.Result {
	s.t.Helper()
	waited := int64(0)
	named := false
	for range 60 {
		s.attempt++
		mutations, shardsOf := s.split(m, named)
		c := proto.CloneOf(c)
		c.ProposedMs += waited
		for _, m := range mutations {
			if ids := documentsOf(m); len(ids) > 0 {
				m.Place = &command.Place{Move: s.catalog.move}
			}
		}
		if len(mutations) == 1 {
			c.Op = &command.Command_Mutation{Mutation: mutations[0]}
		}
		r := s.all(c, mutations, shardsOf)
		switch r.GetOutcome() {
		case writeConflict:
			s.wait(c, r)
			waited = s.waitedMs
		case wrongShard: // the documents are moving
			s.slotsAreSet()
			named = r.GetMove() != 0
		default:
			return r
		}
	}
	panic(fmt.Sprintf("no end: %s\n%s", c, s.last()))
}

// split divides a mutation of a collection or of several documents by the shards that have them. named says that the
// documents of an owner are to be deleted by their names, because they are in several shards.
func (s *shards) split(m *command.Mutation, named bool) (mutations []*command.Mutation, shardsOf []int) {
	if len(documentsOf(m)) > 0 || named {
		s.recover() // a node that looks for documents waits for joint writes, see View.Locked
	}
	add := func(shard int, m *command.Mutation) {
		mutations, shardsOf = append(mutations, proto.CloneOf(m)), append(shardsOf, shard)
	}
	first := 0 // decides in any case, so that it has the idempotency key
	if owner := ownerOf(m.GetDeleteOwner().GetOwner()); !owner.IsZero() {
		home := command.Slot(m.GetCollection(), command.OwnerKey(owner))
		first = s.catalog.next[home] // which is asked later, too
		if !named {
			first = s.catalog.owner[home]
			add(first, m)
			return mutations, shardsOf
		}
		in := &command.DeleteDocuments{}
		for _, machine := range s.machines {
			in.Ids = append(in.Ids, machine.owned(m.GetCollection(), owner)...)
		}
		m = &command.Mutation{
			Collection: m.GetCollection(), Op: &command.Mutation_DeleteDocuments{DeleteDocuments: in},
		}
	}
	for n := range s.machines {
		i := (first + n) % len(s.machines)
		machine, some := s.machines[i], proto.CloneOf(m)
		// While slots move, all shards get all names, so that no document moves before the write is done.
		gone := func(id string) bool { return !s.catalog.moving() && !machine.has(m.GetCollection(), id) }
		away := func(f *command.FoundDocument) bool { return gone(f.GetId()) }
		if in := some.GetDeleteDocuments(); in != nil {
			in.Documents = slices.DeleteFunc(in.Documents, away)
			in.Ids = slices.DeleteFunc(in.Ids, gone)
		}
		if in := some.GetPatchDocuments(); in != nil {
			in.Documents = slices.DeleteFunc(in.Documents, away)
		}
		if n == 0 || m.GetPutCollection() != nil || m.GetDeleteCollection() != nil || len(documentsOf(some)) > 0 {
			add(i, some)
		}
	}
	return mutations, shardsOf
}

// putCollection creates a collection in all shards, or gives it a dimension.
func (s *shards) putCollection(needed *command.ResultCollection, ms int64) {
	s.t.Helper()
	m := in(needed.GetName(), putColl(&command.PutCollection{}))
	if needed.GetDimension() != 0 {
		m.GetPutCollection().Dimension = proto.Uint32(needed.GetDimension())
	}
	m.Place = &command.Place{}
	client := s.answered
	defer func() { s.answered = client }()
	s.answered = func(*command.Result) {}
	if r := s.writeMany(at(ms, mutation(m)), m); !r.GetOutcome().Applied() {
		s.t.Fatalf("put a collection for a document: %s", show(r))
	}
}

// wait lets time pass after a conflict, in which joint writes end, and a change of settings that doesn't come again.
func (s *shards) wait(c *command.Command, r *command.Result) {
	if r.GetLockedMs() == 0 {
		s.waitedMs += reservedMs
		c.ProposedMs += reservedMs
	}
	s.recover()
}

// recover ends the joint writes of nodes that died.
func (s *shards) recover() {
	for i, m := range s.machines {
		for _, p := range m.f.PreparedParts() {
			decides := func(m *machine) bool { return m.f.now.Load().sys.shard.row.GetShard() == p.CommitShard }
			s.attempt++
			r := s.send(slices.IndexFunc(s.machines, decides), settle(p.ID), false)
			s.attempt++
			s.send(i, finish(p.ID, r.GetOutcome() == deleted), false)
		}
	}
}

func (m *machine) has(collection, id string) bool {
	d, _ := m.document(collection, id)
	return d != nil
}

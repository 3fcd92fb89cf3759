package fsm

import (
	"context"
	"errors"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// catalog says which machine has a slot, and which gets it: the same one if it doesn't move. It is never changed.
type catalog struct {
	owner, next   [256]int
	version, move uint64
	before        *catalog
}

// shardOf returns the machine that is asked for a document.
func (c *catalog) shardOf(p *place) int {
	if p.refused != nil {
		return c.next[p.slot]
	}
	return c.owner[p.slot]
}

// slotsOf returns what a machine has to know.
func (c *catalog) slotsOf(machine int) *command.Command {
	in := &command.SetSlots{
		Shard:    shardName(machine),
		Slots:    make([]byte, 32),
		Leaving:  make([]byte, 32),
		Arriving: make([]byte, 32),
		Move:     c.move,
		Version:  c.version,
	}
	for slot := range c.owner {
		bit := byte(1) << (slot % 8)
		if c.owner[slot] == machine {
			in.Slots[slot/8] |= bit
			if c.next[slot] != machine {
				in.Leaving[slot/8] |= bit
			}
		} else if c.next[slot] == machine {
			in.Arriving[slot/8] |= bit
		}
	}
	return toSlots(in)
}

// moving reports whether slots are moving.
func (c *catalog) moving() bool { return c.owner != c.next }

// mover moves slots. It has what it remembers between its steps.
type mover struct {
	random *rand.Rand
	unset  []int // machines that don't know the newest catalog yet
	left   []int // machines whose documents aren't moved yet
	after  []byte
	moved  int
}

// change begins with the next catalog.
func (s *shards) change(next catalog) {
	before := s.catalog
	next.before, next.version = before, before.version+1
	s.catalog = &next
	s.mover.unset = s.mover.random.Perm(len(s.machines))
}

// setOne tells one machine of the newest catalog.
func (s *shards) setOne() {
	i := s.mover.unset[0]
	s.attempt++
	if r := s.send(i, s.catalog.slotsOf(i), false); r.GetOutcome() != doneOutcome {
		s.t.Fatalf("set the slots: %s", show(r))
	}
	s.mover.unset = s.mover.unset[1:]
}

// slotsAreSet tells all machines of the newest catalog.
func (s *shards) slotsAreSet() {
	for len(s.mover.unset) > 0 {
		s.setOne()
	}
}

// anyCatalog returns the newest catalog, or an old one that a node still has.
func (s *shards) anyCatalog() *catalog {
	c := s.catalog
	for c.before != nil && s.mover.random.IntN(3) == 0 {
		c = c.before
	}
	return c
}

// moveOn does the next step of a move.
func (s *shards) moveOn() {
	s.t.Helper()
	client := s.answered
	defer func() { s.answered = client }()
	s.answered = func(*command.Result) {}
	m, now := &s.mover, s.catalog
	switch {
	case len(m.unset) > 0:
		s.setOne()
	case !now.moving():
		next := *now
		next.move = now.version + 1
		for slot := range next.next {
			if m.random.IntN(2) == 0 {
				next.next[slot] = m.random.IntN(len(s.machines))
			}
		}
		m.left, m.after = m.random.Perm(len(s.machines)), nil
		s.change(next)
	case len(m.left) > 0:
		s.movePage(m.left[0])
	default:
		next := *now
		next.owner = now.next
		s.change(next)
	}
}

// movePage moves the next documents of a machine.
func (s *shards) movePage(from int) {
	s.t.Helper()
	v, err := s.machines[from].f.View(context.Background(), 0)
	must(s.t, err)
	defer v.Close()
	m, now := &s.mover, s.catalog
	steps, next, err := v.Moves(context.Background(), m.after, 1+m.random.IntN(100), func(slot byte) string {
		return shardName(now.next[slot])
	})
	if errors.Is(err, ErrPartsLeft) {
		s.recover()
		return
	}
	must(s.t, err)
	for _, step := range steps {
		to := slices.IndexFunc(s.machines, func(m *machine) bool {
			return m.f.now.Load().sys.shard.row.GetShard() == step.Shard
		})
		if step.Stage != nil {
			for c, err := range step.Stage {
				must(s.t, err)
				s.attempt++
				s.send(to, proposed(c), false)
			}
		}
		if step.Here == nil {
			continue
		}
		s.attempt++
		c := proposed(&command.Command{})
		r := s.all(c, []*command.Mutation{step.Here, step.Away}, []int{to, from})
		switch r.GetOutcome() {
		case writeConflict: // again, from the same place
			s.recover()
			return
		case doneOutcome:
			m.moved += step.Documents
		default:
			s.t.Fatalf("move %s: %s", step.Here, show(r))
		}
	}
	if m.after = next; next == nil {
		m.left = m.left[1:]
	}
}

// owned returns the ids of an owner's documents.
func (m *machine) owned(collection string, owner snippet.Owner) (ids []string) {
	m.tb.Helper()
	v := m.view()
	defer v.Close()
	c, err := v.Collection(collection)
	must(m.tb, err)
	if c == nil {
		return nil
	}
	page, err := v.Documents(context.Background(), c.ID, snippet.ListQuery{Owner: owner})
	must(m.tb, err)
	for _, d := range page.Documents {
		ids = append(ids, d.ID)
	}
	return ids
}

// moveAll moves all slots to a machine.
func (s *shards) moveAll(to int) {
	s.t.Helper()
	s.beginAll(to)
	for n := 0; s.catalog.moving() || len(s.mover.unset) > 0; n++ {
		if n > 1000 {
			s.t.Fatal("the move doesn't end")
		}
		s.moveOn()
	}
}

func (s *shards) beginAll(to int) {
	next := *s.catalog
	next.move = next.version + 1
	for slot := range next.next {
		next.next[slot] = to
	}
	s.mover.left, s.mover.after = s.mover.random.Perm(len(s.machines)), nil
	s.change(next)
}

// twoShards returns two shards with collection c. The first has all slots, and a log that is much longer.
func twoShards(t *testing.T) (s *shards, old, next *machine) {
	t.Helper()
	s = newShards(t, t.TempDir(), sharedFor(t), 2, func() int { return 0 })
	t.Cleanup(s.close)
	s.mover.random = rand.New(rand.NewPCG(1, 2))
	for _, m := range s.machines {
		m.must(putColl(&command.PutCollection{Dimension: proto.Uint32(2), Embedder: proto.String("e")}))
	}
	s.machines[0].index = 5000
	return s, s.machines[0], s.machines[1]
}

// A document arrives with all that it had, whatever its size. Its revisions go on rising, and a repeated request gets
// its first answer.
func TestAMovedDocumentIsTheSame(t *testing.T) {
	s, old, next := twoShards(t)
	d := ownedDoc("d", "o",
		embedded("client's vector", 2), text("embedder's vector"), text(strings.Repeat("long ", 50)))
	put := d.GetPutDocument()
	put.Title, put.Metadata, put.CreatedMs, put.ExpiresMs = "T", []byte(`{"a":1}`), proto.Int64(t0-5), t0+1000
	old.must(d, putDoc("other", text("x")), putSnip("d", 2, text("short")))
	old.must(setVectors(old.collection("c").ID, 2, 1))
	write := keyed("key", "request", mutation(patchDoc("d", "", `{"b":2}`)))
	first := old.one(write)
	want, wantSnippets := old.document("c", "d")
	count := *old.collection("c")

	s.moveAll(1)
	got, gotSnippets := next.document("c", "d")
	if got == nil {
		t.Fatal("it has not moved")
	}
	want.Ordinal, want.SnippetsSum = got.Ordinal, got.SnippetsSum // of the shard
	for i := range wantSnippets {
		wantSnippets[i].Number = gotSnippets[i].Number
	}
	if !reflect.DeepEqual(got, want) || !reflect.DeepEqual(gotSnippets, wantSnippets) {
		t.Errorf("it was\n%+v %+v, and is\n%+v %+v", want, wantSnippets, got, gotSnippets)
	}
	if !gotSnippets[1].ByEmbedder || gotSnippets[0].ByEmbedder || gotSnippets[0].Vector == nil {
		t.Errorf("vectors: %+v", gotSnippets)
	}
	now, left := next.collection("c"), old.collection("c")
	if now.Documents != count.Documents || now.Snippets != count.Snippets || now.Embedded != count.Embedded ||
		now.Expiring != 1 || left.Documents+left.Snippets+left.Embedded+left.Expiring != 0 {
		t.Errorf("there were %+v, there are %+v, left are %+v", count, now, left)
	}
	if r := next.one(write); !r.GetReplayed() || r.GetIndex() > next.index ||
		r.GetDocument().GetRevision() != first.GetDocument().GetRevision() {
		t.Errorf("the repeated request: %s", show(r))
	}
	next.restart()
	r := next.must(when(ifRevision(want.Revision), patchDoc("d", "V", "")))
	if r.GetDocument().GetRevision() <= want.Revision {
		t.Errorf("revision %d after %d", r.GetDocument().GetRevision(), want.Revision)
	}
	if r := old.one(mutation(patchDoc("d", "V", ""))); r.GetOutcome() != wrongShard {
		t.Errorf("the old shard: %s", show(r))
	}
	for _, m := range s.machines {
		m.verified()
		v := m.view()
		rows, err := v.SystemPrefix(stagedPrefix)
		if must(t, err); len(rows) > 0 {
			t.Errorf("%d parts are left", len(rows))
		}
		v.Close()
	}
	s.moveAll(0)
	if back, _ := old.document("c", "d"); back == nil || back.Revision != r.GetDocument().GetRevision() {
		t.Errorf("back in the old shard: %+v", back)
	}
	if last := old.must(patchDoc("d", "W", "")); last.GetDocument().GetRevision() <= r.GetDocument().GetRevision() {
		t.Errorf("revision %d after %d", last.GetDocument().GetRevision(), r.GetDocument().GetRevision())
	}
}

// What a new document or a late command may do while slots move.
func TestOnlyOneShardCreatesWhileSlotsMove(t *testing.T) {
	s, old, next := twoShards(t)
	old.must(putDoc("here"))
	late := proto.CloneOf(s.catalog.slotsOf(0))
	moved := *s.catalog
	moved.move = 2
	for slot := range moved.next {
		moved.next[slot] = 1
	}
	s.change(moved)
	part := old.one(prepare("j", putDoc("early"), patchDoc("here", "T", "")))
	s.slotsAreSet()
	old.one(late)

	v, err := old.f.View(t.Context(), 0)
	must(t, err)
	defer v.Close()
	if _, _, err := v.Moves(t.Context(), nil, 1000, nil); !errors.Is(err, ErrPartsLeft) {
		t.Errorf("an older part may create documents: %v", err)
	}
	if old.one(finish("j", false)); !old.has("c", "early") || part.GetOutcome() != doneOutcome {
		t.Errorf("the older part: %s", show(part))
	}

	with := func(p *command.Place, m *command.Mutation) *command.Command {
		m.Place = p
		return mutation(m)
	}
	slot := uint32(command.Slot("c", "new"))
	refused := old.one(mutation(putDoc("new")))
	proof := &command.Place{Slot: slot, Move: refused.GetMove(), Revision: refused.GetCurrentRevision()}
	for _, step := range []struct {
		name string
		in   *machine
		do   *command.Command
		want command.Outcome
	}{
		{"a document that is still there", old, mutation(patchDoc("here", "U", "")), updated},
		{
			"one that the batch has deleted", old,
			batchOf(deleteDoc("here"), patchDoc("here", "U", "")), documentNotFound,
		},
		{"one that the batch makes anew", old, batchOf(deleteDoc("here"), putDoc("here")), doneOutcome},
		{"one that isn't there", old, mutation(patchDoc("gone", "U", "")), wrongShard},
		{"a new one without the old shard's answer", next, mutation(putDoc("new")), wrongShard},
		{
			"with the answer of an earlier move", next,
			with(&command.Place{Slot: slot, Move: 1}, putDoc("new")), wrongShard,
		},
		{"with its answer", next, with(proof, putDoc("new")), created},
		{"a deletion of the owner's documents", old, mutation(deleteOwner("o")), wrongShard},
		{"a deletion by a node that knows of no move", old, mutation(deleteIDs("new")), wrongShard},
		{"snippets where nothing arrives", old, proposed(&command.Command{Op: &command.Command_StageSnippets{
			StageSnippets: &command.StageSnippets{Collection: "c", Id: "d"},
		}}), wrongShard},
		{"another shard's name", old, setSlots("s1", make([]byte, 32)), invalidOutcome},
		{"too few slots", old, setSlots("s0", make([]byte, 3)), invalidOutcome},
		{"a slot that leaves and isn't here", old, toSlots(&command.SetSlots{
			Shard: "s0", Slots: make([]byte, 32), Leaving: slices.Repeat([]byte{1}, 32), Move: 3, Version: 9,
		}), invalidOutcome},
	} {
		if r := step.in.one(step.do); r.GetOutcome() != step.want {
			t.Errorf("%s: %s", step.name, show(r))
		}
	}
	if d, _ := next.document("c", "new"); d.Revision <= refused.GetCurrentRevision() {
		t.Errorf("the new document has revision %d, the old shard was at %d", d.Revision, refused.GetCurrentRevision())
	}
}

// A shard that joins later gets the collections one by one. Until then it may lack some that are changed.
func TestAShardThatLacksACollectionStopsNoChange(t *testing.T) {
	m := newShard(t)
	for i, c := range []*command.Mutation{
		in("new", deleteColl()),
		in("new", putColl(&command.PutCollection{Reindex: true, Analyzer: proto.String("english")})),
	} {
		id := string(rune('a' + i))
		if r := m.one(prepare(id, c)); r.GetOutcome() != doneOutcome {
			t.Errorf("%s: %s", c, show(r))
		}
		m.one(finish(id, false))
	}
	put := in("new", putColl(&command.PutCollection{CreatedMs: 7}))
	put.Place = &command.Place{}
	m.must(put)
	if c := m.collection("new"); c.CreatedMs != 7 {
		t.Errorf("%+v", c)
	}
}

// The new shard may know of another document with the id of an expired one, so that doesn't move.
func TestExpiredDocumentsDoNotMove(t *testing.T) {
	s, old, next := twoShards(t)
	gone := putDoc("d", text("old"))
	gone.GetPutDocument().ExpiresMs = t0
	old.must(gone)
	s.beginAll(1)
	for range 20 {
		s.moveOn()
	}
	if next.has("c", "d") || !s.catalog.moving() {
		t.Fatal("it has moved")
	}
	c, err := old.f.Expired(t.Context(), t0)
	must(t, err)
	if r := old.one(proposed(c)); r.GetUpdated() != 1 {
		t.Fatal(show(r))
	}
	s.answered = func(*command.Result) {}
	s.write(proposed(mutation(putDoc("d", text("new")))))
	for range 20 {
		s.moveOn()
	}
	if _, snippets := next.document("c", "d"); len(snippets) != 1 || snippets[0].Content != "new" || old.has("c", "d") {
		t.Errorf("%+v", snippets)
	}
}

// A node sees to each signpost of an answer once, also if a batch names the document twice.
func TestABatchNeedsASignpostOnce(t *testing.T) {
	m := newShard(t)
	id, owner := "d", "o"
	home := command.Slot("c", command.OwnerKey(snippet.Owner{Type: "agent", ID: owner}))
	slots := make([]byte, 32)
	slots[home/8] = 1 << (home % 8)
	m.one(setSlots("s0", slots))
	put := func() *command.Mutation {
		put := ownedDoc(id, owner)
		put.Place = &command.Place{Slot: uint32(home)}
		return put
	}
	if r := m.one(batchOf(put(), put())); r.GetOutcome() != signpostNeeded || len(r.GetIdEntries()) != 1 {
		t.Error(show(r))
	}
}

// The leader before the mover's still sends parts of a large document, which has changed since.
func TestPartsOfALargeDocumentFitTogether(t *testing.T) {
	s, old, next := twoShards(t)
	long := strings.Repeat("long ", 50)
	moving := *s.catalog
	moving.move = 2
	for slot := range moving.next {
		moving.next[slot] = 1
	}
	old.must(putDoc("d", text("first "+long), text("second "+long), text("third "+long)))
	s.change(moving)
	s.slotsAreSet()
	// steps returns the parts, and the step that puts them together.
	steps := func() (parts []*command.Command, here *command.Mutation) {
		v, err := old.f.View(t.Context(), 0)
		must(t, err)
		defer v.Close()
		all, _, err := v.Moves(t.Context(), []byte{documentPass}, 300, func(byte) string { return shardName(1) })
		must(t, err)
		for c, err := range all[0].Stage {
			must(t, err)
			parts = append(parts, proposed(c))
		}
		return parts, all[0].Here
	}
	late, before := steps()
	old.must(patchSnip(&command.PatchSnippet{Id: "d", Index: 1, Content: proto.String("new")}))
	parts, here := steps()
	for i, c := range parts {
		next.one(c)
		if i+1 < len(late) {
			next.one(late[i+1])
		}
	}
	if r := next.one(mutation(before)); r.GetOutcome() != writeConflict {
		t.Errorf("the older document: %s", show(r))
	}
	next.must(here)
	var got []string
	_, snippets := next.document("c", "d")
	for _, s := range snippets {
		got = append(got, strings.Fields(s.Content)[0])
	}
	if !slices.Equal(got, []string{"first", "new", "third"}) || len(late) < 3 {
		t.Errorf("%v, of %d parts", got, len(late))
	}
}

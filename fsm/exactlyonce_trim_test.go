package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
)

// chat is a document with large metadata, which the stored result of each turn copies.
type chat struct {
	*machine
	first []*command.Result // for each turn
}

// newChat creates a chat whose metadata has exactly that size.
func newChat(m *machine, metadataBytes int) *chat {
	put := putDoc("chat")
	put.GetPutDocument().Metadata = []byte(`{"a":"` + strings.Repeat("x", metadataBytes-len(`{"a":""}`)) + `"}`)
	m.must(put)
	return &chat{machine: m}
}

func turn(n int) *command.Command {
	return keyed(fmt.Sprint("turn", n), "r", mutation(appendSnips("chat", text("a turn"))))
}

func (c *chat) addTurns(n int) {
	for range n {
		c.first = append(c.first, c.one(turn(len(c.first))))
	}
}

// wantTrimmed repeats all turns. The oldest n must have lost their metadata and nothing else, and the others nothing.
func (c *chat) wantTrimmed(n int) {
	c.tb.Helper()
	for i, first := range c.first {
		want := proto.CloneOf(first)
		want.Replayed = true
		if i < n {
			want.Document.Metadata = nil
		}
		if got := c.one(turn(i)); !proto.Equal(got, want) {
			c.tb.Fatalf("turn %d of %d is repeated as %.300s\nwant %.300s", i, len(c.first), show(got), show(want))
		}
	}
	if _, snippets := c.document("c", "chat"); len(snippets) != len(c.first) {
		c.tb.Errorf("%d turns have made %d snippets", len(c.first), len(snippets))
	}
}

// nextTrim returns the next command that the leader would propose, or nil.
func (m *machine) nextTrim(limit uint64) *command.Command {
	m.tb.Helper()
	for {
		trim, more, err := m.f.ResultsToTrim(m.tb.Context(), limit)
		must(m.tb, err)
		if trim != nil || !more {
			return trim
		}
	}
}

// trim does the leader's work, and returns how many results each command has trimmed.
func (m *machine) trim(limit uint64) (trimmed []int) {
	m.tb.Helper()
	for c := m.nextTrim(limit); c != nil; c = m.nextTrim(limit) {
		n := int(m.one(proposed(c)).GetUpdated())
		if n == 0 {
			m.tb.Fatalf("a command has trimmed nothing: %v", c)
		}
		trimmed = append(trimmed, n)
	}
	return trimmed
}

func TestNothingIsTrimmedBelowTheLimit(t *testing.T) {
	c := newChat(newMachine(t), 50_000)
	c.addTurns(40)
	if got := c.trim(3_500_000); got != nil { // the results take more than half of that
		t.Errorf("commands have trimmed %v results", got)
	}
	c.wantTrimmed(0)
}

func TestTrimmingSparesTheNewestResults(t *testing.T) {
	const limit = 1_050_000 // half of it has room for ten results
	c := newChat(newMachine(t), 50_000)
	c.addTurns(40)
	c.trim(limit)
	c.wantTrimmed(30)

	c.addTurns(3)
	c.trim(limit)
	c.wantTrimmed(33)

	c.trim(limit / 2) // the disk is low
	c.wantTrimmed(38)
	c.addTurns(5)
	c.trim(limit)
	c.wantTrimmed(38)

	c.f.trimmer.trimPosition = trimPosition{} // another node leads
	c.addTurns(1)
	c.trim(limit)
	c.wantTrimmed(39)
	c.verified()
}

func TestTrimmingLeavesSmallResults(t *testing.T) {
	c := newChat(newMachine(t), largeResultBytes-10)
	c.addTurns(maxPurgedRows + 10)
	if got := c.trim(1); got != nil {
		t.Errorf("commands have trimmed %v results", got)
	}
	c.wantTrimmed(0)
}

// The ids of a batch would fill a disk as metadata does, although the batch doesn't make its documents any larger.
func TestTrimmingLeavesOnlyTheFirstIDsOfABatch(t *testing.T) {
	for _, tt := range []struct{ documents, idBytes, ownerBytes, named int }{
		{documents: 200, idBytes: 26, ownerBytes: 1, named: 32},
		{documents: 10, idBytes: 250, ownerBytes: 1, named: 4},
		{documents: 10, idBytes: 1, ownerBytes: 250, named: 4},
	} {
		m := newMachine(t)
		var mutations []*command.Mutation
		for i := range tt.documents {
			put := putDoc(fmt.Sprintf("%0*d", tt.idBytes, i))
			put.GetPutDocument().Owner = &command.Owner{Type: "user", Id: strings.Repeat("o", tt.ownerBytes)}
			mutations = append(mutations, put)
		}
		batch := keyed("batch", "r", batchOf(mutations...))
		want := proto.CloneOf(m.one(batch))
		want.Replayed = true
		for _, item := range want.GetItems()[tt.named:] {
			item.Document.Collection = ""
			item.Document.Id = ""
			item.Document.Owner = nil
		}
		if got := m.trim(1); !slices.Equal(got, []int{1}) {
			t.Errorf("%+v: commands have trimmed %v results", tt, got)
		}
		if got := m.one(batch); !proto.Equal(got, want) {
			t.Errorf("%+v: the batch is repeated as %.300s\nwant %.300s", tt, show(got), show(want))
		}
		m.verified()
	}
}

func TestACommandTrimsOnePage(t *testing.T) {
	for _, tt := range []struct{ metadataBytes, perPage int }{{2_000, maxPurgedRows}, {1_000_000, 17}} {
		c := newChat(newMachine(t), tt.metadataBytes)
		c.addTurns(tt.perPage + 3)
		if got := c.trim(1); !slices.Equal(got, []int{tt.perPage, 3}) {
			t.Errorf("with %d bytes of metadata, the commands trim %v results", tt.metadataBytes, got)
		}
		c.wantTrimmed(tt.perPage + 3)
	}
}

func TestALostTrimCommandIsReturnedAgain(t *testing.T) {
	c := newChat(newMachine(t), 2_000)
	c.addTurns(5)
	lost := c.nextTrim(1)
	if again := c.nextTrim(1); lost == nil || !proto.Equal(again, lost) {
		t.Fatalf("after %v comes %v", lost, again)
	}
	c.trim(1)
	if late := c.one(proposed(lost)); late.GetUpdated() != 0 {
		t.Errorf("the late command: %s", show(late))
	}
	c.wantTrimmed(5)
}

func TestTrimmingPassesResultsThatHaveExpired(t *testing.T) {
	const limit = 1_050_000
	c := newChat(newMachine(t), 50_000)
	c.addTurns(40)
	c.trim(limit)
	c.f.rules.maxRows = 2
	c.addTurns(5)
	if c.idempotencyRow("turn42") != nil {
		t.Fatal("the old results have not expired")
	}
	if got := c.trim(1); !slices.Equal(got, []int{2}) {
		t.Errorf("commands have trimmed %v results", got)
	}
	if left := c.f.trimmer.runs; len(left) > 0 {
		t.Errorf("the trimmer still counts %v", left)
	}
}

// A moved key keeps its expiry, so it enters the queue before results that the trimmer has read already.
func TestResultsThatMoveHereAreTrimmed(t *testing.T) {
	s := newShards(t, func(int) int { return 0 })
	source, target := s.machines[0], s.machines[1]
	for _, m := range s.machines {
		m.must(putColl(&command.PutCollection{}))
	}
	c := newChat(source, 2_000)
	c.addTurns(3)
	s.beginMove(1)
	target.one(at(t0+60_000, tick()))
	target.one(keyed("newer", "r", mutation(putColl(&command.PutCollection{}))))
	if got := target.trim(1); got != nil || target.f.trimmer.counted == nil {
		t.Fatalf("before the keys have moved, commands have trimmed %v results, or none was read", got)
	}
	s.moveAll(1)
	if got := target.trim(1); !slices.Equal(got, []int{3}) {
		t.Errorf("commands have trimmed %v results", got)
	}
}

func TestTrimmingLeavesRefusals(t *testing.T) {
	refusal := &command.Result{Outcome: command.Outcome_INVALID, Detail: strings.Repeat("x", 2*largeResultBytes)}
	row, err := encodeRow([]byte("request"), refusal)
	must(t, err)
	if saving, _, err := trimSaving(row); saving != 0 || err != nil {
		t.Errorf("trimming would save %d bytes: %v", saving, err)
	}
}

package shards

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// stuckDrain is a drain of the shard b, whose only document is a chat that is too large for the default shard.
type stuckDrain struct {
	t              *testing.T
	source, target *node
	id             string
	// memory is what one write may take in the target, by the state machine's own estimate.
	memory atomic.Int64
	// copies counts the first chunks that the target has got, and refusals the commands that it has refused.
	copies, refusals atomic.Int64
	// duringCopy, if it is set, runs before the target applies the first chunk of a copy.
	duringCopy func()
}

const (
	// chatTurns make a chat cost more than smallMemory, and fewTurns less. Both move in chunks.
	chatTurns, fewTurns = 40, 2
	turnBytes           = 10_000
	smallMemory         = 2 << 20
)

// newStuckDrain stores the chat. The drain begins with start.
func newStuckDrain(t *testing.T) *stuckDrain {
	d := &stuckDrain{t: t}
	d.memory.Store(smallMemory)
	d.target = startNodeWith(t, Default, func(n *node) {
		n.intercept = d.proposeInTarget
		n.pollInterval = 20 * time.Millisecond
		n.bootstrap()
	})
	d.source = startNodeWith(t, "b", func(n *node) {
		n.pollInterval = 20 * time.Millisecond
		n.bootstrap()
	}, d.target)
	awaitBalanced(t, []*node{d.target, d.source})
	d.id = d.source.idIn("b")
	d.write("old", chatTurns)
	return d
}

func (d *stuckDrain) proposeInTarget(n *node, _ contract.Write, c *command.Command) (*command.Result, error) {
	c.ProposedMs = max(1, c.GetProposedMs())
	cost, err := n.state.Cost(d.t.Context(), c, c.GetProposedMs())
	if err != nil {
		return nil, err
	}
	if cost.Memory > d.memory.Load() {
		d.refusals.Add(1)
		return nil, &contract.CostError{Detail: "too much"}
	}
	if chunk := c.GetStageSnippets(); chunk != nil && chunk.GetNumber() == 0 {
		d.copies.Add(1)
		if d.duringCopy != nil {
			d.duringCopy()
		}
	}
	return n.apply(c)
}

// chat returns a put of the chat, in which each turn begins with a word of three letters.
func (d *stuckDrain) chat(word string, turns int) *command.Mutation {
	m := put(d.id, word+strings.Repeat(" ", turnBytes), "")
	doc := m.GetPutDocument()
	for len(doc.Snippets) < turns {
		doc.Snippets = append(doc.Snippets, doc.Snippets[0])
	}
	return m
}

func (d *stuckDrain) write(word string, turns int) {
	d.t.Helper()
	if r := d.source.propose(d.chat(word, turns)); !r.GetOutcome().Applied() {
		d.t.Fatalf("the put got %v", r)
	}
}

func (d *stuckDrain) start() {
	d.t.Helper()
	eventually(d.t, "the drain begins", func() error { return d.target.shards.Drain(d.t.Context(), "b") })
}

// wantWaiting lets the migrator try several times more, and checks how often it has copied the chat in all.
func (d *stuckDrain) wantWaiting(copies int64) {
	d.t.Helper()
	enough := d.refusals.Load() + 3
	eventually(d.t, "the drain waits for the chat", func() error {
		why := d.source.shards.migration.blocked()
		if d.refusals.Load() < enough || why == nil || !strings.Contains(why.Error(), fmt.Sprintf("%q", d.id)) {
			return fmt.Errorf("after %d copies, it waits for: %v", d.copies.Load(), why)
		}
		return nil
	})
	if got := d.copies.Load(); got != copies {
		d.t.Fatalf("the chat was copied %d times, want %d", got, copies)
	}
}

// wantDrained waits for the end of the drain, and checks the chat's first word.
func (d *stuckDrain) wantDrained(word string) {
	d.t.Helper()
	eventually(d.t, "the drain ends", func() error {
		if state := findShard(d.target.shards.catalog.current(), "b").GetState(); state != command.ShardState_DRAINED {
			return fmt.Errorf("the shard is %v, and waits for: %v", state, d.source.shards.migration.blocked())
		}
		return nil
	})
	if got := strings.TrimSpace(d.target.read(contract.Linearizable, d.id)); got != word {
		d.t.Errorf("the chat begins with %q, want %q", got, word)
	}
}

func TestAWaitingDrainCopiesAChatOnceAndGoesOnByItself(t *testing.T) {
	t.Parallel()
	moreMemory := func(d *stuckDrain) { d.memory.Store(1 << 30) }
	for _, tt := range []struct {
		name string
		// meanwhile leaves the drain waiting, after which the chat has been copied so many times.
		meanwhile func(*stuckDrain)
		copies    int64
		remedy    func(*stuckDrain)
		want      string
	}{
		{name: "the target gets more memory", remedy: moreMemory, want: "old"},
		{name: "the chat is shortened", remedy: func(d *stuckDrain) { d.write("new", fewTurns) }, want: "new"},
		{
			name: "the chat is deleted",
			remedy: func(d *stuckDrain) {
				deletion := &command.Mutation_DeleteDocument{DeleteDocument: &command.DeleteDocument{Id: d.id}}
				d.source.propose(&command.Mutation{Collection: "c", Op: deletion})
			},
		},
		{
			name:      "the chat is edited and grows",
			meanwhile: func(d *stuckDrain) { d.write("new", chatTurns+1) },
			copies:    1, remedy: moreMemory, want: "new",
		},
		{
			name:      "the chat is shortened too little",
			meanwhile: func(d *stuckDrain) { d.write("new", chatTurns-1) },
			copies:    2, remedy: moreMemory, want: "new",
		},
		{
			name: "a former leader's late chunk deletes the copy",
			meanwhile: func(d *stuckDrain) {
				chunk := &command.StageSnippets{Collection: "c", Id: d.id, Copy: 1}
				_, err := d.target.apply(&command.Command{Op: &command.Command_StageSnippets{StageSnippets: chunk}})
				must(d.t, err)
			},
			copies: 2, remedy: moreMemory, want: "old",
		},
		{
			name: "the source's leader starts afresh",
			meanwhile: func(d *stuckDrain) {
				must(d.t, d.source.close(d.t.Context()))
				d.source.open()
			},
			copies: 2, remedy: moreMemory, want: "old",
		},
		{
			name: "the target restarts",
			meanwhile: func(d *stuckDrain) {
				must(d.t, d.target.close(d.t.Context()))
				d.target.open()
			},
			copies: 1, remedy: moreMemory, want: "old",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			d := newStuckDrain(t)
			d.start()
			d.wantWaiting(1)
			if tt.meanwhile != nil {
				tt.meanwhile(d)
				d.wantWaiting(tt.copies)
			}
			tt.remedy(d)
			d.wantDrained(tt.want)
		})
	}
}

// The source refuses the step for the conflict, so the target isn't asked to assemble the copy.
func TestATooLargeChatThatChangesDuringEachCopyIsCopiedOnce(t *testing.T) {
	t.Parallel()
	d := newStuckDrain(t)
	d.duringCopy = func() {
		op := &command.Command_Mutation{Mutation: d.chat("new", chatTurns)}
		if r, err := d.source.apply(&command.Command{ProposedMs: 1, Op: op}); !r.GetOutcome().Applied() {
			t.Errorf("the put got %v, %v", r, err)
		}
	}
	d.start()
	d.wantWaiting(1)
}

package shards

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/fsm/snapshot"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This is a differential test. Random writes go through the router to several shards, and also to a reference: one
// state machine without shards. Every result and every document must be the same, while slots move back and forth,
// coordinators and movers are cut off after any command, and that command is lost, applied, or delayed until after
// later writes. A request that is repeated under its idempotency key must get its first result, whatever has happened
// since.
//
// The seed fixes the writes and the faults, but not their interleaving with the nodes' background work.
func TestShardsAnswerAsOne(t *testing.T) {
	clusters, writes := 6, 300
	if testing.Short() {
		clusters, writes = 2, 120
	}
	var running sync.WaitGroup // the clusters mostly wait for timers, so they run at once, whatever -parallel says
	for i := range clusters {
		running.Go(func() {
			t.Run(fmt.Sprint("cluster ", i), func(t *testing.T) {
				d := newDifferential(t, []string{Default, "b", "c"}[:2+i%2], rand.NewPCG(seed(t), uint64(i)))
				d.generate.perOwner = i%3 == 1
				d.run(writes)
			})
		})
	}
	running.Wait()
}

const (
	// Log indexes start here, so that revisions can be told from other numbers in the texts of refusals.
	firstShardIndex     = 1_000_000
	firstReferenceIndex = 5_000_000
	unusedRevision      = 9_000_000
	// writesPerMove is after how many writes the next move of slots begins.
	writesPerMove = 15
	// reservationMs is how long the state machine reserves a collection for a change of its settings.
	reservationMs = 2000
	// outageLimit is how long a client waits during an outage. It allows the router one retry.
	outageLimit = 150 * time.Millisecond
)

// differential is a cluster of several shards and its reference. It intercepts all proposals to the shards, and applies
// a client's write to the reference at the moment when a shard commits it.
type differential struct {
	t         *testing.T
	generate  *writeGenerator
	nodes     []*node
	reference *node

	mu sync.Mutex // held while a command is applied; guards the fields below
	// index is shared by the logs of all shards, so that a revision identifies one entry.
	index uint64
	logs  map[*node][]*raft.Log
	// referenceRevision maps the revisions of the shards to those of the reference.
	referenceRevision map[uint64]uint64
	// nowMs dates all commands. It stands still while a part is prepared, so that a transaction has a single time.
	nowMs, skipMs int64
	current       *trackedWrite // the write that the client is waiting for, or nil
	outage        bool          // all proposals fail
	delayed       []delayedCommand
	trace         []string       // all commands and results, for failure messages
	seen          map[string]int // how often some events have happened
}

// trackedWrite is one attempt of a client to write.
type trackedWrite struct {
	token   string // marks the proposals that the router makes for it
	command *command.Command
	cancel  context.CancelFunc
	faultAt faultTrigger
	fate    commandFate // of the proposal at which the outage begins
	// want is the reference's result, once a shard has committed the write.
	want *command.Result
	// reportedNotApplied is true if the router has promised that the write will never be applied.
	reportedNotApplied bool
}

// faultTrigger sees all proposals during a client's write, and returns true for the one at which an outage begins.
type faultTrigger func(*command.Command) bool

func never(*command.Command) bool { return false }

func nthProposal(n int) faultTrigger {
	return func(*command.Command) bool { n--; return n == 0 }
}

// unsafeIfDelayed picks the commands that only an abort record or a fence can stop once they are in flight: the Commit
// of a transaction whose participants are prepared, and a creation that carries an id index entry.
func unsafeIfDelayed(c *command.Command) bool {
	operations := c.GetCommit().GetOperations()
	refused := func(o *command.TxnOperation) bool {
		return o.GetResult() != nil && !o.GetResult().GetOutcome().Applied()
	}
	return len(operations) > 1 && operations[0].GetMutation().GetMoveHere() == nil &&
		!slices.ContainsFunc(operations, refused) || c.GetMutation().GetPlace().GetIdEntryVersion() != 0
}

type commandFate int

const (
	commandLost commandFate = iota
	commandApplied
	commandDelayed
)

type delayedCommand struct {
	node    *node
	command *command.Command
	write   *trackedWrite // nil if the command isn't a client's
}

func newDifferential(t *testing.T, names []string, source rand.Source) *differential {
	d := &differential{
		t: t, reference: startNode(t, Default),
		index: firstShardIndex, nowMs: time.Now().UnixMilli(), logs: map[*node][]*raft.Log{},
		referenceRevision: map[uint64]uint64{0: 0, unusedRevision: unusedRevision}, seen: map[string]int{},
	}
	d.reference.index, d.reference.replays = firstReferenceIndex, true
	history := map[[2]string][]uint64{}
	d.generate = &writeGenerator{Rand: rand.New(source)}
	d.generate.exists = func(collection, id string) bool {
		doc, _ := d.reference.storedDocument(collection, id)
		return doc != nil
	}
	d.generate.hasIDsPerOwner = func(collection string) bool {
		v, err := d.reference.state.View(t.Context(), 0)
		must(t, err)
		defer v.Close()
		c, err := v.Collection(collection)
		must(t, err)
		return c != nil && c.IDsPerOwner
	}
	d.generate.revisions = func(collection, id string) []uint64 {
		key := [2]string{collection, id}
		for _, n := range d.nodes {
			if doc, _ := n.storedDocument(collection, id); doc != nil {
				history[key] = append(history[key], doc.Revision)
			}
		}
		return history[key]
	}
	for _, name := range names {
		startNodeWith(t, name, func(n *node) {
			n.bootstrap()
			n.intercept, n.replays, n.pollInterval = d.propose, true, 20*time.Millisecond
			n.stepBytes, n.uncappedKeySteps = 100, true // most documents move alone, and many in chunks
			// A delayed Prepare keeps its date here, while the clock skips ahead. Its lock would look old at once, and
			// the next write would be refused instead of waiting for the lock and being compared with the reference.
			n.lockTimeout = time.Hour
			d.mu.Lock()
			defer d.mu.Unlock()
			for i, c := range n.logged() {
				d.record(n, uint64(i+1), c)
			}
			d.nodes = append(d.nodes, n)
		}, d.nodes...)
	}
	awaitBalanced(t, d.nodes)
	return d
}

func (d *differential) run(writes int) {
	g := d.generate
	var repeatable []*command.Command // the writes whose results are stored under their idempotency keys
	for i := range writes {
		if i%writesPerMove == 0 {
			d.beginMove()
		}
		c := g.command(i)
		if len(repeatable) > 0 && g.chance(5) {
			c = oneOf(g, repeatable[len(repeatable)-1], oneOf(g, repeatable...))
		}
		faultAt := oneOf[faultTrigger](g, never, never, nthProposal(1+g.IntN(7)), unsafeIfDelayed)
		repeated := slices.Contains(repeatable, c)
		r := d.write(c, faultAt, repeated)
		if r == nil && c.GetIdempotency() != nil {
			r = d.write(c, never, repeated)
		}
		if r != nil && r.GetOutcome().Kept() && c.GetIdempotency() != nil && !repeated {
			repeatable = append(repeatable, c)
		}
		if g.chance(4) {
			d.deliverDelayed()
		}
		d.compareDocuments()
	}
	eventually(d.t, "all prepared parts are finished", func() error {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.outage = !d.anyPrepared(); !d.outage { // the outage freezes the shards
			return errors.New("some are left")
		}
		return nil
	})
	d.compareDocuments()
	for _, n := range d.nodes {
		d.checkReplay(n)
	}
	d.t.Log(d.seen)
	typical := "REDIRECTED"
	if g.perOwner {
		typical = "documents with owners in their keys moved"
	}
	for _, event := range []string{"documents moved", "outages", typical, "writes sent on by a leaving slot"} {
		if d.seen[event] == 0 {
			d.t.Errorf("the run had no %s", event)
		}
	}
}

// beginMove waits for the end of the current move, and begins the next one. It shuffles the slots, which keeps the
// shards balanced, so that the default shard begins no move of its own.
func (d *differential) beginMove() {
	awaitBalanced(d.t, d.nodes)
	catalog := proto.CloneOf(d.nodes[0].state.Catalog())
	catalog.Version++
	catalog.Move = catalog.GetVersion()
	next := catalog.GetNext()
	d.generate.Shuffle(len(next), func(i, j int) { next[i], next[j] = next[j], next[i] })
	_, err := d.propose(d.nodes[0], contract.Write{},
		&command.Command{Op: &command.Command_SetCatalog{SetCatalog: &command.SetCatalog{Catalog: catalog}}})
	must(d.t, err)
}

// write sends a client's write to a random node, and compares the result with the reference's. It returns nil if an
// outage has left the client without a result. repeated says that the client has had a result for c before.
func (d *differential) write(c *command.Command, faultAt faultTrigger, repeated bool) *command.Result {
	ctx, cancel := context.WithTimeout(d.t.Context(), 20*time.Second)
	defer cancel()
	w := &trackedWrite{command: c, cancel: cancel, faultAt: faultAt}
	w.fate = oneOf(d.generate, commandLost, commandApplied, commandDelayed, commandDelayed)
	n := oneOf(d.generate, d.nodes...)
	d.mu.Lock()
	w.token = fmt.Sprint("write ", len(d.trace))
	d.trace = append(d.trace, fmt.Sprintf("client at %s: %v", n.name, c))
	d.current = w
	d.skipMs++
	d.mu.Unlock()

	got, err := n.shards.ProposeFor(ctx, contract.Write{Token: w.token, Operations: 1}, proto.CloneOf(c))

	d.mu.Lock()
	defer d.mu.Unlock()
	hadOutage := d.outage
	d.current, d.outage = nil, false
	if c.GetMutation().GetDeleteCollection() != nil {
		d.delayed = nil // a known anomaly: a delayed creation may take an id that is in use in the new collection
	}
	// If the client gives up while the router backs off from a lock, the conflict is its result.
	if hadOutage && got.GetOutcome() == command.Outcome_WRITE_CONFLICT {
		err = &contract.NotAppliedError{Cause: errors.New(got.GetDetail())}
	}
	if err != nil {
		w.reportedNotApplied = contract.Outcome(err) == contract.OutcomeNotApplied
		if !hadOutage || w.reportedNotApplied && w.want != nil {
			d.fatalf("%v: %v; the reference has %v", c, err, w.want)
		}
		return nil
	}
	if w.want == nil {
		w.want = d.applyToReference(c, d.nowMs)
		if w.want.GetOutcome().Applied() && !w.want.GetReplayed() {
			d.fatalf("%v\nno shard has committed it: %v\nthe reference has: %v", c, got, w.want)
		}
	}
	if !repeated && !got.GetOutcome().Applied() {
		got.Replayed = false // a shard may have stored the refusal of an attempt that was cut off
	}
	if got, want := clientView(c, got, d.toReference), clientView(c, w.want, sameRevision); got != want {
		d.fatalf("%v\nseveral shards: %s\nreference:      %s", c, got, want)
	}
	return got
}

// propose is the nodes' intercept. It injects the faults.
func (d *differential) propose(n *node, from contract.Write, c *command.Command) (*command.Result, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	w := d.current
	if from.Token == "" {
		w = nil
	}
	if d.outage || from.Token != "" && (w == nil || w.token != from.Token) { // or the client has left
		return nil, &contract.NotAppliedError{Cause: contract.ErrNoLeader}
	}
	if !d.anyPrepared() {
		d.nowMs, d.skipMs = d.nowMs+d.skipMs, 0
	}
	c = proto.CloneOf(c)
	c.ProposedMs = d.nowMs
	if d.current == nil || !d.current.faultAt(c) {
		return d.apply(n, c, w), nil
	}
	d.outage = true
	d.seen["outages"]++
	time.AfterFunc(outageLimit, d.current.cancel)
	switch m := d.current.command.GetMutation(); {
	case d.current.fate == commandApplied:
		d.apply(n, c, w)
	case m.GetDeleteOwner() != nil || countListed(m) > 0 && d.current.command.GetScope() == nil:
		// The router names the documents that exist now. Later, the reference would find others.
	case d.current.fate == commandDelayed:
		d.delayed = append(d.delayed, delayedCommand{n, c, w})
	}
	return nil, &contract.OutcomeUnknownError{Cause: errors.New("there is no response")}
}

// deliverDelayed applies the oldest delayed command.
func (d *differential) deliverDelayed() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.delayed) > 0 {
		late := d.delayed[0]
		d.delayed = d.delayed[1:]
		d.seen["delayed commands"]++
		d.apply(late.node, late.command, late.write)
	}
}

// apply applies a command in a shard. If that commits the client's write w, the reference applies the write too. mu
// must be held. apply runs on the nodes' goroutines, so it doesn't stop the test.
func (d *differential) apply(n *node, c *command.Command, w *trackedWrite) *command.Result {
	n.logMu.Lock()
	n.index = d.index
	n.logMu.Unlock()
	d.index++
	r, err := n.apply(c)
	if err != nil {
		d.t.Errorf("%v: %v", c, err)
	}
	d.record(n, d.index, c)
	d.trace = append(d.trace, fmt.Sprintf("%s: %v\n    %v", n.name, c, r))
	d.seen[r.GetOutcome().String()]++
	for _, entry := range slices.Concat(c.GetSetIdEntries().GetIdEntries(), c.GetFenceIdEntries().GetIdEntries()) {
		if snippet.KeyHasOwner(entry.GetId()) {
			d.t.Errorf("a key with an owner has reached the id index: %v", c)
		}
	}
	if w != nil && r.GetMove() != 0 {
		d.seen["writes sent on by a leaving slot"]++
	}
	if r.GetOutcome() == command.Outcome_WRITE_CONFLICT && r.GetLockedMs() == 0 {
		d.skipMs = reservationMs // the collection may be reserved for a change that nobody retries
	}
	if !r.GetOutcome().Applied() || r.GetReplayed() {
		return r
	}
	first := c.GetMutation()
	if operations := c.GetCommit().GetOperations(); len(operations) > 0 {
		first = operations[0].GetMutation()
	}
	switch {
	case c.GetSetCatalog() != nil:
		d.seen["catalog changes"]++
	case first.GetMoveHere() != nil:
		d.seen["documents moved"] += len(first.GetMoveHere().GetDocuments())
		for _, moved := range first.GetMoveHere().GetDocuments() {
			if snippet.KeyHasOwner(moved.GetDocument().GetId()) {
				d.seen["documents with owners in their keys moved"]++
			}
		}
	case w == nil || first == nil && c.GetBatch() == nil && c.GetCommit() == nil:
	case first.GetPutCollection() != nil && first.GetPlace() != nil:
		// The router has prepared the collection for the write. That stays, even if the write is never applied.
		if _, err := d.reference.apply(&command.Command{
			ProposedMs: c.GetProposedMs(), Op: &command.Command_Mutation{Mutation: first},
		}); err != nil {
			d.t.Error(err)
		}
	default:
		again := w.want != nil
		w.want = d.applyToReference(w.command, c.GetProposedMs())
		if again || w.reportedNotApplied || !w.want.GetOutcome().Applied() || w.want.GetReplayed() {
			d.t.Errorf("the shards have committed %v\nfor the second time: %t; reported as not applied: %t\n"+
				"the reference: %v\n%s", w.command, again, w.reportedNotApplied, w.want, d.recent())
		}
		d.referenceRevision[r.GetIndex()] = w.want.GetIndex()
		for _, part := range c.GetCommit().GetParts() {
			d.referenceRevision[part.GetIndex()] = w.want.GetIndex()
		}
	}
	return r
}

// applyToReference applies a client's write to the reference, with its revisions translated. mu must be held.
func (d *differential) applyToReference(c *command.Command, ms int64) *command.Result {
	c = proto.CloneOf(c)
	c.ProposedMs = ms
	for _, m := range append(c.GetBatch().GetMutations(), c.GetMutation()) {
		if condition := m.GetCondition(); condition != nil {
			condition.IfRevision = d.toReference(condition.GetIfRevision())
		}
		for _, f := range append(m.GetDeleteDocuments().GetDocuments(), m.GetPatchDocuments().GetDocuments()...) {
			f.Revision = d.toReference(f.GetRevision())
		}
	}
	r, err := d.reference.apply(c)
	if err != nil {
		d.t.Errorf("%v: %v", c, err)
	}
	return r
}

// toReference translates a revision of the shards. It returns an unknown revision unchanged, which then matches none of
// the reference's. mu must be held.
func (d *differential) toReference(revision uint64) uint64 {
	if translated, known := d.referenceRevision[revision]; known {
		return translated
	}
	return revision
}

func sameRevision(revision uint64) uint64 { return revision }

var revisionInText = regexp.MustCompile(`\d{7}`)

// clientView formats what a client sees of the result of c, with its revisions translated.
func clientView(c *command.Command, r *command.Result, translate func(uint64) uint64) string {
	if m := c.GetMutation(); m.GetPutCollection() != nil || m.GetDeleteCollection() != nil {
		return r.GetOutcome().String() // a collection that was created for a document has another time and revision
	}
	r = proto.CloneOf(r)
	if batch := c.GetBatch().GetMutations(); len(batch) > 0 {
		failed := batch[r.GetFailedOperation()].DocumentID()
		if slices.ContainsFunc(batch[:r.GetFailedOperation()],
			func(m *command.Mutation) bool { return m.DocumentID() == failed }) {
			r.CurrentRevision = 0 // the refused batch itself made the revision
		}
	}
	for _, r := range append(r.GetItems(), r) {
		r.Index, r.Ms = 0, 0
		r.Detail = revisionInText.ReplaceAllString(r.GetDetail(), "N")
		r.CurrentRevision = translate(r.GetCurrentRevision())
		if r.GetDocument() != nil {
			r.Document.Revision = translate(r.GetDocument().GetRevision())
		}
		if r.GetSnippet() != nil {
			r.Snippet.Revision = translate(r.GetSnippet().GetRevision())
		}
	}
	return prototext.MarshalOptions{}.Format(r)
}

// compareDocuments checks that each of the reference's documents is in exactly one shard, and that the shards agree on
// the collections. It does nothing while a transaction is unfinished.
func (d *differential) compareDocuments() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.t.Failed() {
		d.t.FailNow()
	}
	if d.anyPrepared() {
		return
	}
	d.seen["comparisons"]++
	for _, name := range generatedCollections {
		if got, want := describeCollection(name, d.nodes...), describeCollection(name, d.reference); got != want {
			d.fatalf("collection %s\nseveral shards: %s\nreference:      %s", name, got, want)
		}
		for _, id := range d.generate.generatedKeys() {
			got := describeCopies(name, id, d.toReference, d.nodes...)
			if want := describeCopies(name, id, sameRevision, d.reference); !slices.Equal(got, want) {
				d.fatalf("document %s of %s\nseveral shards: %q\nreference:      %q", id, name, got, want)
			}
			d.checkIDEntries(name, id)
		}
	}
}

// checkIDEntries checks that no shard would redirect a request for an existing document to another owner. That finds a
// wrong id index entry at once, also if no write follows it. mu must be held.
func (d *differential) checkIDEntries(collection, id string) {
	for _, n := range d.nodes {
		if snippet.KeyHasOwner(id) && !n.storedIDEntry(collection, id).IsZero() {
			d.fatalf("shard %s has an id index entry for the key %q", n.name, id)
		}
	}
	doc, _ := d.reference.storedDocument(collection, id)
	if doc == nil {
		return
	}
	for _, n := range d.nodes {
		if here, _ := n.storedDocument(collection, id); here != nil {
			continue // a document hides the entry in its own shard
		}
		if owner := n.storedIDEntry(collection, id); !owner.IsZero() && owner != doc.Owner {
			d.fatalf("document %s of %s has the owner %v, but its id index entry in shard %s names %v",
				id, collection, doc.Owner, n.name, owner)
		}
	}
}

// storedIDEntry returns the owner that the id index entry in the node's own shard names, regardless of slots and locks.
func (n *node) storedIDEntry(collection, id string) snippet.Owner {
	v, err := n.state.View(n.tb.Context(), 0)
	must(n.tb, err)
	defer v.Close()
	c, err := v.Collection(collection)
	if must(n.tb, err); c == nil {
		return snippet.Owner{}
	}
	owner, err := testView{View: v}.IDEntry(c.ID, id)
	must(n.tb, err)
	return owner
}

// describeCollection formats the distinct settings that a collection has on some nodes, and the sums of its counters.
func describeCollection(name string, nodes ...*node) string {
	var settings []string
	var documents, snippets, embedded uint64
	for _, n := range nodes {
		v, err := n.state.View(n.tb.Context(), 0)
		must(n.tb, err)
		c, err := v.Collection(name)
		v.Close()
		must(n.tb, err)
		if c == nil {
			settings = append(settings, "missing")
			continue
		}
		settings = append(settings, fmt.Sprintln(c.Dimension, c.Metric, c.Analyzer, c.Embedder, c.Approximate,
			c.IDsPerOwner))
		documents, snippets, embedded = documents+c.Documents, snippets+c.Snippets, embedded+c.Embedded
	}
	return fmt.Sprintf("%q %d %d %d", slices.Compact(settings), documents, snippets, embedded)
}

// describeCopies formats a document with its snippets, once for each node that stores it.
func describeCopies(collection, id string, translate func(uint64) uint64, nodes ...*node) (copies []string) {
	for _, n := range nodes {
		d, snippets := n.storedDocument(collection, id)
		if d == nil {
			continue
		}
		text := fmt.Sprintln(d.Owner, d.Title, string(d.Metadata), d.CreatedMs, d.UpdatedMs, d.RenewedMs,
			translate(d.Revision), d.EmbeddedCount)
		for _, s := range snippets {
			text += fmt.Sprintln(s.Index, translate(s.Revision), s.Content, s.Embedded, s.Model, s.Vector)
		}
		copies = append(copies, text)
	}
	return copies
}

// storedDocument reads a document from the node's own shard, regardless of slots and locks.
func (n *node) storedDocument(collection, id string) (*snippet.Document, []snippet.Snippet) {
	v, err := n.state.View(n.tb.Context(), 0)
	must(n.tb, err)
	defer v.Close()
	c, err := v.Collection(collection)
	if must(n.tb, err); c == nil {
		return nil, nil
	}
	d, err := v.Document(c.ID, id)
	if must(n.tb, err); d == nil {
		return nil, nil
	}
	snippets, err := v.Snippets(n.tb.Context(), c.ID, d, 0, d.SnippetCount, true)
	must(n.tb, err)
	return d, snippets
}

// checkReplay applies a shard's log to a new replica, in large batches with restarts between them. The replica must
// reach the shard's state hash, and that must be the hash of its rows.
func (d *differential) checkReplay(n *node) {
	t, dir := d.t, d.t.TempDir()
	memory, err := storageMemory()
	must(t, err)
	want, _ := n.state.StateHash()
	applyBatch := func(entries []*raft.Log) {
		store, err := storage.OpenStore(filepath.Join(dir, "state"), storage.Options{Profile: storage.Small}, memory)
		must(t, err)
		defer func() { must(t, store.Close()) }()
		snapshots, err := snapshot.NewStore(filepath.Join(dir, "snapshots"), snapshot.Options{})
		must(t, err)
		replica, err := fsm.New(store, snapshots, fsm.Options{Fatal: func(err error) { t.Error(err) }})
		must(t, err)
		defer replica.Close()
		if replica.ApplyBatch(entries); entries[len(entries)-1].Index != want.Position.Index {
			return
		}
		v, err := store.View()
		must(t, err)
		defer v.Close()
		report, err := v.Verify(t.Context(), storage.VerifyOptions{})
		must(t, err)
		if got, _ := replica.StateHash(); got != want || !report.OK() {
			t.Errorf("shard %s has the state %v; its log gives %v, and a scan %+v", n.name, want, got, report)
		}
	}
	log := d.logs[n]
	if last := log[len(log)-1].Index; last != want.Position.Index {
		t.Fatalf("shard %s is at entry %d, but the recorded log ends at %d", n.name, want.Position.Index, last)
	}
	for entries := range slices.Chunk(log, 1+len(log)/4) {
		applyBatch(entries)
	}
}

// record adds an entry to the copy of a shard's log. mu must be held.
func (d *differential) record(n *node, index uint64, c *command.Command) {
	encoded, err := command.Encode(c, storage.NewestLevel)
	if err != nil {
		d.t.Error(err)
	}
	d.logs[n] = append(d.logs[n], &raft.Log{Index: index, Term: 1, Data: command.AppendCommand(nil, encoded)})
}

// anyPrepared reports whether any shard has an unfinished part. mu must be held.
func (d *differential) anyPrepared() bool {
	return slices.ContainsFunc(d.nodes, func(n *node) bool { return len(n.state.PreparedParts()) > 0 })
}

// recent formats the last commands. mu must be held.
func (d *differential) recent() string { return strings.Join(d.trace[max(0, len(d.trace)-40):], "\n") }

func (d *differential) fatalf(format string, args ...any) {
	d.t.Helper()
	d.t.Fatalf("%s\nafter:\n%s", fmt.Sprintf(format, args...), d.recent())
}

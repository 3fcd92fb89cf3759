package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// collLarge has documents that are larger than a log entry, each with an owner of its own, and largeQuota.
	collLarge = "large"
	largePath = "/v1/collections/" + collLarge

	largePause = time.Second // the mean between two rounds of writes
	// largeWait is the timeout of an attempt, and largeGrace how much longer the client waits for the response.
	largeWait  = 5 * time.Second
	largeGrace = 2 * time.Second
)

// largeIDs are the ids of the documents and of their owners. With two shards, the first document is in the second
// shard and the other in the default shard, each away from its id index entry. A third shard takes both documents.
var largeIDs = []string{"novel", "script"}

func largeOwner(id string) *wire.Owner { return &wire.Owner{Type: "author", ID: id} }

// largeWay is how a large document is written.
type largeWay struct {
	upload      bool // as a file, not with PUT
	beyondQuota bool
	hurried     bool // the first attempt has a timeout that tends to end it while its chunks are staged
	remove      bool
}

// largeRounds are repeated in this order. The writes of a round go to one document, at the same time.
var largeRounds = [][]largeWay{
	{{}},
	{{upload: true}},
	{{beyondQuota: true}, {}},
	{{upload: true, beyondQuota: true}},
	{{hurried: true}},
	{{}, {}},
	{{hurried: true}, {remove: true}},
}

// Large writes and reads documents that are larger than a log entry, so that their snippets are staged in chunks.
type Large struct {
	load   *Workload
	tokens map[string]string // by owner; empty in a cluster without tokens

	// These belong to the goroutine that runs the rounds.
	rng     *rand.Rand
	rounds  int
	readers int           // the reads that were begun
	took    time.Duration // by the last write that was applied at its first attempt

	mu     sync.Mutex // guards what follows, and the writes' outcomes
	writes []*largeWrite
	reads  []largeRead
	counts map[string]int // how often each kind of write and read has happened; see checks
	found  Violations
}

// Large returns the client of large documents. The first call creates their collection. The client only writes by
// itself with Options.Large, but Verify always checks what it has seen.
func (w *Workload) Large() *Large {
	if w.large != nil {
		return w.large
	}
	w.createCollection(collLarge)
	w.large = &Large{
		load:   w,
		tokens: map[string]string{},
		rng:    rand.New(rand.NewPCG(w.o.Seed, 0)),
		took:   100 * time.Millisecond,
		counts: map[string]int{},
	}
	if _, token := w.nodes[0].Credentials(); token != "" {
		for _, id := range largeIDs {
			w.large.tokens[id] = w.createToken("write", largeOwner(id), collLarge)
		}
	}
	return w.large
}

func (l *Large) run() {
	pause := largePause
	if l.load.o.Shards {
		pause *= 3 // a migration copies a document again if it has changed meanwhile
	}
	for {
		select {
		case <-l.load.stop:
			return
		case <-time.After(time.Duration(l.rng.Int64N(int64(2 * pause)))):
		}
		l.load.gate.RLock()
		l.round(context.Background())
		l.load.gate.RUnlock()
	}
}

// round repeats the writes whose outcome is unknown, or else makes the next ones. It reads their document once while
// they are under way, and once afterwards.
func (l *Large) round(ctx context.Context) {
	writes := l.pending()
	if len(writes) == 0 {
		id := largeIDs[l.rng.IntN(len(largeIDs))]
		for _, way := range largeRounds[l.rounds%len(largeRounds)] {
			writes = append(writes, l.newWrite(id, way))
		}
		l.rounds++
	}
	// moment returns a random delay that probably ends while a write is under way.
	moment := func() time.Duration { return time.Millisecond + time.Duration(l.rng.Int64N(int64(l.took))) }
	var wg sync.WaitGroup
	for _, w := range writes {
		node := l.someNode()
		timeout := largeWait
		if w.way.hurried && w.outcome == "" {
			timeout = moment()
		}
		wg.Go(func() { l.send(ctx, node, w, timeout) })
	}
	sleep(ctx, moment())
	_, _ = l.read(ctx, l.someNode(), writes[0].id, l.nextReader(), false) // a fault may prevent it
	wg.Wait()
	if w := writes[0]; w.outcome == OK && !w.way.upload {
		l.took = min(time.Duration(w.acknowledged-w.call), time.Second)
	}
	_, _ = l.read(ctx, l.someNode(), writes[0].id, l.nextReader(), true)
}

func (l *Large) someNode() *proctest.Node { return l.load.runningNode(l.rng) }

func (l *Large) nextReader() largeReader {
	l.readers++
	return largeReaders[l.readers%len(largeReaders)]
}

// pending returns the writes whose outcome is unknown.
func (l *Large) pending() []*largeWrite {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.writes), func(w *largeWrite) bool { return w.outcome != Unknown })
}

// newWrite records a write of a new version, which is about to be sent.
func (l *Large) newWrite(id string, way largeWay) *largeWrite {
	l.mu.Lock()
	defer l.mu.Unlock()
	name := fmt.Sprint("v", len(l.writes))
	w := &largeWrite{id: id, key: "large-" + name, way: way, call: l.load.History.Now()}
	if !way.remove {
		w.version = NewLargeVersion(name, len(l.writes))
	}
	if way.beyondQuota {
		w.version.Snippets = mostSnippets // and vectors: see send
		if way.upload {
			w.version.Snippets++
		}
	}
	l.writes = append(l.writes, w)
	return w
}

// send makes one attempt, and records and returns its outcome. It doesn't use the Go client, which would retry a write
// that was not applied.
func (l *Large) send(ctx context.Context, n *proctest.Node, w *largeWrite, timeout time.Duration) Outcome {
	ctx, cancel := context.WithTimeout(ctx, timeout+largeGrace)
	defer cancel()
	in := w.version.Input()
	in.ID = w.id
	in.Owner = largeOwner(w.id)
	if w.way.beyondQuota && !w.way.upload {
		// Texts beyond the quota are refused at once. With vectors, the refusal comes only after staging.
		for i := range in.Snippets {
			in.Snippets[i].Vector = slices.Repeat(wire.Floats{1}, largeSnippetBytes/4/mostSnippets)
		}
	}
	method := http.MethodPut
	path := largePath + "/docs/" + w.id
	var body any = in
	switch {
	case w.way.remove:
		method = http.MethodDelete
		body = nil
	case w.way.upload:
		method = http.MethodPost
		path = largePath + "/files?name=book.jsonl"
	}
	header := []string{wire.HeaderIdempotencyKey, w.key, wire.HeaderTimeout, timeout.Round(time.Millisecond).String()}
	if token := l.tokens[w.id]; token != "" {
		header = append(header, "Authorization", "Bearer "+token)
	}
	response, err := n.Do(ctx, method, path, body, header...)

	l.mu.Lock()
	defer l.mu.Unlock()
	outcome := Unknown
	w.lastError = err
	if err == nil {
		outcome = l.outcomeOf(w, response)
	}
	// A known outcome stays. If the write is repeated after that, only the revision in the response is checked.
	if w.outcome == "" || w.outcome == Unknown {
		w.outcome = outcome
		w.acknowledged = l.load.History.Now()
	}
	return outcome
}

// outcomeOf returns what is known of a write after a response. l.mu must be held.
func (l *Large) outcomeOf(w *largeWrite, response *proctest.Answer) Outcome {
	problem := response.Problem()
	way := "PUT"
	if w.way.upload {
		way = "upload"
	}
	if response.Status >= http.StatusBadRequest {
		w.lastError = fmt.Errorf("%d %.500s", response.Status, response.Body)
	}
	applied := w.lastError == nil
	wasAbsent := problem.Code == wire.CodeNotFound
	switch {
	case w.way.remove && (applied || wasAbsent):
		return OK
	case applied:
		if w.way.beyondQuota {
			l.found.Add("quota", w.id, "the %s of %v was applied, beyond the quota", way, w.version)
		}
		var d wire.Document
		if !w.way.upload && response.JSON(&d) == nil {
			l.reads = append(l.reads, largeRead{id: w.id, by: "a response", version: w.version, revision: d.Revision})
		}
		l.counts[way]++
		return OK
	case problem.Code == wire.CodeQuotaExceeded && w.way.beyondQuota && problem.Outcome == "not_applied":
		l.counts["refused "+way]++
		return Failed
	case response.Status < http.StatusInternalServerError && problem.Code != wire.CodeWriteConflict:
		l.found.Add("answers", w.id, "the %s of %v was refused: %v", way, w.version, w.lastError)
		return Failed
	case problem.Outcome == "not_applied" && w.outcome == "": // otherwise an earlier attempt may be applied
		l.counts["given up"]++
		return Failed
	}
	return Unknown
}

// finish repeats the writes whose outcome is unknown. A short run has few rounds, so it also goes on until every
// kind of write and read has succeeded once. The cluster must be healthy.
func (l *Large) finish(ctx context.Context) {
	for ctx.Err() == nil && l.needsAnotherRound() {
		l.round(ctx)
	}
}

func (l *Large) needsAnotherRound() bool {
	if len(l.pending()) > 0 {
		return true
	}
	neverDone := func(c Check) bool { return c.Looked == 0 }
	return l.load.o.Large && slices.ContainsFunc(l.checks(), neverDone)
}

// Interrupt writes a version of a large document through a node, calls arm, and begins to write another version, during
// which the caller kills a node. It is not for use with Options.Large.
//
// Call resume when all nodes are ready again. It reads the document at every node with every reader, repeats the write
// with its idempotency key, and reads again. Verify reports what was wrong.
func (l *Large) Interrupt(router *proctest.Node, upload, beyondQuota bool, arm func()) (resume func()) {
	ctx := context.Background()
	id := largeIDs[0]
	proctest.Eventually(l.load.tb, "a large document is written", func() error {
		old := l.newWrite(id, largeWay{})
		l.settle(old, router)
		return old.lastError
	})
	// Make every node apply the old version first. Otherwise that write, and not the next, might hit the failpoint.
	l.readEverywhere(id, largeReaders[:1])
	arm()
	w := l.newWrite(id, largeWay{upload: upload, beyondQuota: beyondQuota})
	var first sync.WaitGroup
	first.Go(func() { l.send(ctx, router, w, largeWait) })
	l.load.tb.Cleanup(first.Wait)
	return func() {
		first.Wait()
		l.readEverywhere(id, largeReaders)
		if w.outcome == Failed && !beyondQuota {
			// A client may repeat a write that was not applied. Check now that no read has shown it, because the next
			// attempt changes its outcome.
			l.mu.Lock()
			l.found = append(l.found, checkLarge(l.writes, l.reads)...)
			w.outcome = Unknown
			l.mu.Unlock()
		}
		// The second attempt repeats a write that is settled, and must not apply it again.
		for _, n := range []*proctest.Node{router, l.someNode()} {
			l.settle(w, n)
			l.readEverywhere(id, largeReaders[:1])
		}
	}
}

// settle sends a write until a response tells its outcome.
func (l *Large) settle(w *largeWrite, n *proctest.Node) {
	proctest.Eventually(l.load.tb, fmt.Sprintf("the write of %v has an outcome", w.version), func() error {
		if l.send(context.Background(), n, w, largeWait) == Unknown {
			return w.lastError
		}
		return nil
	})
}

// readEverywhere makes linearizable reads of a document at all nodes, which must be ready.
func (l *Large) readEverywhere(id string, readers []largeReader) {
	for _, n := range l.load.nodes {
		for _, reader := range readers {
			proctest.Eventually(l.load.tb, n.ID+" responds to "+reader.name, func() error {
				_, err := l.read(context.Background(), n, id, reader, true)
				return err
			})
		}
	}
}

// checks counts what a run must have done to prove anything.
func (l *Large) checks() []Check {
	l.mu.Lock()
	defer l.mu.Unlock()
	checks := []Check{
		{What: "large documents written with PUT", Looked: l.counts["PUT"], PerSecond: 0.01},
		{What: "large documents uploaded", Looked: l.counts["upload"]},
		{What: "large PUTs that the quota refused", Looked: l.counts["refused PUT"]},
		{What: "large uploads that the quota refused", Looked: l.counts["refused upload"]},
		{What: "large documents read by " + byFeed, Looked: l.counts[byFeed]},
	}
	for _, reader := range largeReaders {
		checks = append(checks, Check{What: "large documents read by " + reader.name, Looked: l.counts[reader.name]})
	}
	return checks
}

// verify reads the documents and their owners' usage at each node, and checks all that was seen.
func (l *Large) verify(v *Verdict, nodes []*proctest.Node) {
	var found Violations
	for _, w := range l.pending() {
		if len(nodes) > 0 {
			found.Add("progress", w.id, "%v has no outcome, though no fault holds: %v", w.version, w.lastError)
		}
	}
	for _, n := range nodes {
		for _, id := range largeIDs {
			if err := proctest.Until(catchUpWait, func() error { return l.checkUsage(n, id, &found) }); err != nil {
				found.Add("large_lost", id, "%s can't be read: %v", n.ID, err)
			}
		}
	}
	if l.load.o.Large {
		v.Checks = append(v.Checks, l.checks()...)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	found = slices.Concat(l.found, checkLarge(l.writes, l.reads), found)
	what := fmt.Sprintf("reads of large documents, of whose %d writes %d were given up as not applied",
		len(l.writes), l.counts["given up"])
	v.add(what, len(l.reads), 0, found[:min(len(found), 2*mostPerClient)])
}

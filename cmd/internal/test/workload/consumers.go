package workload

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// A mirror is audited after a pause of auditPause, plus auditPerDocument for each of its documents.
	auditPause       = time.Second
	auditPerDocument = 2 * time.Millisecond
	auditWait        = 4 * time.Second
	// catchUpWait is how long after the last write the mirrors may take to equal their collections. It is longer than
	// the iterator waits for a node that hangs.
	catchUpWait = 30 * time.Second
	// feedPage is small, so that pages end inside the changes of a log entry.
	feedPage = 7
	// mostPerClient is how many violations a consumer or a tenant's writer records. Further ones add no information.
	mostPerClient = 5
)

// consumer keeps a mirror with the Go client's iterator, which it leaves running through all faults.
//
// A reset reads everything again, and so does a document's next change for that document. Both would hide a gap in the
// feed from a comparison at the end. So the consumer also audits its mirror throughout the run, and a reset that no
// fault explains is a violation.
type consumer struct {
	load       *Workload
	client     *client.Client
	collection string
	// owner is whose documents the mirror has, or nil. If scoped is set, the client's token implies that owner.
	owner  *wire.Owner
	scoped bool

	mu     sync.Mutex // guards what follows
	mirror *mirror
	// The next three are values of Workload.disruptions, which decide whether a reset is a violation.
	//
	// caughtUpAt is the value when the consumer last caught up, and issuedSince the value when it caught up the time
	// before. Its cursor was issued after that.
	caughtUpAt, issuedSince uint64
	// validAt is the issuedSince of the last cursor that passed an audit, if no fault was under way then. While
	// Workload.disruptions still has that value, no cursor may expire.
	validAt uint64

	changes, deletions, resets, audits int
	found                              Violations
}

// newConsumers makes the consumers of Options.Owners.
func (w *Workload) newConsumers() {
	for _, collection := range []string{Registers, pairsOf(w.workers[0].pair), collTenants, collHandovers} {
		w.createCollection(collection)
		w.addConsumer(collection, nil)
	}
	w.addConsumer(collTenants, &w.tenants[0].owners[0])
	w.addConsumer(collHandovers, heir(0))
}

// addConsumer makes a consumer. In a cluster with tokens, an owner's consumer has that owner's token.
func (w *Workload) addConsumer(collection string, owner *wire.Owner) {
	c := &consumer{load: w, collection: collection, owner: owner}
	name := "the feed of " + collection
	_, token := w.nodes[0].Credentials()
	if owner != nil {
		name += " for " + owner.ID
		c.scoped = token != ""
		if c.scoped {
			token = w.createToken("read", owner, collection)
		}
	}
	c.client = w.newClientWith(token)
	c.mirror = newMirror(name, owner)
	w.consumers = append(w.consumers, c)
}

// createCollection creates a collection if it is missing, and waits until every node has it.
func (w *Workload) createCollection(name string) {
	var in wire.CollectionInput
	switch name {
	case collTenants:
		in = wire.CollectionInput{IDs: new(wire.IDsPerOwner), Quota: new(tenantQuota)}
	case collLarge:
		in.Quota = new(largeQuota)
	}
	proctest.Eventually(w.tb, "collection "+name+" is created", func() error {
		_, _, err := w.Admin.PutCollection(context.Background(), name, in)
		return err
	})
	for _, n := range w.nodes {
		proctest.Eventually(w.tb, n.ID+" has collection "+name, func() error {
			_, _, err := w.Admin.GetCollection(context.Background(), name,
				client.OnEndpoint(n.URL), client.WithConsistency(client.Linearizable()))
			return err
		})
	}
}

// createToken returns a new token for an owner's documents, once every node accepts it for a collection.
func (w *Workload) createToken(role string, owner *wire.Owner, collection string) string {
	token, _, err := w.Admin.CreateToken(context.Background(), wire.TokenInput{Role: role, Owner: owner.OrAny()})
	if err != nil {
		w.tb.Fatal(err)
	}
	c := w.newClientWith(token.Token)
	defer c.Close()
	for _, n := range w.nodes {
		proctest.Eventually(w.tb, n.ID+" accepts an owner's token", func() error {
			_, _, err := c.ListDocuments(context.Background(), collection, client.ListQuery{}, client.OnEndpoint(n.URL))
			return err
		})
	}
	return token.Token
}

// AllowResets announces a fault that may expire the cursors of feeds: a purge, a recovery, or a change of the shards.
// Call ended when the fault is over. Such faults must not overlap.
func (w *Workload) AllowResets() (ended func()) {
	w.disruptions.Add(1)
	return func() { w.disruptions.Add(1) }
}

// isDisrupted reports whether a value of Workload.disruptions was read during a fault that AllowResets announced.
func isDisrupted(disruptions uint64) bool { return disruptions%2 == 1 }

// report records violations. c.mu must be held.
func (c *consumer) report(found Violations) {
	c.found = append(c.found, found[:min(len(found), mostPerClient-len(c.found))]...)
}

// noteReset checks that a fault explains an expired cursor. validAt is c.validAt for that cursor. c.mu must be held.
func (c *consumer) noteReset(validAt uint64) {
	if c.load.disruptions.Load() == validAt {
		c.report(Violations{{"feed_reset", c.mirror.name, fmt.Sprintf(
			"a cursor expired at %.3fs without a purge, a recovery or a change of the shards",
			time.Duration(c.load.History.Now()).Seconds())}})
	}
}

// isClientError reports whether a node has responded with a 4xx.
func isClientError(err error) bool {
	var e *client.Error
	return errors.As(err, &e) && e.Status >= http.StatusBadRequest && e.Status < http.StatusInternalServerError
}

func (c *consumer) options(cursor string, follow bool) client.FeedOptions {
	o := client.FeedOptions{Cursor: cursor, Follow: follow, PageSize: feedPage}
	if !c.scoped {
		o.Owner = c.owner.OrAny()
	}
	return o
}

// follow keeps the mirror until ctx ends. The iterator may only give up before its first response.
func (c *consumer) follow(ctx context.Context) {
	var responded bool
	for ctx.Err() == nil {
		for event, err := range c.client.Changes(ctx, c.collection, c.options("", true)) {
			if err == nil {
				responded = true
				c.handle(event)
				continue
			}
			mayGiveUp := !responded && !isClientError(err)
			if ctx.Err() == nil && !mayGiveUp {
				c.mu.Lock()
				c.report(Violations{{"mirror", c.mirror.name, "the iterator has ended: " + err.Error()}})
				c.mu.Unlock()
			}
		}
		sleep(ctx, 100*time.Millisecond)
	}
}

// handle applies an event of the iterator to the mirror.
func (c *consumer) handle(event client.FeedEvent) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case event.Reset:
		if c.mirror.cursor != "" { // otherwise it is the start
			c.resets++
			c.noteReset(c.validAt)
		}
		c.mirror = newMirror(c.mirror.name, c.owner)
	case event.Change != nil:
		c.changes++
		if event.Change.Deleted {
			c.deletions++
		}
		c.report(c.mirror.apply(*event.Change))
		if c.collection == collLarge {
			c.load.large.record(byFeed, largeRead{id: event.Change.ID, by: byFeed}, event.Change.Document)
		}
	case event.CaughtUp:
		// A fault may have ended between the node's response and now, so only the previous value is known to be from
		// before the cursor.
		c.issuedSince = c.caughtUpAt
		c.caughtUpAt = c.load.disruptions.Load()
	}
	c.mirror.cursor = event.Cursor
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// auditRegularly audits the mirror until the clients stop.
func (c *consumer) auditRegularly() {
	for size := 0; ; size = c.audit() {
		select {
		case <-c.load.stop:
			return
		case <-time.After(auditPause + time.Duration(size)*auditPerDocument):
		}
	}
}

// audit checks a copy of the mirror against a listing, and returns the number of its documents. An audit that a fault
// interrupts has no result.
func (c *consumer) audit() (size int) {
	c.mu.Lock()
	m := c.mirror.clone()
	issuedSince := c.issuedSince
	validAt := c.validAt
	c.mu.Unlock()
	if m.cursor == "" {
		return 0
	}
	ctx, cancel := context.WithTimeout(context.Background(), auditWait)
	defer cancel()
	var (
		later []wire.Change
		reset bool
	)
	listed, err := c.list(ctx, false)
	if err == nil {
		later, reset, err = c.readToEnd(ctx, m.cursor)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case isClientError(err):
		c.report(Violations{{"answers", c.mirror.name, "a correct request was refused: " + err.Error()}})
	case err != nil: // a fault has interrupted the audit
	case reset:
		c.noteReset(validAt)
	default:
		c.audits++
		c.report(m.audit(listed, later))
		if !isDisrupted(issuedSince) {
			c.validAt = issuedSince
		}
	}
	return len(m.documents)
}

// readToEnd returns all changes after a cursor, unless the cursor has expired.
func (c *consumer) readToEnd(ctx context.Context, cursor string) (changes []wire.Change, reset bool, err error) {
	linearizable := client.WithConsistency(client.Linearizable())
	for event, err := range c.client.Changes(ctx, c.collection, c.options(cursor, false), linearizable) {
		if err != nil || event.Reset {
			return nil, event.Reset, err
		}
		if event.Change != nil {
			changes = append(changes, *event.Change)
		}
	}
	return changes, false, nil
}

// list reads what the mirror should have.
func (c *consumer) list(ctx context.Context, withSnippets bool) (documentSet, error) {
	q := client.ListQuery{Owner: c.owner.OrAny(), WithSnippets: withSnippets}
	return c.load.listAll(ctx, c.collection, q)
}

// listAll reads all pages of a listing, each with a linearizable read.
func (w *Workload) listAll(
	ctx context.Context, collection string, q client.ListQuery, opts ...client.ReadOption,
) (documentSet, error) {
	listed := documentSet{}
	opts = append(opts, client.WithConsistency(client.Linearizable()))
	q.Limit = 500
	for {
		page, _, err := w.Admin.ListDocuments(ctx, collection, q, opts...)
		if err != nil {
			return nil, err
		}
		for i, d := range page.Items {
			listed[keyOf(d.Owner, d.ID)] = &page.Items[i]
		}
		if page.NextCursor == "" {
			return listed, nil
		}
		q.Cursor = page.NextCursor
	}
}

// awaitEqual waits until the mirror equals the collection, and otherwise reports the differences. It returns the number
// of documents.
func (c *consumer) awaitEqual(deadline time.Time) (size int) {
	var found Violations
	err := proctest.Until(time.Until(deadline), func() error {
		listed, err := c.list(context.Background(), true)
		if err != nil {
			return err
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		size = len(listed)
		found = c.mirror.compare(listed)
		if len(found) > 0 {
			return fmt.Errorf("%d documents differ", len(found))
		}
		return nil
	})
	if err != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.report(append(Violations{{"mirror", c.mirror.name, "it doesn't catch up: " + err.Error()}}, found...))
	}
	return size
}

// checkMirrors stops the consumers and collects what they found. If the cluster is healthy, it first compares each
// mirror with its collection.
func (w *Workload) checkMirrors(v *Verdict, healthy bool) {
	if healthy {
		deadline := time.Now().Add(catchUpWait)
		compared := 0
		for _, c := range w.consumers {
			compared += c.awaitEqual(deadline)
		}
		v.add("documents of mirrors compared at the end", compared, 0, nil)
	}
	w.stopConsumers()
	var changes, deletions int
	for _, c := range w.consumers {
		c.client.Close()
		v.add("audits of "+c.mirror.name, c.audits, 0.05, c.found)
		changes += c.changes
		deletions += c.deletions
		v.Resets += c.resets
	}
	if w.o.Owners { // large documents change too rarely
		v.add("changes that mirrors applied", changes, 2, nil)
		v.add("deletions that mirrors applied", deletions, 0.2, nil)
	}
}

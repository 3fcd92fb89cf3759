package workload

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// collTenants has ids per owner, and tenantQuota.
	collTenants = "tenants"
	// collHandovers has global ids that pass from one owner to another. Only its feed is checked.
	collHandovers = "handovers"

	tenantWriters   = 3
	ownersPerWriter = 3
	tenantPause     = 200 * time.Millisecond // the mean between two writes of one writer
	heirs           = 3                      // the owners in collHandovers
)

// tenantIDs are the ids that all owners use.
var tenantIDs = []string{"profile", "profile-2", "plan", "notes"}

// tenantWriter is the only writer of some owners' documents.
type tenantWriter struct {
	load    *Workload
	id      int
	client  *client.Client
	rng     *rand.Rand
	owners  []wire.Owner // the zero owner stands for the ownerless documents
	tokens  int          // how many unique values it has made
	model   tenantModel
	pending *tenantWrite // its outcome is not known yet

	writes, refusals, reads int // that were checked; the refusals are those of the quota
	found                   Violations
}

// tenantWrite is a request that is repeated under its idempotency key until it is applied or refused.
type tenantWrite struct {
	key       string
	changes   []tenantChange
	batch     bool
	expiresAt wire.Time
	lastError error
	// disruptions is Workload.disruptions before the first attempt.
	disruptions uint64
}

func (w *Workload) newTenantWriters() {
	for id := range tenantWriters {
		t := &tenantWriter{
			load:   w,
			id:     id,
			client: w.newClient(),
			rng:    rand.New(rand.NewPCG(w.o.Seed, uint64(w.o.Clients+1+id))),
			model:  tenantModel{},
		}
		for i := range ownersPerWriter {
			// Owners of different types share their ids.
			owner := wire.Owner{Type: []string{"agent", "user"}[i%2], ID: fmt.Sprintf("o%d-%d", id, i/2)}
			t.owners = append(t.owners, owner)
		}
		if id == 0 {
			t.owners = append(t.owners, wire.Owner{})
		}
		w.tenants = append(w.tenants, t)
	}
}

func (t *tenantWriter) run() {
	for {
		select {
		case <-t.load.stop:
			return
		case <-time.After(time.Duration(t.rng.Int64N(int64(2 * tenantPause)))):
		}
		t.load.gate.RLock()
		t.call()
		t.load.gate.RUnlock()
	}
}

// call makes a write, and sometimes reads afterwards.
func (t *tenantWriter) call() {
	ctx, cancel := context.WithTimeout(context.Background(), plainWait)
	defer cancel()
	if t.pending == nil && t.rng.IntN(5) == 0 {
		t.handOver(ctx)
		return
	}
	if t.pending == nil {
		t.pending = t.newWrite()
	}
	if t.tryWrite(ctx) && t.rng.IntN(2) == 0 {
		t.read(ctx)
	}
}

func (t *tenantWriter) token() string {
	t.tokens++
	return fmt.Sprintf("w%d-%d", t.id, t.tokens)
}

func (t *tenantWriter) someID() string { return tenantIDs[t.rng.IntN(len(tenantIDs))] }

func (t *tenantWriter) report(found Violations) {
	t.found = append(t.found, found[:min(len(found), mostPerClient-len(t.found))]...)
}

// newWrite chooses a write of one document, or a batch across owners.
func (t *tenantWriter) newWrite() *tenantWrite {
	w := &tenantWrite{
		key:       "tenants-" + t.token(),
		batch:     t.rng.IntN(3) == 0,
		expiresAt: wire.Time{Time: time.Now().Add(expireAfter)},

		disruptions: t.load.disruptions.Load(),
	}
	owners := t.rng.Perm(len(t.owners))[:1]
	if w.batch {
		owners = t.rng.Perm(len(t.owners))[:2+t.rng.IntN(2)]
	}
	for _, i := range owners {
		c := tenantChange{op: wire.OpPutDoc, key: documentKey{t.owners[i], t.someID()}, token: t.token()}
		switch n := t.rng.IntN(20); {
		case n < 2:
			c.expires = true
		case n < 5:
			c.op = wire.OpPatchDoc
		case n < 9:
			c.op = wire.OpDeleteDoc
		case n == 9 && c.key.ownerOrNil() != nil:
			c.op = wire.OpDeleteOwner
		}
		for try := 0; try < 3 && c.op != wire.OpPutDoc && !t.model.mayHave(c.key); try++ {
			c.key.id = t.someID() // otherwise most batches would be refused
		}
		w.changes = append(w.changes, c)
	}
	return w
}

// operations returns the write as the operations of a batch.
func (w *tenantWrite) operations() (operations []wire.Operation) {
	for _, c := range w.changes {
		o := wire.Operation{Op: c.op, ID: c.key.id, Owner: c.key.ownerOrNil().OrAny()}
		switch c.op {
		case wire.OpPutDoc:
			in := documentOf(c.token)
			if c.expires {
				in.ExpiresAt = &w.expiresAt
			}
			o.Doc = &in
		case wire.OpPatchDoc:
			patch := patchOf(c.token)
			o.Patch = &patch
		case wire.OpDeleteOwner:
			o.ID = ""
		}
		operations = append(operations, o)
	}
	return operations
}

// send makes the request, and returns which of its operations have created their documents.
func (t *tenantWriter) send(ctx context.Context, w *tenantWrite) (created []bool, err error) {
	operations := w.operations()
	opts := []client.WriteOption{client.IdempotencyKey(w.key)}
	if w.batch {
		result, _, err := t.client.Batch(ctx, collTenants, operations, opts...)
		if err != nil {
			return nil, err
		}
		for _, r := range result.Results {
			created = append(created, r.Status == http.StatusCreated)
		}
		return created, nil
	}
	o := operations[0]
	if o.Op != wire.OpDeleteOwner {
		opts = append(opts, client.OwnedBy(o.Owner))
	}
	var meta client.Meta
	switch o.Op {
	case wire.OpPutDoc:
		_, meta, err = t.client.PutDocument(ctx, collTenants, o.ID, *o.Doc, opts...)
	case wire.OpPatchDoc:
		_, meta, err = t.client.PatchDocument(ctx, collTenants, o.ID, *o.Patch, opts...)
	case wire.OpDeleteDoc:
		meta, err = t.client.DeleteDocument(ctx, collTenants, o.ID, opts...)
	case wire.OpDeleteOwner:
		_, meta, err = t.client.DeleteOwner(ctx, collTenants, *o.Owner.(*wire.Owner), opts...)
	}
	return []bool{meta.Status == http.StatusCreated}, err
}

// tryWrite sends the pending write, and reports whether its outcome is known now.
func (t *tenantWriter) tryWrite(ctx context.Context) bool {
	w := t.pending
	created, err := t.send(ctx, w)
	code := client.CodeOf(err)
	// Only a 4xx is a final refusal, except for a conflict, after which the same write may succeed.
	refused := isClientError(err) && code != wire.CodeWriteConflict
	if err != nil && !refused {
		w.lastError = err
		return false
	}
	t.pending = nil
	t.writes++
	switch code {
	case "", wire.CodeNotFound:
	case wire.CodeQuotaExceeded:
		t.refusals++
	default:
		t.report(Violations{{"answers", collTenants, fmt.Sprintf("%v was right, and was refused: %v", w.changes, err)}})
	}
	t.report(t.model.checkResponse(w.changes, code, created, t.load.slotsMayHaveMoved(w.disruptions)))
	if err == nil {
		t.model = t.model.after(w.changes)
	}
	return true
}

// slotsMayHaveMoved reports whether a migration may have run at any time since w.disruptions had the value since.
func (w *Workload) slotsMayHaveMoved(since uint64) bool {
	if !w.o.Shards {
		return false
	}
	return isDisrupted(since) || w.disruptions.Load() != since
}

// settle repeats the pending write after the run.
func (t *tenantWriter) settle(ctx context.Context) {
	for t.pending != nil && ctx.Err() == nil && !t.tryWrite(ctx) {
		sleep(ctx, 100*time.Millisecond)
	}
}

// read checks a document of one of the writer's owners, or the owner's usage.
func (t *tenantWriter) read(ctx context.Context) {
	key := documentKey{t.owners[t.rng.IntN(len(t.owners))], t.someID()}
	linearizable := client.WithConsistency(client.Linearizable())
	var err error
	if owner := key.ownerOrNil(); owner != nil && t.rng.IntN(2) == 0 {
		var usage map[wire.Owner]wire.Usage
		if usage, err = readUsage(ctx, t.client, owner, linearizable); err == nil {
			got := usage[*owner]
			got.Owner = *owner // an owner without documents may be left out
			t.reads++
			t.report(t.model.checkUsage(got))
		}
	} else {
		var d *wire.Document
		d, _, err = getDocument(ctx, t.client, collTenants, key, linearizable)
		if err == nil || client.IsNotFound(err) {
			t.reads++
			t.report(t.model.checkDocument(key, d))
			return
		}
	}
	if isClientError(err) {
		t.report(Violations{{"answers", collTenants, "a correct read was refused: " + err.Error()}})
	}
}

// readUsage reads the usage of one owner, or with nil that of all, in small pages.
func readUsage(
	ctx context.Context, c *client.Client, owner *wire.Owner, opts ...client.ReadOption,
) (map[wire.Owner]wire.Usage, error) {
	usage := map[wire.Owner]wire.Usage{}
	for q := (client.UsageQuery{Owner: owner.OrAny(), Limit: 5}); ; {
		page, _, err := c.ListUsage(ctx, collTenants, q, opts...)
		if err != nil {
			return nil, err
		}
		for _, u := range page.Items {
			if _, twice := usage[u.Owner]; twice {
				return nil, fmt.Errorf("the usage of %v is listed twice", u.Owner)
			}
			usage[u.Owner] = u
		}
		if page.NextCursor == "" {
			return usage, nil
		}
		q.Cursor = page.NextCursor
	}
}

func heir(i int) *wire.Owner { return &wire.Owner{Type: "agent", ID: fmt.Sprint("heir", i)} }

// handOver deletes a document of collHandovers, or gives its id to some owner: in one batch, or by a put that succeeds
// if the document was deleted or has expired. The feeds of both owners must show that.
func (t *tenantWriter) handOver(ctx context.Context) {
	id := fmt.Sprintf("h%d-%d", t.id, t.rng.IntN(2))
	in := documentOf(t.token())
	in.Owner = heir(t.rng.IntN(heirs))
	if t.rng.IntN(4) == 0 {
		in.ExpiresAt = &wire.Time{Time: time.Now().Add(expireAfter)}
	}
	remove := wire.Operation{Op: wire.OpDeleteDoc, ID: id, MissingOK: true}
	put := wire.Operation{Op: wire.OpPutDoc, ID: id, Doc: &in}
	batches := [][]wire.Operation{{remove}, {put}, {remove, put}, {remove, put}}
	_, _, _ = t.client.Batch(ctx, collHandovers, batches[t.rng.IntN(len(batches))]) // any outcome will do
}

// checkTenants collects what the writers found, and compares the documents and the usage on each node with what was
// acknowledged.
func (w *Workload) checkTenants(v *Verdict, nodes []*proctest.Node) {
	var (
		writes, refusals, reads int
		found                   Violations
	)
	model := tenantModel{}
	for _, t := range w.tenants {
		writes += t.writes
		refusals += t.refusals
		reads += t.reads
		found = append(found, t.found...)
		maps.Copy(model, t.model)
		if t.pending != nil && len(nodes) > 0 {
			found.Add("progress", collTenants, "%v has no outcome, though no fault holds: %v",
				t.pending.changes, t.pending.lastError)
			nodes = nil // the model may lack that write, so the nodes can't be compared with it
		}
	}
	v.add("responses to writes with ids per owner", writes, 0.5, found)
	v.add("writes that the quota refused", refusals, 0, nil)
	v.add("reads of owners' documents and usage", reads, 0.2, nil)

	maps.DeleteFunc(model, func(_ documentKey, d tenantDocument) bool { return d.expires })
	found = nil
	for _, n := range nodes {
		if err := w.checkTenantsAt(n, model, &found); err != nil {
			found.Add("tenants", "", "%s: %v", n.ID, err)
			break
		}
	}
	v.add("owners' documents compared at the end, on all nodes", len(model)*len(nodes), 0,
		found[:min(len(found), mostPerClient)])
}

// checkTenantsAt compares one node's documents and usage with a model in which nothing expires.
func (w *Workload) checkTenantsAt(n *proctest.Node, model tenantModel, found *Violations) error {
	ctx, cancel := context.WithTimeout(context.Background(), readWhole)
	defer cancel()
	for _, collection := range []string{collTenants, collHandovers} {
		if err := w.awaitExpiry(ctx, n, collection); err != nil {
			return err
		}
	}
	listed, err := w.listAll(ctx, collTenants, client.ListQuery{WithSnippets: true}, client.OnEndpoint(n.URL))
	if err != nil {
		return err
	}
	usage, err := readUsage(ctx, w.Admin, nil, client.OnEndpoint(n.URL), client.WithConsistency(client.Linearizable()))
	if err != nil {
		return err
	}
	for key := range model {
		if listed[key] == nil {
			*found = append(*found, model.checkDocument(key, nil)...)
		}
	}
	for key, d := range listed {
		*found = append(*found, model.checkDocument(key, d)...)
		if _, ok := usage[key.owner]; !ok && key.ownerOrNil() != nil {
			usage[key.owner] = wire.Usage{Owner: key.owner} // so that checkUsage reports the missing owner
		}
	}
	for _, u := range usage {
		*found = append(*found, model.checkUsage(u)...)
	}
	return nil
}

// awaitExpiry waits until a node has deleted all documents of a collection that expire. A listing hides them as soon as
// their time has come, but the collection counts them until they are deleted.
func (w *Workload) awaitExpiry(ctx context.Context, n *proctest.Node, collection string) error {
	return proctest.Until(expireWait, func() error {
		listed, err := w.listAll(ctx, collection, client.ListQuery{}, client.OnEndpoint(n.URL))
		if err != nil {
			return err
		}
		c, _, err := w.Admin.GetCollection(ctx, collection,
			client.OnEndpoint(n.URL), client.WithConsistency(client.Linearizable()))
		if err != nil {
			return err
		}
		expires := func(d *wire.Document) bool { return d.ExpiresAt != nil }
		if c.Documents != uint64(len(listed)) || slices.ContainsFunc(slices.Collect(maps.Values(listed)), expires) {
			return fmt.Errorf("%s still has documents that expire: it counts %d and lists %d",
				collection, c.Documents, len(listed))
		}
		return nil
	})
}

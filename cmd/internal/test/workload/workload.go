package workload

import (
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
)

const (
	// Clients share liveKeys documents, and after each generation they start with new ones. So a document
	// has only a few hundred calls, and few of unknown outcome, which makes the history easy to check.
	generation = 4 * time.Second
	liveKeys   = 12

	// The time limits of calls; see also Options.Patience.
	readWait    = 3 * time.Second
	plainWait   = 4 * time.Second
	attemptWait = 2500 * time.Millisecond

	boundMs = 600 // max_staleness of bounded reads
)

// Options configure the clients. The zero value suits most tests.
type Options struct {
	Seed    uint64
	Clients int // 0 means 16
	// Rate is the number of calls per second of all clients together; 0 means 800. Each client makes one
	// call at a time, so a slow cluster gets fewer.
	Rate float64
	// Patience is how long a client retries a write with an idempotency key. 0 means 12 s, which is longer
	// than most faults.
	Patience time.Duration
	Mix      Mix // nil means Everything
	// Shards means that the nodes belong to several shards; see shards.go.
	Shards bool
	// Owners adds writers of collections with many owners (tenants.go), and consumers of change feeds (consumers.go).
	// They are not part of the history. The cluster must be healthy when New is called.
	Owners bool
	// Large adds a client that writes documents which are larger than a log entry (large.go), and a consumer of their
	// feed. As with Owners, they are not part of the history, and the cluster must be healthy when New is called.
	Large bool
	// Models adds a collection whose embedding model a test can change, with one client that writes and one that
	// searches (models.go). As with Owners, these clients are not part of the history, and the cluster must be healthy
	// when New is called. The nodes need the flags that ServeModels returns.
	Models bool
	// Balancer is the URL of a load balancer in front of the nodes. If it is set, a quarter of the Clients know no other
	// address (balanced.go).
	Balancer string
	// Pictures is a folder for pictures of histories that are not linearizable.
	Pictures string
}

// Workload is a set of clients.
type Workload struct {
	History *History       // of all calls
	Admin   *client.Client // for calls that are not part of the history

	tb       testing.TB
	o        Options
	nodes    []*proctest.Node
	workers  []*worker
	stop     chan struct{}
	stopOnce sync.Once
	wg       sync.WaitGroup
	gate     sync.RWMutex  // read-locked during a call, locked during a pause
	values   atomic.Int64  // the last value that was written where values are numbers
	expiring atomic.Int64  // documents that were created to expire
	sequence atomic.Uint64 // the last sequence number of a write; see shards.go

	tenants       []*tenantWriter
	large         *Large  // may be nil
	models        *Models // may be nil
	consumers     []*consumer
	stopConsumers func() // they outlive the other clients, to catch up
	// disruptions counts the beginnings and ends of faults that may expire cursors, so it is odd during such a fault.
	disruptions atomic.Uint64

	mu         sync.Mutex // guards what follows
	others     []other    // the newest documents that were created or imported
	remembered int
}

// New makes clients for the nodes. They are stopped with the test.
func New(tb testing.TB, nodes []*proctest.Node, o Options) *Workload {
	tb.Helper()
	if o.Clients == 0 {
		o.Clients = 16
	}
	if o.Rate == 0 {
		o.Rate = 800
	}
	if o.Patience == 0 {
		o.Patience = 12 * time.Second
	}
	if o.Mix == nil {
		o.Mix = Everything
	}
	w := &Workload{History: NewHistory(), tb: tb, o: o, nodes: slices.Clone(nodes), stop: make(chan struct{})}
	w.Admin = w.newClient()
	for id := range o.Clients {
		w.workers = append(w.workers, w.newWorker(id))
	}
	if o.Owners {
		w.newTenantWriters()
		w.newConsumers()
	}
	if o.Large {
		w.Large()
		w.addConsumer(collLarge, nil)
	}
	if o.Models {
		w.models = w.newModels()
	}
	tb.Cleanup(w.Stop)
	return w
}

func (w *Workload) newWorker(id int) *worker {
	w.tb.Helper()
	one := &worker{
		load:      w,
		id:        id,
		rng:       rand.New(rand.NewPCG(w.o.Seed, uint64(id)+1)),
		mix:       w.o.Mix,
		revisions: map[string]uint64{},
		pair:      fmt.Sprintf("p%d", id),
	}
	if w.o.Balancer != "" && id%balancedEvery == balancedEvery-1 {
		one.client = one.newBalancedClient(w.nodes[0].Credentials())
	} else {
		one.client = w.newClient()
	}
	one.session = one.client.NewSession()
	if w.o.Shards {
		one.pair = fmt.Sprintf("%s%d", twinPrefix, id)
	}
	one.beginQueue()
	return one
}

// newClient makes a client of all nodes.
func (w *Workload) newClient() *client.Client {
	w.tb.Helper()
	_, token := w.nodes[0].Credentials()
	return w.newClientWith(token)
}

func (w *Workload) newClientWith(token string) *client.Client {
	w.tb.Helper()
	roots, _ := w.nodes[0].Credentials()
	return w.connect(proctest.URLs(w.nodes), clientOptions(roots, token))
}

// clientOptions make a client retry until its deadline, without a limit by the retry budget.
func clientOptions(roots *tls.Config, token string) client.Options {
	return client.Options{
		TLS:            roots,
		Token:          token,
		Timeout:        30 * time.Second,
		AttemptTimeout: attemptWait,
		MaxAttempts:    1000,
		BaseBackoff:    20 * time.Millisecond,
		MaxBackoff:     500 * time.Millisecond,
		Budget:         client.RetryBudget{Ratio: 1, Burst: 1e6, PerSecond: 1000},
		NoDiscovery:    true,
		OnWarning:      func(string) {}, // nodes that have embedders warn about each collection that uses none
	}
}

// connect makes a client that is closed with the test.
func (w *Workload) connect(urls []string, options client.Options) *client.Client {
	w.tb.Helper()
	c, err := client.New(urls, options)
	if err != nil {
		w.tb.Fatal(err)
	}
	w.tb.Cleanup(c.Close)
	return c
}

// Start starts the clients.
func (w *Workload) Start() {
	for _, one := range w.workers {
		w.wg.Go(one.run)
	}
	for _, one := range w.tenants {
		w.wg.Go(one.run)
	}
	if w.o.Large {
		w.wg.Go(w.large.run)
	}
	if m := w.models; m != nil {
		w.wg.Go(func() { m.repeat(m.write) })
		w.wg.Go(func() { m.repeat(m.search) })
	}
	var following sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	w.stopConsumers = func() {
		cancel()
		following.Wait()
	}
	w.tb.Cleanup(w.stopConsumers)
	for _, one := range w.consumers {
		following.Go(func() { one.follow(ctx) })
		w.wg.Go(one.auditRegularly)
	}
}

// Stop stops the clients after their current calls.
func (w *Workload) Stop() {
	w.stopOnce.Do(func() { close(w.stop) })
	w.wg.Wait()
}

// Finish stops the clients. Then it repeats the unfinished writes that the checks need to know the outcome
// of, for at most wait. The cluster must be healthy again.
func (w *Workload) Finish(wait time.Duration) {
	w.Stop()
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	var wg sync.WaitGroup
	for _, one := range w.workers {
		defer one.client.Close()
		wg.Go(func() { one.settle(ctx) })
	}
	for _, one := range w.tenants {
		wg.Go(func() {
			one.settle(ctx)
			one.client.Close()
		})
	}
	if w.large != nil {
		wg.Go(func() { w.large.finish(ctx) })
	}
	wg.Wait()
	// A large document pushes all earlier entries out of a short log. Logs are compared only up to the history's
	// highest index, so the history has to end with some small writes.
	const lastWrites = 20
	for i := 0; w.o.Large && i < lastWrites && ctx.Err() == nil; i++ {
		w.workers[0].write(KindPut, false)
	}
	w.Reconnect() // Client.Close leaves the connections to the balancer open
}

// Pause waits for all current calls and blocks new ones until resume.
func (w *Workload) Pause() (resume func()) {
	w.gate.Lock()
	resume = sync.OnceFunc(w.gate.Unlock)
	w.tb.Cleanup(resume) // otherwise the clients would never end
	return resume
}

// WaitWrites waits for this number of additional successful writes.
func (w *Workload) WaitWrites(more int) {
	w.tb.Helper()
	_, before, _ := w.History.Progress()
	proctest.Eventually(w.tb, fmt.Sprintf("%d more writes are acknowledged", more), func() error {
		if _, now, _ := w.History.Progress(); now-before < more {
			return fmt.Errorf("%d are", now-before)
		}
		return nil
	})
}

// liveKey returns the id of one of the documents that are in use now.
func (w *Workload) liveKey(i int) string {
	return fmt.Sprintf("r%d-%d", w.History.Now()/int64(generation), i)
}

// ReadFrom sends linearizable and bounded reads to one node, and returns a function that waits for the
// answers. Faults use it on a node that hangs, so that it must answer these reads as soon as it continues.
func (w *Workload) ReadFrom(n *proctest.Node) (wait func()) {
	const reads = 8
	var wg sync.WaitGroup
	for i := range reads {
		level := client.Linearizable()
		if i%4 == 3 {
			level = client.Bounded(boundMs * time.Millisecond)
		}
		wg.Go(func() { w.readOnce(n.URL, w.liveKey(i%liveKeys), level) })
	}
	return wg.Wait
}

func (w *Workload) readOnce(url, key string, level client.Consistency) {
	o := &Op{
		Client:  -1,
		Kind:    KindRead,
		Key:     key,
		Level:   level.Level,
		BoundMs: level.MaxStaleness.Milliseconds(),
		Call:    w.History.Now(),
	}
	ctx, cancel := context.WithTimeout(context.Background(), readWait)
	defer cancel()
	doc, meta, err := w.Admin.GetDocument(ctx, Registers, key, client.OnEndpoint(url), client.WithConsistency(level))
	if err == nil {
		o.Seen = see(doc, Registers, key)
	}
	o.Return = w.History.Now()
	o.answered(meta, err)
	w.History.Add(o)
}

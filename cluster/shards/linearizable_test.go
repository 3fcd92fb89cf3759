package shards

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// registerValue is a document as a client sees it. The zero value means that the document doesn't exist.
type registerValue struct{ text, owner string }

// clientCall is one read or write of one document, with what the client knows of its outcome.
type clientCall struct {
	client     int
	node, id   string
	write      bool
	want       registerValue // what is written; the zero value deletes the document
	replaces   bool          // the same batch deletes the document first
	outcome    command.Outcome
	unknown    bool          // the outcome of the write is unknown
	got        registerValue // of a read
	begin, end time.Duration
	note       string
}

func (c clientCall) String() string {
	what := fmt.Sprintf("reads %v", c.got)
	if c.write {
		what = fmt.Sprintf("writes %v: %v, unknown %v, replaces %v", c.want, c.outcome, c.unknown, c.replaces)
	}
	return fmt.Sprintf("%8.3f–%8.3f ms client %d at %s: %s %s %s",
		c.begin.Seconds()*1000, c.end.Seconds()*1000, c.client, c.node, c.id, what, c.note)
}

// registerModel is the sequential specification of one document: a register whose owner is fixed at creation.
var registerModel = porcupine.Model{
	Init: func() any { return registerValue{} },
	Step: func(state, input, _ any) (bool, any) {
		now, c := state.(registerValue), input.(clientCall)
		next, taken := c.want, false // taken: another owner's document has the id
		if c.replaces {
			now = registerValue{}
		}
		if now != (registerValue{}) && next != (registerValue{}) {
			taken = next.owner != "" && next.owner != now.owner
			next.owner = now.owner // an update keeps the owner
		}
		switch {
		case !c.write:
			return now == c.got, now
		case c.unknown && taken:
			return true, now
		case c.unknown:
			return true, next
		}
		switch c.outcome {
		case command.Outcome_CREATED:
			return now == registerValue{}, next
		case command.Outcome_UPDATED:
			return now != registerValue{} && !taken, next
		case command.Outcome_DELETED:
			return now != registerValue{}, registerValue{}
		case command.Outcome_DOCUMENT_NOT_FOUND, command.Outcome_COLLECTION_NOT_FOUND:
			return now == registerValue{}, now
		case command.Outcome_OWNER_CONFLICT:
			return taken, now
		}
		return false, now
	},
	DescribeOperation: func(input, _ any) string { return input.(clientCall).String() },
}

// registerWorkload runs clients that read and write the same documents, and records their history.
type registerWorkload struct {
	tb    testing.TB
	begun time.Time

	mu       sync.Mutex // guards what follows
	nodes    []*node    // the nodes that clients use
	killable []*node
	history  map[string][]clientCall // by document
	refused  map[string]string       // for each text whose write was not applied: what its client was told
	calls    int
	restarts int
}

// callsPerDocument is roughly how many calls a document gets before the clients move on to new documents. It keeps each
// history short enough to check.
const callsPerDocument = 40

// nodeHandle is a node together with its current Shards, which a restart replaces.
type nodeHandle struct {
	*node
	shards *Shards
}

// pick returns the id of a document that is in use now, and a node that serves clients.
func (r *registerWorkload) pick(random *rand.Rand) (id string, n nodeHandle) {
	r.mu.Lock()
	defer r.mu.Unlock()
	const inUse = 4
	id = fmt.Sprintf("d%d-%d", r.calls/(inUse*callsPerDocument), random.IntN(inUse))
	for _, i := range random.Perm(len(r.nodes)) {
		if n = (nodeHandle{r.nodes[i], r.nodes[i].shards}); n.serves() {
			return id, n
		}
	}
	return id, n
}

func (r *registerWorkload) add(calls ...clientCall) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range calls {
		r.history[c.id] = append(r.history[c.id], c)
		r.calls++
	}
}

// client makes calls until the context ends.
func (r *registerWorkload) client(ctx context.Context, number int, random *rand.Rand) {
	for i := 0; contract.Pause(ctx, time.Duration(random.IntN(4))*time.Millisecond); i++ {
		id, n := r.pick(random)
		c := clientCall{client: number, node: n.id, id: id, begin: time.Since(r.begun)}
		if random.IntN(5) < 2 {
			r.read(ctx, n, c, random)
			continue
		}
		c.write = true
		if random.IntN(4) > 0 {
			c.want = registerValue{fmt.Sprint(number, "-", i), []string{"", "a3", "a7", "a9"}[random.IntN(4)]}
		}
		c.replaces = c.want != registerValue{} && random.IntN(3) == 0
		both := []clientCall{c}
		if other, _ := r.pick(random); random.IntN(2) == 0 && other != id {
			c.id = other
			c.want = registerValue{fmt.Sprint(number, "-", i, "b"), []string{"", "a3", "a7", "a9"}[random.IntN(4)]}
			both = append(both, c)
		}
		r.write(ctx, n, both, random)
	}
}

func (r *registerWorkload) read(ctx context.Context, n nodeHandle, c clientCall, random *rand.Rand) {
	ctx, cancel := context.WithTimeout(ctx, clientTimeout(random))
	defer cancel()
	want := contract.Consistency{Level: contract.Linearizable}
	own, err := n.ReadView(ctx, want)
	if err != nil {
		return
	}
	v := n.shards.reads.clusterView(ctx, want, own)
	defer v.Close()
	coll, err := v.Collection("c")
	if err != nil || coll == nil {
		return // the collection is being created
	}
	var all []snippet.Document
	if random.IntN(3) == 0 {
		c.note = "in a list"
		page, err := v.Documents(ctx, coll.ID, snippet.ListQuery{Limit: snippet.MaxPage})
		if err != nil {
			return
		}
		all = page.Documents
	} else {
		d, err := v.Document(coll.ID, c.id)
		if err != nil {
			return
		}
		if d != nil {
			all = append(all, *d)
		}
	}
	c.end = time.Since(r.begun)
	found := 0
	for _, d := range all {
		if d.ID == c.id {
			found++
			c.got = registerValue{d.Title, d.Owner.ID}
			c.note += fmt.Sprintf(" %v", d)
		}
	}
	if found > 1 {
		r.tb.Errorf("%d times: %v", found, c)
	}
	r.add(c)
}

// injectFaults injects network faults and restarts nodes. It stops after a fixed number of faults, so that migrations
// complete even on a slow machine.
func (r *registerWorkload) injectFaults(ctx context.Context, random *rand.Rand) {
	for range 40 {
		contract.Pause(ctx, time.Duration(random.IntN(60))*time.Millisecond)
		if random.IntN(20) == 0 {
			r.restartNode(random)
			continue
		}
		r.mu.Lock()
		nodes := slices.Clone(r.killable)
		r.mu.Unlock()
		injectFault(nodes, random.Int32N(12), random.IntN(2) == 0)
	}
}

// restartNode stops a random node in the middle of whatever it is doing, and starts it again.
func (r *registerWorkload) restartNode(random *rand.Rand) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.killable[random.IntN(len(r.killable))]
	now, cancel := context.WithCancel(context.Background())
	cancel()
	_ = n.close(now)
	n.open()
	r.restarts++
}

// catalog returns the catalog of the first node.
func (r *registerWorkload) catalog() *command.Catalog { return r.nodes[0].state.Catalog() }

// clientTimeout returns how long a client waits. A few clients give up early.
func clientTimeout(random *rand.Rand) time.Duration {
	if random.IntN(20) == 0 {
		return time.Duration(random.IntN(50)) * time.Millisecond
	}
	return 5 * time.Second
}

// write sends the calls as one command. Half of the commands have an idempotency key, and are repeated until they get a
// result.
func (r *registerWorkload) write(ctx context.Context, n nodeHandle, calls []clientCall, random *rand.Rand) {
	c := &command.Command{}
	var mutations []*command.Mutation
	operation := make([]int, len(calls)) // the index of each call's mutation
	for i, one := range calls {
		if one.replaces {
			mutations = append(mutations, remove(one.id, true))
		}
		operation[i] = len(mutations)
		m := titled(put(one.id, "x", one.want.owner), one.want.text)
		if one.want == (registerValue{}) {
			m = remove(one.id, false)
		}
		mutations = append(mutations, m)
	}
	if len(mutations) > 1 {
		c.Op = &command.Command_Batch{Batch: &command.Batch{Mutations: mutations}}
	} else {
		c.Op = &command.Command_Mutation{Mutation: mutations[0]}
	}
	tries := 1
	if random.IntN(2) == 0 {
		tries = 20
		key := fmt.Sprint(calls[0].client, "/", calls[0].begin)
		c.Idempotency = &command.Idempotency{Key: key, RequestHash: []byte{1}, RequestId: "r"}
	}
	unknown := false
	var result *command.Result
	told := ""
	for i := 0; ; i++ {
		ctx, cancel := context.WithTimeout(ctx, clientTimeout(random))
		r, err := n.shards.ProposeFor(ctx, contract.Write{Operations: 1}, proto.CloneOf(c))
		cancel()
		told += fmt.Sprintf("\n\t%v: %v, %v", time.Now().Format(time.StampMicro), r, err)
		if err == nil && r.GetOutcome() != command.Outcome_WRITE_CONFLICT {
			result = r
			break
		}
		unknown = unknown || err != nil && contract.Outcome(err) != contract.OutcomeNotApplied
		if i == tries-1 || ctx.Err() != nil && i > 0 {
			break
		}
	}
	if result == nil && !unknown || result != nil && !result.GetOutcome().Applied() {
		r.mu.Lock()
		for _, one := range calls {
			r.refused[one.want.text] = fmt.Sprintf("%s sent %v%s", n.id, c, told)
		}
		r.mu.Unlock()
	}
	for i := range calls {
		o := &calls[i]
		o.end = time.Since(r.begun)
		switch {
		case result == nil && !unknown:
			return
		case result == nil:
			o.unknown, o.end = true, math.MaxInt64
		case len(mutations) == 1:
			o.outcome = result.GetOutcome()
		case result.GetOutcome().Applied():
			o.outcome = result.GetItems()[operation[i]].GetOutcome()
		case int(result.GetFailedOperation()) == operation[i]:
			o.outcome = result.GetOutcome()
			r.add(*o)
			return
		}
		if result.GetReplayed() {
			o.note = "replayed"
		}
	}
	if result == nil || result.GetOutcome().Applied() || len(mutations) == 1 {
		r.add(calls...)
	}
}

// formatHistory returns the calls on a document, in the order in which they began.
func (r *registerWorkload) formatHistory(id string) (text string) {
	calls := slices.Clone(r.history[id])
	slices.SortFunc(calls, func(a, b clientCall) int { return int(a.begin - b.begin) })
	for _, c := range calls {
		text += "\n\t" + c.String()
	}
	return text
}

// check returns how many documents it has checked, and the histories that are not linearizable. A history with many
// unknown outcomes may have too many possible orders to check in time.
func (r *registerWorkload) check() (checked int, wrong []string) {
	for id, calls := range r.history {
		var ops []porcupine.Operation
		for _, c := range calls {
			if told := r.refused[c.got.text]; c.got.text != "" && told != "" {
				wrong = append(wrong, fmt.Sprintf("%v, which was not applied: %s", c, told))
			}
			ops = append(ops, porcupine.Operation{
				ClientId: c.client, Input: c, Call: int64(c.begin), Return: int64(c.end),
			})
		}
		result := porcupine.CheckOperationsTimeout(registerModel, ops, 5*time.Second)
		if result != porcupine.Unknown {
			checked++
		}
		if result == porcupine.Illegal {
			wrong = append(wrong, id+" is not linearizable"+r.formatHistory(id))
		}
	}
	return checked, wrong
}

// Clients write and read the same documents while a shard joins, another is drained, nodes restart and the network
// fails. Each document's history is linearizable, and in the end each document is in at most one shard.
func TestDocumentsAreLinearizable(t *testing.T) {
	t.Parallel()
	seed := seed(t)
	r := &registerWorkload{tb: t, begun: time.Now(), history: map[string][]clientCall{}, refused: map[string]string{}}
	r.nodes = startNodes(t, Default, "b")
	r.killable = r.nodes
	ctx, stop := context.WithCancel(t.Context())
	var clients, faults sync.WaitGroup
	for i := range 5 {
		clients.Go(func() { r.client(ctx, i, rand.New(rand.NewPCG(seed, uint64(i)))) })
	}
	disturb := func(phase uint64) {
		faults.Go(func() { r.injectFaults(ctx, rand.New(rand.NewPCG(seed, phase))) })
	}
	disturb(101)
	change := func(nodes ...*node) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.nodes = nodes
	}
	first, b := r.nodes[0], r.nodes[1]
	contract.Pause(ctx, 500*time.Millisecond)
	c := startNode(t, "c", first, b)
	change(first, b, c)
	r.mu.Lock()
	r.killable = r.nodes
	r.mu.Unlock()
	eventually(t, "c has its part", func() error {
		if now := r.catalog(); migrating(now) || findShard(now, "c").GetState() != command.ShardState_ACTIVE {
			return fmt.Errorf("%v", now)
		}
		return nil
	})
	change(first, c)
	faults.Wait()
	disturb(102)
	eventually(t, "b drains", func() error {
		r.mu.Lock()
		shards := first.shards
		r.mu.Unlock()
		return shards.Drain(t.Context(), "b")
	})
	eventually(t, "b is empty", func() error {
		if now := r.catalog(); findShard(now, "b").GetState() != command.ShardState_DRAINED {
			return fmt.Errorf("%v", now)
		}
		return nil
	})
	stop()
	clients.Wait()
	faults.Wait()
	left := []*node{first, c}
	awaitNoTxns(t, append(left, b))
	for id := range r.history {
		var end clientCall
		// An abandoned write may still arrive, so poll.
		eventually(t, "one shard at most has "+id, func() (err error) {
			end, err = r.finalRead(id, append(left, b))
			return err
		})
		r.add(end)
	}
	checked, wrong := r.check()
	t.Logf("%d calls, %d restarts, %d of %d documents checked", r.calls, r.restarts, checked, len(r.history))
	if checked < len(r.history)/2 {
		t.Error("too many outcomes are unknown")
	}
	for i, text := range wrong {
		if i < 3 {
			t.Error(text)
		}
	}
}

// finalRead reads a document through the first node, and checks that exactly one shard has it if it exists, and none
// otherwise.
func (r *registerWorkload) finalRead(id string, all []*node) (c clientCall, err error) {
	c = clientCall{client: -1, id: id, node: all[0].id, begin: time.Since(r.begun)}
	v := all[0].view(contract.Linearizable)
	defer v.Close()
	coll, err := v.Collection("c")
	must(r.tb, err)
	d, err := v.Document(coll.ID, id)
	if err != nil {
		return c, err
	}
	var in []string
	for _, n := range all {
		if n.has(id) {
			in = append(in, n.id)
		}
	}
	if d != nil {
		c.got = registerValue{d.Title, d.Owner.ID}
	}
	if c.end = time.Since(r.begun); d != nil && len(in) != 1 || d == nil && len(in) > 0 {
		err = fmt.Errorf("it is in the shards of %v, and a client sees %v%s", in, c.got, r.formatHistory(id))
	}
	return c, err
}

// has reports whether the node's shard has a document.
func (n *node) has(id string) bool {
	n.tb.Helper()
	v, coll := n.collection()
	defer v.Close()
	if coll == nil {
		return false
	}
	d, err := v.Document(coll.ID, id)
	must(n.tb, err)
	return d != nil
}

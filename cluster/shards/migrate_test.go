package shards

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// stable returns the put of a document that no client changes while it migrates.
func stable(i int) *command.Mutation {
	m := put(fmt.Sprintf("s%03d", i), fmt.Sprint("text ", i), "")
	if owner := i % stableOwners; owner > 0 {
		m.GetPutDocument().Owner = &command.Owner{Type: "agent", Id: fmt.Sprint("o", owner)}
	}
	m.Collection = "stable"
	return m
}

const (
	stableDocuments = 150
	stableOwners    = 10 // including "no owner"
)

// readStable reads random documents and lists at random nodes until the context ends.
func readStable(ctx context.Context, all func() []*node) error {
	random := rand.New(rand.NewPCG(7, 8))
	for ctx.Err() == nil {
		nodes := all()
		n := nodes[random.IntN(len(nodes))]
		c := contract.Consistency{Level: contract.Linearizable}
		own, err := n.ReadView(ctx, c)
		if err != nil {
			return err
		}
		if n.shards.reads.checkServing(own) != nil { // it is joining
			own.Close()
			continue
		}
		v := n.shards.reads.clusterView(ctx, c, own)
		err = readOne(ctx, v, random)
		v.Close()
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("at %s: %w", n.id, err)
		}
	}
	return nil
}

func readOne(ctx context.Context, v View, random *rand.Rand) error {
	coll, err := v.Collection("stable")
	if err != nil || coll == nil {
		return errors.Join(err, errors.New("no collection"))
	}
	q, all := snippet.ListQuery{Limit: snippet.MaxPage}, stableDocuments
	if random.IntN(3) > 0 {
		q.Owner = snippet.Owner{Type: "agent", ID: fmt.Sprint("o", 1+random.IntN(stableOwners-1))}
		all = stableDocuments / stableOwners
	}
	page, err := v.Documents(ctx, coll.ID, q)
	if err != nil {
		return err
	}
	if len(page.Documents) != all {
		return fmt.Errorf("a list of owner %q has %d documents, not %d", q.Owner.ID, len(page.Documents), all)
	}
	listed := page.Documents[random.IntN(all)]
	if list, err := v.Snippets(ctx, coll.ID, &listed, 0, 1, false); err != nil || len(list) != 1 {
		return fmt.Errorf("the snippets of %q from a list: %v, %w", listed.ID, list, err)
	}
	i := random.IntN(stableDocuments)
	want := stable(i).GetPutDocument()
	d, err := v.Document(coll.ID, want.GetId())
	if err != nil || d == nil {
		return fmt.Errorf("document %q: %v, %w", want.GetId(), d, err)
	}
	list, err := v.Snippets(ctx, coll.ID, d, 0, 1, false)
	if err != nil || len(list) != 1 || list[0].Content != want.GetSnippets()[0].GetContent() {
		return fmt.Errorf("snippets of %q: %v, %w", want.GetId(), list, err)
	}
	return nil
}

// Two shards join and one is drained while clients write and read. All responses match those of a single shard, and in
// the end each document is in exactly one shard.
func TestMigrationUnderLoad(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	one := startNodes(t, Default)[0]
	all := startNodes(t, Default)
	for i := range stableDocuments {
		all[0].propose(stable(i))
	}
	join := func(name string) { all = append(all, startNode(t, name, all...)) }
	random := rand.New(rand.NewPCG(seed(t), 6))
	i := 0
	write := func(until string, done func(c *command.Catalog) bool) {
		t.Helper()
		ctx, stop := context.WithCancel(t.Context())
		read := make(chan error, 1)
		nodes := all
		go func() { read <- readStable(ctx, func() []*node { return nodes }) }()
		for begun, more := time.Now(), 20; more > 0; i++ {
			c := randomCommand(random)
			if random.IntN(3) == 0 {
				c.Idempotency = &command.Idempotency{Key: fmt.Sprint("k", i), RequestHash: []byte{1}, RequestId: "r"}
			}
			want := one.result(proto.CloneOf(c))
			for range 1 + random.IntN(2)*min(1, len(c.GetIdempotency().GetKey())) {
				n := nodes[random.IntN(len(nodes))]
				if !n.serves() {
					n = nodes[0]
				}
				if got := n.result(proto.CloneOf(c)); got != want {
					t.Fatalf("write %d at %s until %s: %v\nseveral shards: %s\none:            %s",
						i, n.id, until, c, got, want)
				}
			}
			if dropsCollection(c) {
				makeCollection(one, nodes[0])
			}
			if now := all[0].shards.catalog.current(); done(now) {
				more--
			} else if time.Since(begun) > time.Minute {
				t.Fatalf("not yet: %s; %v", until, now)
			}
		}
		stop()
		if err := <-read; err != nil {
			t.Error(err)
		}
		sameDocuments(t, one, nodes)
	}
	settled := func(name string, state command.ShardState) func(*command.Catalog) bool {
		return func(c *command.Catalog) bool {
			return !migrating(c) && findShard(c, name).GetState() == state && findShard(c, name) != nil
		}
	}
	join("b")
	write("b has its part", settled("b", command.ShardState_ACTIVE))
	join("c")
	write("c has its part", settled("c", command.ShardState_ACTIVE))
	drained := all[1]
	must(t, all[2].shards.Drain(t.Context(), "b"))
	all = []*node{all[0], all[2]}
	write("b is empty", settled("b", command.ShardState_DRAINED))
	if n := drained.count("c") + drained.count("stable"); n != 0 {
		t.Errorf("the drained shard has %d documents", n)
	}
}

// serves reports whether the node serves clients. A node of a joining shard doesn't.
func (n *node) serves() bool {
	n.tb.Helper()
	v, err := n.ReadView(n.tb.Context(), contract.Consistency{})
	must(n.tb, err)
	defer v.Close()
	return n.shards.reads.checkServing(v) == nil
}

// sameDocuments compares the documents of several shards with those of one.
func sameDocuments(t *testing.T, one *node, all []*node) {
	t.Helper()
	for _, name := range []string{"c", "stable"} {
		sum := 0
		for _, n := range all {
			sum += n.count(name)
		}
		want := one.count(name)
		if name == "stable" {
			want = stableDocuments
		}
		if sum != want {
			t.Errorf("collection %s: the shards have %d documents, want %d", name, sum, want)
		}
	}
	for j := range 6 {
		id := fmt.Sprint("d", j)
		want := one.read(contract.Linearizable, id)
		for _, n := range all {
			if got := n.read(contract.Linearizable, id); got != want {
				t.Errorf("%s at %s: %q, want %q", id, n.id, got, want)
			}
		}
	}
}

// count returns how many documents of a collection the node's shard has.
func (n *node) count(collection string) int {
	n.tb.Helper()
	v, err := n.ReadView(n.tb.Context(), contract.Consistency{})
	must(n.tb, err)
	defer v.Close()
	coll, err := v.Collection(collection)
	must(n.tb, err)
	if coll == nil {
		return 0
	}
	page, err := v.Documents(n.tb.Context(), coll.ID, snippet.ListQuery{Limit: snippet.MaxPage})
	must(n.tb, err)
	return len(page.Documents)
}

// Documents have migrated to a shard that a node doesn't know, and the node can't refresh its catalog. Its lists are
// complete or fail.
func TestAStaleCatalogNeverGivesAPartialList(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	for i := range stableDocuments {
		all[0].propose(stable(i))
	}
	late := all[1]
	before := late.shards.catalog.stored.Load()
	all = append(all, startNode(t, "c", all...))
	awaitBalanced(t, all)
	blocked := late.shards.o.File + ".tmp"
	// A directory that is not empty, in place of the temporary file, keeps the node from storing a new copy.
	must(t, os.MkdirAll(blocked+"/inner", 0o700))
	list := func(owner snippet.Owner, timeout time.Duration) (int, error) {
		late.shards.catalog.stored.Store(before)
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		own, err := late.ReadView(ctx, contract.Consistency{})
		must(t, err)
		v := late.shards.reads.clusterView(ctx, contract.Consistency{Level: contract.Session}, own)
		defer v.Close()
		coll, err := v.Collection("stable")
		must(t, err)
		page, err := v.Documents(ctx, coll.ID, snippet.ListQuery{Limit: snippet.MaxPage, Owner: owner})
		if err != nil {
			return 0, err
		}
		return len(page.Documents), nil
	}
	owners := []snippet.Owner{{}}
	for i := range stableOwners - 1 {
		owners = append(owners, snippet.Owner{Type: "agent", ID: fmt.Sprint("o", i+1)})
	}
	failed := 0
	for _, o := range owners {
		want := stableDocuments
		if !o.IsZero() {
			want /= stableOwners
		}
		switch n, err := list(o, 200*time.Millisecond); {
		case err != nil:
			failed++
		case n != want:
			t.Errorf("owner %q: %d documents, want %d", o.ID, n, want)
		}
	}
	if failed == 0 {
		t.Error("no documents are in the new shard")
	}
	must(t, os.Rename(blocked, blocked+".gone")) // in one step, because the node keeps trying to create its file
	if n, err := list(snippet.Owner{}, 10*time.Second); n != stableDocuments || err != nil {
		t.Errorf("with a new catalog: %d documents, %v", n, err)
	}
}

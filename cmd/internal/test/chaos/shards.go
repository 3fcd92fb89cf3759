package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// shardRun is a cluster of several shards under load, with faults of its own.
type shardRun struct {
	tb       testing.TB
	cluster  *proctest.Cluster
	network  *clusterNetwork
	balancer *balancer
	escapes  *escapes
	shards   [][]*proctest.Node // including a shard that is being drained
	nodes    []*proctest.Node   // of the shards that stay
	load     *workload.Workload
	random   *rand.Rand
	began    time.Time
	grown    int // number of shards that were added, and then drained or removed
	overlap  int // the most faults while a shard is added, and again while it is drained
}

// shardFault is a kind of fault.
type shardFault struct {
	name string
	run  func(*shardRun)
}

// shardFaults returns all kinds of faults. Each round runs them in random order.
func shardFaults() []shardFault {
	return append(shardAccidents(),
		shardFault{"grow_and_drain", (*shardRun).growAndDrain},
		shardFault{"replace_volumes", (*shardRun).replaceVolumes},
		shardFault{"lose_new_shard", (*shardRun).loseNewShard},
	)
}

// shardAccidents returns the crashes, pauses and partitions. They also strike during grow_and_drain.
func shardAccidents() []shardFault {
	return []shardFault{
		{"kill_one", func(r *shardRun) { r.crash(r.one(r.shard())) }},
		{"kill_leaders", (*shardRun).killLeaders},
		{"kill_shard", (*shardRun).killShard},
		{"pause_leader", (*shardRun).pauseLeader},
		{"cut_off", (*shardRun).cutOff},
		{"cut_shard", (*shardRun).cutShard},
		{"kill_in_write", (*shardRun).killInWrite},
	}
}

// slowdown returns the factor by which a run with shards is slowed down. With the race detector it gets less load,
// because nodes that are overloaded all the time finish no transaction that needs a whole collection.
func slowdown() float64 {
	if proctest.WithRaceDetector() {
		return 4
	}
	return 1
}

// runShards runs faults against n shards for the duration, and checks everything. It always completes the first round,
// so that even a short run has every kind of fault, however slow the machine is.
func runShards(t *testing.T, o Options, n int) {
	faults := slices.DeleteFunc(append(shardFaults(), longShardFaults(o)...), func(f shardFault) bool {
		return len(o.Faults) > 0 && !slices.Contains(o.Faults, f.name)
	})
	if len(faults) < max(1, len(o.Faults)) {
		t.Fatalf("some of these faults do not exist with shards: %v", o.Faults)
	}
	r := &shardRun{tb: t, network: newClusterNetwork(t), random: rand.New(rand.NewPCG(o.Seed, 2)), overlap: 8}
	if o.Duration < time.Minute {
		r.overlap = 2 // with 8, the first round alone can take two minutes
	}
	secure := o.secure() && !o.isDefaultRound() // so that CI has one run with TLS and one without
	r.cluster = proctest.Start(t, proctest.Options{
		Args:     commonArgs(t, o),
		TLS:      secure,
		NodeArgs: func(n *proctest.Node) []string { return append(r.network.advertise(n), "--shard", "default") },
		Tags:     []string{"failpoints"},
	})
	r.shards = [][]*proctest.Node{slices.Clone(r.cluster.Nodes)}
	for i := 1; i < n; i++ {
		r.shards = append(r.shards, r.cluster.AddShard(fmt.Sprint("s", i), 3))
	}
	r.nodes = slices.Concat(r.shards...)
	r.balancer = newBalancer(t, r.nodes...)
	r.load = workload.New(t, r.nodes, workload.Options{
		Seed: o.Seed, Clients: clients, Rate: rate / 4 / slowdown(), Pictures: o.Keep, Shards: true, Large: o.large(),
		Owners:   !o.isDefaultRound(), // their load slows migrations down
		Models:   o.changesModel(),
		Balancer: r.balancer.urlLike(r.nodes[0]),
	})
	r.escapes = &escapes{balancer: r.balancer, load: r.load}
	t.Cleanup(func() {
		if t.Failed() {
			r.cluster.Keep(o.Keep)
			err := r.load.History.Save(filepath.Join(o.Keep, "history.jsonl"))
			t.Logf("logs, data and history are in %s: %v", o.Keep, err)
		}
	})
	r.writePagedDocuments()
	r.load.Start()
	r.load.WaitWrites(5 * phaseOps) // collections can't be made while a shard is cut off
	r.began = time.Now()
	for round := 0; time.Since(r.began) < o.Duration && !t.Failed(); round++ {
		r.random.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
		for _, f := range faults {
			if round > 0 && time.Since(r.began) >= o.Duration {
				break
			}
			t.Logf("%v: %s", time.Since(r.began).Round(time.Millisecond), f.name)
			f.run(r)
			r.cluster.WaitReady()
			r.load.WaitWrites(phaseOps)
		}
	}
	r.load.Finish(settleWait)
	r.waitTxnsResolved()
	r.checkNoInternalErrors()
	verdict := r.load.Verify(r.nodes...)
	for _, c := range verdict.Checks {
		t.Logf("%6d %s", c.Looked, c.What)
	}
	t.Logf("%6d resets of feeds", verdict.Resets)
	t.Logf("TLS and tokens: %v; the balancer: %v", secure, r.escapes)
	for i, v := range append(verdict.Violations, CheckProved(verdict.Checks, o.Duration)...) {
		if i < enough {
			t.Errorf("seed %d: %s", o.Seed, v)
		}
	}
	for _, n := range r.nodes {
		n.Stop()
	}
}

func (r *shardRun) shard() []*proctest.Node { return r.shards[r.random.IntN(len(r.shards))] }

func (r *shardRun) one(among []*proctest.Node) *proctest.Node {
	return among[r.random.IntN(len(among))]
}

// holdTime returns how long a fault lasts: up to three seconds.
func (r *shardRun) holdTime() time.Duration {
	return time.Duration(r.random.IntN(3000)) * time.Millisecond
}

func (r *shardRun) hold() { time.Sleep(r.holdTime()) }

func (r *shardRun) crash(nodes ...*proctest.Node) {
	for _, n := range nodes {
		n.Signal(syscall.SIGKILL)
	}
	for _, n := range nodes {
		_ = n.Wait()
	}
	r.hold()
	for _, n := range nodes {
		n.Start()
	}
}

func (r *shardRun) killLeaders() {
	var leaders []*proctest.Node
	for _, nodes := range r.shards {
		leaders = append(leaders, r.cluster.LeaderOf(nodes))
	}
	r.crash(leaders...)
}

// killShard leaves one shard without a quorum, or with no node at all. The other shards must keep accepting writes.
func (r *shardRun) killShard() {
	nodes := slices.Clone(r.shard())
	if len(nodes) > 2 && r.random.IntN(2) == 0 {
		nodes = slices.Delete(nodes, 0, 1)
	}
	for _, n := range nodes {
		n.Signal(syscall.SIGKILL)
	}
	for _, n := range nodes {
		_ = n.Wait()
	}
	r.load.WaitWrites(phaseOps)
	r.hold()
	for _, n := range nodes {
		n.Start()
	}
}

func (r *shardRun) pauseLeader() {
	n := r.cluster.LeaderOf(r.shard())
	n.Signal(syscall.SIGSTOP)
	r.load.WaitWrites(phaseOps)
	r.hold()
	n.Signal(syscall.SIGCONT)
}

// cutOff partitions one node, often a leader, from all others.
func (r *shardRun) cutOff() {
	nodes := r.shard()
	n := r.one(nodes)
	if r.random.IntN(2) == 0 {
		n = r.cluster.LeaderOf(nodes)
	}
	defer r.network.Heal()
	cut := func() {
		r.network.isolate(n)
		r.load.WaitWrites(phaseOps)
	}
	if len(nodes) == 1 { // the shard is left without a majority, so a client may wait for it wherever it is connected
		cut()
		r.hold()
		return
	}
	if err := r.escapes.isolate(n, r.holdTime(), cut); err != nil {
		r.tb.Errorf("progress: %v", err)
	}
}

// cutShard partitions one shard from the other shards.
func (r *shardRun) cutShard() {
	r.network.isolate(r.shard()...)
	r.load.WaitWrites(phaseOps)
	r.hold()
	r.network.Heal()
}

// killInWrite kills a node at a random step of a cross-shard transaction (two-phase commit).
func (r *shardRun) killInWrite() {
	points := slices.DeleteFunc(failpoint.Names(), func(name failpoint.Name) bool {
		return !strings.HasPrefix(string(name), "txn.") && !strings.HasPrefix(string(name), "part.")
	})
	slices.Sort(points)
	point := points[r.random.IntN(len(points))]
	n := r.one(r.nodes)
	n.Arm(fmt.Sprintf("%s=kill@%d", point, 1+r.random.IntN(5)))
	proctest.Eventually(r.tb, fmt.Sprintf("%s dies at %s", n.ID, point), func() error {
		if n.Running() {
			return errors.New("it is running")
		}
		return nil
	})
	n.Arm("")
	r.hold()
	n.Start()
}

// growAndDrain adds a shard and then drains it. Other faults run meanwhile, and may hit the new shard's node.
func (r *shardRun) growAndDrain() {
	defer r.load.AllowResets()()
	r.grown++
	name := fmt.Sprint("g", r.grown)
	var added []*proctest.Node
	r.pageAcross(func() {
		added = r.cluster.StartShard(name, 1)
		r.balancer.addNode(added[0])
		r.awaitWithFaults(name+" has its slots", func() error { return r.cluster.CheckJoined(name) })
	})
	r.cluster.WaitReady()
	r.load.WaitWrites(phaseOps)
	added[0].Must(http.StatusNoContent, http.MethodPost, "/v1/cluster/shards/"+name+"/drain", nil, nil)
	r.shards = append(r.shards, added)
	drained := func() error {
		status, err := r.shards[0][0].Status()
		if err != nil {
			return err
		}
		for _, s := range status.Shards {
			if s.Name == name && s.State != wire.ShardDrained {
				return fmt.Errorf("%+v", s)
			}
		}
		return nil
	}
	r.awaitWithFaults(name+" is drained", drained)
	r.shards = r.shards[:len(r.shards)-1]
	r.balancer.remove(added[0].HTTPAddr)
	added[0].Kill()
}

// awaitWithFaults injects random faults until check returns nil. It injects at most r.overlap faults, because slots
// can't finish moving while a node keeps dying. The timeout for check starts after the last fault.
func (r *shardRun) awaitWithFaults(what string, check func() error) {
	const pause = 1500 * time.Millisecond
	for range r.overlap {
		if proctest.Until(pause, check) == nil {
			return
		}
		others := shardAccidents()
		f := others[r.random.IntN(len(others))]
		r.tb.Logf("  meanwhile: %s", f.name)
		f.run(r)
	}
	// A migration copies all idempotency keys, whose number grows with the run.
	wait := time.Duration(slowdown()) * (proctest.Timeout + time.Since(r.began)/10)
	if err := proctest.Until(wait, check); err != nil {
		r.tb.Fatalf("%s: not after %v: %v", what, wait, err)
	}
}

// waitTxnsResolved waits until no shard has a prepared part or a commit record of a cross-shard transaction.
func (r *shardRun) waitTxnsResolved() {
	proctest.Eventually(r.tb, "all cross-shard transactions are resolved", func() error {
		for _, n := range r.nodes {
			status, err := n.Status()
			if err != nil {
				return err
			}
			response, err := n.Do(context.Background(), http.MethodGet, "/metrics", nil)
			if err != nil {
				return err
			}
			wait := response.Metric(fmt.Sprintf("snipdb_shards_joint_wait_seconds{group=%q}", status.Shard))
			if wait != 0 {
				return fmt.Errorf("a transaction has been unresolved at %s for %v s", n.ID, wait)
			}
		}
		return nil
	})
}

package chaos

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The limits of a run.
const (
	// After a fault, a write must succeed within recoverWait, and all nodes must have caught up within
	// wholeWait. Both are long, because the machine may be busy.
	recoverWait = 60 * time.Second
	wholeWait   = 60 * time.Second
	// commandWait is the timeout of an operator's command in a long run or in a run with shards. The slowest command is
	// a purge, which rewrites all data under load. That takes minutes late in a soak. A purge also waits for up to 3
	// minutes for a read view in another shard, if the request to release the view was lost.
	commandWait = 6 * time.Minute
	// A phase is a fault and the calm after it. phaseOps calls must succeed in it, and phaseRate per second
	// of the calm.
	phaseOps  = 10
	phaseRate = 5.0

	maxLag     = 200                    // entries that a node may be behind and still counts as caught up
	sampleEach = 400 * time.Millisecond // how often the leader is recorded
	growing    = 10 * time.Minute       // runs of this duration get a large state
	enough     = 50                     // violations that end a run
	reportEach = time.Minute            // how often the progress is logged

	// A soak has a quiet phase after each quietAfter faults.
	quietAfter = 5
	quietFor   = 15 * time.Second

	// The load. Many clients wait for nodes that can't answer, so they make only 150 to 250 calls per second.
	clients = 36
	rate    = 280
	// raceRate replaces rate if the servers have the race detector. On two cores they then serve only 60 calls per
	// second, and no time would be left for large documents or for catching up.
	raceRate = 35
)

// Options configure a run.
type Options struct {
	Seed     uint64
	Duration time.Duration
	Faults   []string // the kinds of faults; none means all that are possible
	Disks    bool     // give each node a disk of its own, if possible
	// Soak adds quiet phases. In them the resources of two processes that no fault ends are recorded.
	Soak bool
	Keep string // the folder for the history and data of a failed run
}

// secure reports whether the run uses TLS and tokens, as every other seed does.
func (o Options) secure() bool { return o.Seed%2 == 0 }

// large reports whether the clients also write documents that are larger than a log entry, as with half of the seeds.
// Such a run keeps more log, and so installs fewer snapshots.
func (o Options) large() bool { return o.Seed%4 < 2 }

// voters is how many voters the cluster has: five in every third run that isn't short.
func (o Options) voters() int {
	if o.Seed%3 == 0 && o.Duration >= time.Minute {
		return 5
	}
	return 3
}

// isDefaultRound reports whether the run is short and names no faults, as in CI. With shards, such a run leaves out
// what takes long.
func (o Options) isDefaultRound() bool { return o.Duration < time.Minute && len(o.Faults) == 0 }

// Run is a cluster under load with faults.
type Run struct {
	tb       testing.TB
	o        Options
	network  *clusterNetwork
	balancer *balancer
	escapes  *escapes
	cluster  *proctest.Cluster
	nodes    []*proctest.Node // the voters and the learner
	voters   []*proctest.Node
	spared   []*proctest.Node // the nodes that no fault kills during a soak
	extra    *proctest.Node   // is added and removed by a fault
	other    *proctest.Node   // a cluster of its own
	disks    map[string]*proctest.Disk
	tags     []string

	load    *workload.Workload
	verdict *workload.Verdict
	figures Figures
	fresh   Held              // the resources of a process before there is any load
	samples map[string][]Held // of the spared nodes
	stuck   error             // why the run was given up

	clockJumps int               // how often all clocks were set 30 hours ahead
	excused    map[string]string // nodes that may exit by themselves, with the reason

	mu         sync.Mutex // guards what follows
	violations []workload.Violation
	events     []string
	reigns     []Reign
	log        *Book[Entry]
	hashes     *Book[wire.HashPoint]
	verified   uint64 // the highest index at which a node has scanned its state at the end
}

// smallLimits returns flags with which nodes take and install snapshots all the time. The seed decides how
// much log is kept.
func smallLimits(o Options) []string {
	trailing := []string{"16KiB", "64KiB", "256KiB"}[o.Seed%3]
	return []string{
		"--snapshot-log-bytes", "64KiB", "--trailing-log-bytes", trailing,
		"--tick-interval", "1s", "--log-write-limit", writeLimit.String(),
	}
}

// commonArgs returns the flags of all nodes, and starts the model server if they need it.
func commonArgs(tb testing.TB, o Options) []string {
	if o.changesModel() {
		return append(smallLimits(o), workload.ServeModels(tb)...)
	}
	return smallLimits(o)
}

// offeredRate returns the calls per second of all clients together.
func offeredRate() float64 {
	if proctest.WithRaceDetector() {
		return raceRate
	}
	return rate
}

// Start starts the processes behind their proxies.
func Start(tb testing.TB, o Options) *Run {
	tb.Helper()
	disks := proctest.DisksWork()
	if err := checkFaults(o.Faults, disks); err != nil {
		tb.Fatal(err)
	}
	if disks != nil && o.Disks {
		tb.Logf("without disk faults: %v", disks)
		o.Disks = false
	}
	r := &Run{
		tb:      tb,
		o:       o,
		disks:   map[string]*proctest.Disk{},
		excused: map[string]string{},
		samples: map[string][]Held{},
		tags:    []string{"failpoints"},
		log:     newBook[Entry]("equal_logs"),
		hashes:  newBook[wire.HashPoint]("equal_hash"),
	}
	r.network = newClusterNetwork(tb)
	r.cluster = proctest.Start(tb, proctest.Options{
		Nodes:    o.voters(),
		Args:     commonArgs(tb, o),
		TLS:      o.secure(),
		NodeArgs: r.nodeArgs,
		Tags:     r.tags,
	})
	r.voters = slices.Clone(r.cluster.Nodes)
	learner := r.cluster.AddNode("l1", "--learner")
	learner.Start()
	learner.WaitReady()
	r.nodes = append(slices.Clone(r.voters), learner)
	r.spared = []*proctest.Node{r.voters[0], learner}
	r.extra = r.cluster.AddNode("x1")
	r.other = r.cluster.LoneNode("o1")
	r.balancer = newBalancer(tb, r.nodes...)
	tb.Cleanup(r.keep) // runs after the clients' cleanup
	r.load = workload.New(tb, r.nodes, workload.Options{
		Seed:     o.Seed,
		Clients:  clients,
		Rate:     offeredRate(),
		Balancer: r.balancer.urlLike(learner),
		Owners:   true,
		Pictures: o.Keep,
		Large:    o.large(),
		Models:   o.changesModel(),
	})
	r.escapes = &escapes{balancer: r.balancer, load: r.load}
	r.fresh = r.freshest()
	return r
}

// freshest returns the largest resources of any node before there is any load.
func (r *Run) freshest() Held {
	most := Held{}
	for _, n := range r.nodes {
		h, err := r.held(n)
		if err != nil {
			r.tb.Fatalf("the resources of %s: %v", n.ID, err)
		}
		for what, count := range h {
			most[what] = max(most[what], count)
		}
	}
	return most
}

// can reports whether this run has what a fault needs.
func (r *Run) can(what need) bool {
	switch what {
	case ownDisks:
		return r.o.Disks
	case longRun:
		return r.o.Duration >= time.Minute
	case noSoak:
		return !r.o.Soak
	}
	return true
}

// nodeArgs gives a node its disk and its proxies.
func (r *Run) nodeArgs(n *proctest.Node) []string {
	args := r.network.advertise(n)
	if !r.o.Disks {
		return args
	}
	disk := proctest.NewDisk(r.tb, n.ID, diskBytes)
	r.disks[n.ID] = disk
	n.Dir = filepath.Join(disk.Dir, "data")
	return append(args, "--disk-low-bytes", fmt.Sprint(lowBytes))
}

// note records an event of the run.
func (r *Run) note(format string, args ...any) {
	at := time.Duration(r.load.History.Now()).Seconds()
	line := fmt.Sprintf("%8.3fs  %s", at, fmt.Sprintf(format, args...))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events = append(r.events, line)
}

func (r *Run) violate(checker, key, format string, args ...any) {
	var found workload.Violations
	found.Add(checker, key, format, args...)
	r.found(found...)
}

// found records violations.
func (r *Run) found(violations ...workload.Violation) {
	for _, v := range violations {
		r.note("VIOLATION %s", v)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.violations = append(r.violations, violations...)
}

// count returns the number of violations so far.
func (r *Run) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.violations)
}

// leader waits for a leader.
func (r *Run) leader() *proctest.Node { return r.cluster.Leader() }

// Result returns the violations as an error.
func (r *Run) Result() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.violations) == 0 {
		return nil
	}
	const show = 20
	var text strings.Builder
	fmt.Fprintf(&text, "%d violations", len(r.violations))
	for _, v := range r.violations[:min(show, len(r.violations))] {
		fmt.Fprintf(&text, "\n  %s", v)
	}
	return errors.New(text.String())
}

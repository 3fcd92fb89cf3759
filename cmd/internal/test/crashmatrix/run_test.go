package crashmatrix

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
	"github.com/snipdb/snipdb/storage/failpoint"
)

const (
	// scratchID is a node that joins at the end and replays everything. Its clock is more than a day ahead,
	// which is longer than idempotency keys are kept: the state must not depend on the node's clock.
	scratchID      = "scratch"
	scratchAheadMs = 25 * 60 * 60 * 1000

	// finishWait bounds the writes that are in progress when the clients stop.
	finishWait = 30 * time.Second

	// mixer is the second half of each seed. With 0, similar seeds start with the same numbers.
	mixer = 0x9e3779b97f4a7c15
)

// crash is one row in progress.
type crash struct {
	*proctest.Cluster
	t      *testing.T
	dir    string // for the copy of the data directory, and for the data of a failed row
	load   *workload.Workload
	resume func() // continues the clients that wait for the dead node
	result *result
	disks  map[string]*proctest.Disk // by node; nil: no power cuts
}

// result is what happened in a row.
type result struct {
	row
	table   table // that the row is of
	seed    uint64
	started time.Time
	hit     int
	node    string
	plan    string // what the next start would do, according to inspect
	restart time.Duration
	took    time.Duration
	passed  bool

	writes  int // acknowledged
	checked int // calls and documents that the checkers looked at
	kills   int // killed processes
	cuts    int // nodes that lost power
	rebuilt int // states that were compared with a replay of snapshot and log
	digests int // replays to the same index whose results were compared
}

// newCrash prepares one row.
func newCrash(t *testing.T, s settings, r *result) *crash {
	t.Helper()
	r.hit = max(r.at, 1)
	if r.within > 1 {
		r.hit += rand.New(rand.NewPCG(r.seed, mixer)).IntN(r.within)
	}
	dir := filepath.Join(s.keep, r.name())
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return &crash{t: t, dir: dir, result: r, resume: func() {}}
}

// run runs one row.
func run(t *testing.T, s settings, r *result) {
	c := newCrash(t, s, r)
	defer c.keep(s)
	dead := c.crash()
	c.examine(dead)
	if r.drive.moved {
		c.move(dead)
	}
	c.restart(dead)
	c.verify()
}

// start starts the cluster.
func (c *crash) start() {
	d := c.result.drive
	if d.models {
		d.args = append(workload.ServeModels(c.t), d.args...)
	}
	c.Cluster = proctest.Start(c.t, proctest.Options{
		Nodes:   d.nodes,
		Args:    d.args,
		Tags:    []string{"failpoints"},
		NodeEnv: c.environment,
		NoWait:  d.former > 0,
	})
}

// crash starts the cluster with its load and kills a node.
func (c *crash) crash() *proctest.Node {
	c.start()
	if former := c.result.drive.former; former > 0 {
		return c.fall(c.Nodes[former-1], c.result.point)
	}
	c.begin()
	c.load.WaitWrites(60)
	return c.result.drive.kill(c)
}

// begin starts the load.
func (c *crash) begin() {
	mix := c.result.drive.mix
	if mix == nil {
		mix = workload.OnceHeavy
	}
	c.load = workload.New(c.t, c.Nodes, workload.Options{
		Seed:     c.result.seed,
		Patience: 3 * time.Second, // one node is dead for most of the row
		Mix:      mix,
		Pictures: c.dir,
		Models:   c.result.drive.models,
	})
	if prepare := c.result.drive.prepare; prepare != nil {
		prepare(c)
	}
	c.load.Start()
}

// environment prepares a new node: its disk, its failpoint values, and where it is killed if that is while
// the cluster forms.
func (c *crash) environment(n *proctest.Node) []string {
	if former := c.result.drive.former; former > 0 && n.ID == fmt.Sprintf("n%d", former) {
		c.arm(n, c.result.point, c.result.hit)
	}
	if c.disks != nil {
		c.disks[n.ID] = proctest.NewDisk(c.t, n.ID, diskBytes, diskOptions...)
		n.Dir = filepath.Join(c.disks[n.ID].Dir, "data")
	}
	values := c.result.drive.values
	if n.ID == scratchID {
		values += fmt.Sprintf(",%s=set(%d)", failpoint.ClockOffset, scratchAheadMs)
	}
	return []string{"SNIPDB_FAILPOINTS=" + values}
}

func (c *crash) arm(n *proctest.Node, point failpoint.Name, hit int) {
	c.t.Helper()
	n.Arm(fmt.Sprintf("%s=kill@%d", point, hit))
}

// violate fails the row. cmd/internal/test/mutants reads the name of the checker.
func (c *crash) violate(checker, format string, args ...any) {
	c.t.Helper()
	c.t.Errorf("violation %s: %s", checker, fmt.Sprintf(format, args...))
}

var fallLine = regexp.MustCompile(`failpoint (\S+): kill at hit (\d+)`)

// noteFall checks in the log of a dead node that it was killed at the point.
func (c *crash) noteFall(n *proctest.Node, point failpoint.Name) {
	c.t.Helper()
	err := n.Wait()
	falls := fallLine.FindAllStringSubmatch(n.Log(), -1)
	if len(falls) == 0 || falls[len(falls)-1][1] != string(point) {
		c.t.Fatalf("%s ended (%v), but not at %s: %v", n.ID, err, point, falls)
	}
	c.result.kills++
	if point == c.result.point {
		c.result.node = n.ID
		c.result.hit, _ = strconv.Atoi(falls[len(falls)-1][2])
	}
}

// restart starts the node again and lets the load go on with it.
func (c *crash) restart(dead *proctest.Node) {
	start := time.Now()
	dead.Start()
	dead.WaitReady()
	c.result.restart = time.Since(start)
	c.WaitReady()
	c.resume()
	if c.load == nil {
		c.begin()
	}
	c.load.WaitWrites(60)
	c.load.Finish(finishWait)
	_, c.result.writes, _ = c.load.History.Progress()
}

// verify adds a node that replays everything. Then it checks what the clients saw, the state of all nodes,
// and their data directories.
func (c *crash) verify() {
	scratch := c.AddNode(scratchID, "--learner")
	scratch.Start()
	scratch.WaitReady()
	verdict := c.load.Verify(c.Nodes...)
	for _, v := range verdict.Violations {
		c.violate(v.Checker, "%s %s", v.Key, v.Detail)
	}
	for _, check := range verdict.Checks {
		c.result.checked += check.Looked
	}
	c.checkStopped()
}

// keep removes the folder of a row that passed. For a failed one it keeps everything and logs how to repeat
// it.
func (c *crash) keep(s settings) {
	r := c.result
	r.took = time.Since(r.started)
	r.passed = !c.t.Failed()
	if r.passed && !s.always {
		_ = os.RemoveAll(c.dir)
		return
	}
	if c.Cluster != nil {
		c.Cluster.Keep(c.dir)
	}
	if c.load != nil {
		if err := c.load.History.Save(filepath.Join(c.dir, "history.jsonl")); err != nil {
			c.t.Log(err)
		}
	}
	c.t.Logf("history, logs and data are in %s; to repeat:\n  %s", c.dir, r.table.repeat(r.name(), s.seed))
}

// report returns the table and the totals of a run.
func report(results []*result, seed uint64, took time.Duration) string {
	var (
		text   strings.Builder
		total  result
		passed int
		points = map[failpoint.Name]bool{}
	)
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "point\tdrive\tafter\tnode\thit\tinspect\trestart\twrites\ttook\tverdict")
	for _, r := range results {
		verdict := "FAILED"
		if r.passed {
			verdict = "ok"
			passed++
			points[r.point] = true
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%s\t%v\t%d\t%v\t%s\n",
			cmp.Or(string(r.point), "-"), r.drive.name, cmp.Or(string(r.before), "-"), cmp.Or(r.node, "-"),
			r.hit, cmp.Or(r.plan, "-"), r.restart.Round(10*time.Millisecond), r.writes,
			r.took.Round(100*time.Millisecond), verdict)
		total.writes += r.writes
		total.checked += r.checked
		total.kills += r.kills
		total.cuts += r.cuts
		total.rebuilt += r.rebuilt
		total.digests += r.digests
	}
	_ = w.Flush()
	delete(points, "")
	fmt.Fprintf(&text, "seed %d: %d of %d rows passed, %d of %d points fired, %d kills, %d power cuts, in %v\n",
		seed, passed, len(results), len(points), len(failpoint.Names()), total.kills, total.cuts, took.Round(time.Second))
	fmt.Fprintf(&text, "%d writes acknowledged, %d calls and documents checked, %d states compared with a replay, "+
		"%d with each other\n",
		total.writes, total.checked, total.rebuilt, total.digests)
	return text.String()
}

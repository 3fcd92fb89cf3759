package crashmatrix

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// drive brings a node to a point.
type drive struct {
	name  string
	nodes int
	args  []string
	// values are set on every node, from the start.
	values string
	// former is the number of the node that is killed while the cluster forms, from 1.
	former int
	// wipe empties the node's directory while it is down.
	wipe bool
	// noSnapshot means that the node has no snapshot when it dies. The replay check after the crash is skipped, because
	// it needs a snapshot.
	noSnapshot bool
	// still pauses the clients until the node is ready again. Otherwise the leader may truncate its log again
	// and send another snapshot, which repairs whatever the crash broke.
	still bool
	// moved transfers the leadership before the dead node starts. The old leader would send its snapshot
	// again, which repairs everything too. A new leader trusts what the node says about its log.
	moved bool
	// mix is what the clients do; nil means workload.OnceHeavy.
	mix workload.Mix
	// models adds a collection whose model can be changed.
	models bool
	// prepare runs before the load starts. It may be nil.
	prepare func(c *crash)
	// kill brings a node to the point under load, and returns it when it is dead.
	kill func(c *crash) *proctest.Node
}

// With wholeLog the log is never truncated, and a new node replays all of it. With smallLog the nodes take
// snapshots all the time, and a new node needs one.
var (
	wholeLog = []string{"--tick-interval", "400ms"}
	smallLog = []string{
		"--tick-interval", "400ms",
		"--snapshot-log-bytes", "64KiB", "--trailing-log-bytes", "16KiB",
	}
)

// smallFiles gives the log many files, which are used again or removed.
const smallFiles = string(failpoint.LogFileBytes) + "=set(65536)"

// shortRests makes a node shrink its log about once a second. The checks are so close together that even a node under
// load counts as at rest.
const shortRests = string(failpoint.UpkeepInterval) + "=set(50000000)," + string(failpoint.RestWaste) + "=set(1)"

var (
	leaderRests   = drive{name: "leader-rests", nodes: 3, args: wholeLog, values: shortRests, kill: killLeader}
	followerRests = drive{name: "follower-rests", nodes: 3, args: wholeLog, values: shortRests, kill: killFollower}
	aloneRests    = drive{name: "single-node-rests", nodes: 1, args: wholeLog, values: shortRests, kill: killLeader}
)

var (
	formFirst         = drive{name: "first-node-forms-cluster", nodes: 3, args: wholeLog, former: 1}
	formAlone         = drive{name: "single-node-forms-cluster", nodes: 1, args: wholeLog, former: 1}
	formSecond        = drive{name: "second-node-forms-cluster", nodes: 3, args: wholeLog, former: 2}
	leaderUnderLoad   = drive{name: "leader", nodes: 3, args: wholeLog, kill: killLeader}
	followerUnderLoad = drive{name: "follower", nodes: 3, args: wholeLog, kill: killFollower}
	aloneUnderLoad    = drive{name: "single-node", nodes: 1, args: wholeLog, kill: killLeader}
	aloneTrims        = drive{name: "single-node-that-trims", nodes: 1, args: wholeLog, mix: workload.Trims, kill: killAgain}
	leaderSnapshots   = drive{name: "leader-with-snapshots", nodes: 3, args: smallLog, kill: killLeader}
	followerSnapshots = drive{name: "follower-with-snapshots", nodes: 3, args: smallLog, kill: killFollower}
	aloneSnapshots    = drive{name: "single-node-with-snapshots", nodes: 1, args: smallLog, kill: killLeader}
	expiring          = drive{name: "follower-with-full-idempotency", nodes: 3, args: wholeLog,
		values: fmt.Sprintf("%s=set(%d)", failpoint.ExpireMaxRows, keptKeys), prepare: fillKeys, kill: killExpiring}
	leaderLogFiles = drive{name: "leader-with-log-files", nodes: 3, args: smallLog,
		values: smallFiles, kill: killLeader}
	followerLogFiles = drive{name: "follower-with-log-files", nodes: 3, args: smallLog,
		values: smallFiles, kill: killFollower}
	leaderPurges   = drive{name: "leader-purges", nodes: 3, args: smallLog, kill: killPurgingLeader}
	followerPurges = drive{name: "follower-purges", nodes: 3, args: smallLog, kill: killPurgingFollower}
	// Segments so small that some are merged.
	leaderIndexes    = drive{name: "leader-with-small-segments", nodes: 3, args: wholeLog, values: string(failpoint.WordsSnippets) + "=set(40)", kill: killLeader}
	followerIndexes  = drive{name: "follower-with-small-segments", nodes: 3, args: smallLog, values: string(failpoint.WordsSnippets) + "=set(40)", kill: killFollower}
	election         = drive{name: "election", nodes: 3, args: wholeLog, kill: killInElection}
	install          = drive{name: "install", nodes: 3, args: smallLog, still: true, kill: killInInstall}
	installIntoWiped = drive{name: "install-into-empty", nodes: 3, args: smallLog, wipe: true, kill: killInInstall}
	installThenMoved = drive{name: "install-then-another-leads", nodes: 3, args: smallLog, still: true, moved: true, kill: killInInstall}
	installTwice     = drive{name: "recovery", nodes: 3, args: smallLog, still: true, moved: true, kill: killInRecovery}
	lostSnapshot     = drive{name: "start-without-snapshot", nodes: 3, args: smallLog, noSnapshot: true,
		kill: killWithoutSnapshot}
	joining  = drive{name: "join", nodes: 3, args: wholeLog, kill: killJoiner}
	takingIn = drive{name: "leader-takes-in", nodes: 3, args: wholeLog, kill: killTakingIn}
	stopping = drive{name: "leader-stops", nodes: 3, args: wholeLog, kill: killStopping}

	leaderChangesModel = drive{name: "leader-changes-model", nodes: 3, args: wholeLog, models: true,
		kill: func(c *crash) *proctest.Node { return killInModelChange(c, c.Leader()) }}
	followerChangesModel = drive{name: "follower-changes-model", nodes: 3, args: wholeLog, models: true,
		kill: func(c *crash) *proctest.Node { return killInModelChange(c, c.Followers()[0]) }}
)

// fall waits until the node was killed at the point.
func (c *crash) fall(n *proctest.Node, point failpoint.Name) *proctest.Node {
	c.t.Helper()
	proctest.Eventually(c.t, fmt.Sprintf("%s dies at %s", n.ID, point), func() error {
		if n.Running() {
			return errors.New("it is running")
		}
		return nil
	})
	n.Arm("")
	c.noteFall(n, point)
	return n
}

// killLeader arms the leader, under load.
func killLeader(c *crash) *proctest.Node {
	n := c.Leader()
	c.arm(n, c.result.point, c.result.hit)
	return c.fall(n, c.result.point)
}

// kills is how often killAgain kills.
const kills = 3

// killAgain kills the leader several times, at different moments. Some entries,
// such as a Tick or a creation with a key, do not show whether they were applied
// twice.
func killAgain(c *crash) *proctest.Node {
	random := rand.New(rand.NewPCG(c.result.seed, mixer+1))
	for range kills - 1 {
		n := killLeader(c)
		c.examine(n)
		n.Start()
		n.WaitReady()
		c.load.WaitWrites(60)
		c.result.hit = 1 + random.IntN(max(c.result.within, 1))
	}
	return killLeader(c)
}

func killFollower(c *crash) *proctest.Node {
	n := c.Followers()[0]
	c.arm(n, c.result.point, c.result.hit)
	return c.fall(n, c.result.point)
}

// killInPurge starts a purge, in which the chosen node dies. That node coordinates it, so the purge doesn't outlast it.
func killInPurge(c *crash, n *proctest.Node) *proctest.Node {
	c.arm(n, c.result.point, c.result.hit)
	// The node may die before it has responded.
	_, _ = n.Do(c.t.Context(), http.MethodPost, "/v1/cluster/purge", nil)
	return c.fall(n, c.result.point)
}

func killPurgingLeader(c *crash) *proctest.Node   { return killInPurge(c, c.Leader()) }
func killPurgingFollower(c *crash) *proctest.Node { return killInPurge(c, c.Followers()[0]) }

// killInModelChange arms the failpoint on n, and begins a change of the embedding model, during which n dies.
func killInModelChange(c *crash, n *proctest.Node) *proctest.Node {
	c.arm(n, c.result.point, c.result.hit)
	if err := c.load.Models().Change(); err != nil {
		c.t.Fatal(err)
	}
	return c.fall(n, c.result.point)
}

// keptKeys is the number of idempotency keys that the nodes keep while a row tests their expiry. A retry with an
// evicted key is applied twice, so this must be far more than the load writes before a retry succeeds.
const keptKeys = 10_000

// fillKeys stores as many idempotency keys as the nodes keep. Each keyed write of the load then evicts one of these
// keys, with which nobody retries.
func fillKeys(c *crash) {
	const concurrency = 64
	if _, _, err := c.load.Admin.PutCollection(c.t.Context(), "filler", wire.CollectionInput{}); err != nil {
		c.t.Fatal(err)
	}
	var group errgroup.Group
	group.SetLimit(concurrency)
	for i := range keptKeys {
		group.Go(func() error {
			// A refusal is stored under its key as well, and leaves no document for the checkers to find.
			key := client.IdempotencyKey(strconv.Itoa(i))
			_, err := c.load.Admin.DeleteDocument(c.t.Context(), "filler", "missing", key)
			if client.IsNotFound(err) {
				return nil
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		c.t.Fatal(err)
	}
	proctest.Eventually(c.t, "the leader has stored the keys", func() error {
		if stored := c.Leader().Metric(`snipdb_fsm_idempotency_stored_total{group="default"}`); stored < keptKeys {
			return fmt.Errorf("it has %.0f of %d", stored, keptKeys)
		}
		return nil
	})
}

// killExpiring lets the load evict many keys before it kills a follower.
func killExpiring(c *crash) *proctest.Node {
	c.load.WaitWrites(600)
	return killFollower(c)
}

// killInElection kills the leader, so that the others vote and one of them dies.
// The old leader comes back to complete the quorum.
func killInElection(c *crash) *proctest.Node {
	leader := c.Leader()
	armed := c.Others(leader)
	for _, n := range armed {
		c.arm(n, c.result.point, c.result.hit)
	}
	leader.Kill()
	var dead *proctest.Node
	proctest.Eventually(c.t, "a voter dies", func() error {
		for _, n := range armed {
			if !n.Running() {
				dead = n
				return nil
			}
		}
		return errors.New("both are running")
	})
	// The other one may die as well.
	for _, n := range armed {
		n.Arm("")
	}
	c.noteFall(dead, c.result.point)
	leader.Start()
	for _, n := range armed {
		if n != dead && !n.Running() {
			n.Start()
		}
	}
	return dead
}

// away stops a follower until the others' logs are truncated beyond its own.
func (c *crash) away() *proctest.Node {
	n := c.Followers()[0]
	self, err := n.Self()
	if err != nil {
		c.t.Fatal(err)
	}
	n.Kill()
	proctest.Eventually(c.t, "the logs are truncated", func() error {
		for _, other := range c.Others(n) {
			now, err := other.Self()
			if err != nil {
				return err
			}
			if now.FirstLogIndex <= self.LastLogIndex+50 {
				return fmt.Errorf("the log of %s begins at %d, %s had up to %d",
					other.ID, now.FirstLogIndex, n.ID, self.LastLogIndex)
			}
		}
		return nil
	})
	if c.result.drive.wipe {
		n.Wipe()
	}
	if c.result.drive.still {
		c.resume = c.load.Pause()
	}
	return n
}

// killWithoutSnapshot stops a follower, deletes its snapshots and restarts it. The follower dies while it takes a
// replacement snapshot at startup.
func killWithoutSnapshot(c *crash) *proctest.Node {
	n := c.Followers()[0]
	proctest.Eventually(c.t, "the log is truncated", func() error {
		self, err := n.Self()
		if err == nil && self.FirstLogIndex <= 1 {
			return errors.New("it is whole")
		}
		return err
	})
	n.Stop()
	if err := os.RemoveAll(filepath.Join(n.Dir, "snapshots")); err != nil {
		c.t.Fatal(err)
	}
	c.arm(n, c.result.point, c.result.hit)
	n.Start()
	return c.fall(n, c.result.point)
}

func killInInstall(c *crash) *proctest.Node {
	n := c.away()
	c.arm(n, c.result.point, c.result.hit)
	n.Start()
	return c.fall(n, c.result.point)
}

// killInRecovery kills the node during an install, and again while it starts.
func killInRecovery(c *crash) *proctest.Node {
	n := c.away()
	c.arm(n, c.result.before, 1)
	n.Start()
	c.fall(n, c.result.before)
	c.examine(n)
	c.arm(n, c.result.point, 1)
	n.Start()
	return c.fall(n, c.result.point)
}

// move makes the other living node the leader.
func (c *crash) move(dead *proctest.Node) {
	c.t.Helper()
	old := c.Leader()
	for _, n := range c.Nodes {
		if n != dead && n != old {
			old.Must(http.StatusOK, http.MethodPost, "/v1/cluster/transfer-leader", wire.TransferInput{To: n.ID}, nil)
			proctest.Eventually(c.t, n.ID+" leads", func() error {
				if role := n.Role(); role != "leader" {
					return errors.New(role)
				}
				return nil
			})
			return
		}
	}
}

// killJoiner adds a fourth node, which dies while it joins.
func killJoiner(c *crash) *proctest.Node {
	n := c.AddNode("n4")
	c.arm(n, c.result.point, c.result.hit)
	n.Start()
	return c.fall(n, c.result.point)
}

// killTakingIn adds a fourth node. The leader dies after the configuration change, before it stores the new
// member's addresses.
func killTakingIn(c *crash) *proctest.Node {
	leader := c.Leader()
	c.arm(leader, c.result.point, c.result.hit)
	c.AddNode("n4").Start()
	return c.fall(leader, c.result.point)
}

func killStopping(c *crash) *proctest.Node {
	n := c.Leader()
	c.arm(n, c.result.point, 1)
	n.Signal(syscall.SIGTERM)
	return c.fall(n, c.result.point)
}

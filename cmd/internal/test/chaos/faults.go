package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
)

// Each fault begins when all nodes have caught up, holds for a while, and undoes
// itself. The caller waits for the cluster to recover.

func (p Planned) rng() *rand.Rand { return rand.New(rand.NewPCG(p.Pick, 1)) }

// one picks a node.
func (r *Run) one(p Planned, among []*proctest.Node) *proctest.Node {
	return among[p.rng().IntN(len(among))]
}

// others returns all nodes but one.
func (r *Run) others(not *proctest.Node) []*proctest.Node {
	var out []*proctest.Node
	for _, n := range r.nodes {
		if n != not {
			out = append(out, n)
		}
	}
	return out
}

// crash kills processes at once, waits, and starts them again.
func (r *Run) crash(p Planned, nodes ...*proctest.Node) {
	for _, n := range nodes {
		r.note("kill %s", n.ID)
		n.Signal(syscall.SIGKILL)
	}
	for _, n := range nodes {
		_ = n.Wait()
	}
	end := time.Now().Add(p.Hold)
	for _, n := range nodes {
		r.compareLog(n)
	}
	time.Sleep(time.Until(end))
	for _, n := range nodes {
		r.start(n)
	}
}

// start starts a process again.
func (r *Run) start(n *proctest.Node) {
	n.Start()
	r.figures.Restarts++
}

func (r *Run) killTwo(p Planned) {
	order := p.rng().Perm(len(r.voters))
	r.crash(p, r.mortal(r.voters[order[0]]), r.voters[order[1]])
}

// mortals returns the nodes that may be killed. A soak spares two nodes, to observe their resources over
// time.
func (r *Run) mortals() []*proctest.Node {
	var out []*proctest.Node
	for _, n := range r.nodes {
		if r.mortal(n) == n {
			out = append(out, n)
		}
	}
	return out
}

// mortal returns the node itself, or another if it is spared.
func (r *Run) mortal(n *proctest.Node) *proctest.Node {
	if r.o.Soak && slices.Contains(r.spared, n) {
		return r.voters[len(r.voters)-1]
	}
	return n
}

// pause stops a process and lets it continue. Reads arrive while it is stopped,
// so they are the first thing that it does when it wakes up, perhaps as a deposed
// leader.
func (r *Run) pause(p Planned, n *proctest.Node) {
	r.note("pause %s for %v", n.ID, p.Hold)
	n.Signal(syscall.SIGSTOP)
	early := min(p.Hold/2, 300*time.Millisecond)
	time.Sleep(p.Hold - early)
	wait := r.load.ReadFrom(n)
	time.Sleep(early)
	n.Signal(syscall.SIGCONT)
	again := r.load.ReadFrom(n)
	wait()
	again()
}

// way is one direction between two nodes.
type way struct{ from, to *proctest.Node }

func (w way) String() string { return w.from.ID + "→" + w.to.ID }

// from returns the ways from a node to all others.
func (r *Run) from(n *proctest.Node) (ways []way) {
	for _, other := range r.others(n) {
		ways = append(ways, way{n, other})
	}
	return ways
}

// to returns the ways to a node.
func (r *Run) to(n *proctest.Node) (ways []way) {
	for _, other := range r.others(n) {
		ways = append(ways, way{other, n})
	}
	return ways
}

// around returns both.
func (r *Run) around(n *proctest.Node) []way { return append(r.from(n), r.to(n)...) }

// cut sets the mode of some ways, holds, and heals.
func (r *Run) cut(p Planned, m Mode, ways ...way) {
	r.set(m, ways...)
	time.Sleep(p.Hold)
	r.network.Heal()
}

func (r *Run) set(m Mode, ways ...way) {
	r.note("%v: %v", m, ways)
	for _, w := range ways {
		r.network.Set(w.from.ID, w.to.ID, m)
	}
}

var blackhole = Mode{Kind: Blackhole}

// isolate cuts all links of a node. Clients still reach it.
func (r *Run) isolate(p Planned, n *proctest.Node) {
	defer r.network.Heal()
	if err := r.escapes.isolate(n, p.Hold, func() { r.set(blackhole, r.around(n)...) }); err != nil {
		r.violate("progress", "", "%v", err)
	}
}

// cutOneWay cuts one direction between two voters.
func (r *Run) cutOneWay(p Planned) {
	order := p.rng().Perm(len(r.voters))
	r.cut(p, blackhole, way{r.voters[order[0]], r.voters[order[1]]})
}

// ring lets each node talk to only two neighbours.
func (r *Run) ring(p Planned) {
	order := p.rng().Perm(len(r.nodes))
	var ways []way
	for i := range order {
		for j := range order {
			if d := (i - j + len(order)) % len(order); d > 1 && d < len(order)-1 {
				ways = append(ways, way{r.nodes[order[i]], r.nodes[order[j]]})
			}
		}
	}
	r.cut(p, blackhole, ways...)
}

// slowLinks delays all links of one node, or of all.
func (r *Run) slowLinks(p Planned) {
	ways := r.around(r.one(p, r.nodes))
	if p.Pick%3 == 0 {
		ways = nil
		for _, n := range r.nodes {
			ways = append(ways, r.from(n)...)
		}
	}
	r.cut(p, Mode{Kind: Delay, Delay: 200 * time.Millisecond, Jitter: 100 * time.Millisecond}, ways...)
}

// narrowLink leaves a node little bandwidth from the leader.
func (r *Run) narrowLink(p Planned) {
	leader := r.leader()
	r.cut(p, Mode{Kind: Bandwidth, BytesPerSecond: 32 << 10}, way{leader, r.one(p, r.others(leader))})
}

// lateInstall cuts a node off until it needs a snapshot, and then throttles its link, so that leadership is
// transferred before the snapshot has arrived. The new leader sends a snapshot, too.
func (r *Run) lateInstall(p Planned) {
	leader := r.leader()
	link := way{leader, r.one(p, r.others(leader))}
	r.set(blackhole, link)
	time.Sleep(1500 * time.Millisecond)
	r.set(Mode{Kind: Bandwidth, BytesPerSecond: 64 << 10}, link)
	time.Sleep(p.Hold / 2)
	r.handOver()
	time.Sleep(p.Hold / 2)
	r.network.Heal()
}

// adminWait bounds one administrative call.
const adminWait = 10 * time.Second

func (r *Run) transferLeader(p Planned) {
	r.handOver()
	time.Sleep(p.Hold)
}

// sigterm stops a node as an operator does.
func (r *Run) sigterm(p Planned) {
	n := r.one(p, r.mortals())
	if p.Pick%2 == 0 {
		n = r.mortal(r.leader())
	}
	r.stop(n)
	time.Sleep(p.Hold)
	r.start(n)
}

// wipe deletes a node's data. It joins again as a new node with the same id.
func (r *Run) wipe(p Planned) {
	n := r.one(p, r.mortals())
	r.note("kill and wipe %s", n.ID)
	n.Kill()
	r.compareLog(n)
	n.Wipe()
	time.Sleep(p.Hold)
	r.start(n)
}

// replaceMember removes a member and adds it again with no data.
func (r *Run) replaceMember(p Planned) {
	n := r.one(p, r.mortals())
	r.note("remove %s and add it again, empty", n.ID)
	if err := r.remove(n); err != nil {
		r.note("remove %s: %v", n.ID, err) // it comes back as a wiped node
	}
	time.Sleep(p.Hold)
	n.Kill()
	r.compareLog(n)
	n.Wipe()
	r.start(n)
}

// remove removes a member from the cluster.
func (r *Run) remove(n *proctest.Node) (err error) {
	const tries = 5
	for range tries {
		ctx, cancel := context.WithTimeout(context.Background(), adminWait)
		_, err = r.load.Admin.RemoveMember(ctx, n.ID)
		cancel()
		if err == nil || client.IsNotFound(err) {
			return nil
		}
	}
	return err
}

// addMember adds one more voter for a while, half of the time over a slow link. It may be the leader when it is removed.
func (r *Run) addMember(p Planned) {
	r.note("add %s", r.extra.ID)
	if p.Pick%2 == 0 {
		r.set(Mode{Kind: Bandwidth, BytesPerSecond: slowLink}, r.to(r.extra)...)
		defer r.network.Heal()
	}
	// The balancer has the address only during this fault. Other faults run copies of the cluster there.
	r.balancer.addNode(r.extra)
	defer r.balancer.remove(r.extra.HTTPAddr)
	r.start(r.extra)
	if err := proctest.Until(wholeWait, func() error { return r.hasVote(r.extra.ID) }); err != nil {
		r.violate("progress", "", "%s was added %v ago: %v", r.extra.ID, wholeWait, err)
	}
	if p.Pick%3 == 0 {
		r.handOver()
	}
	time.Sleep(p.Hold)
	r.note("remove %s", r.extra.ID)
	if err := r.remove(r.extra); err != nil {
		r.violate("progress", "", "%s can't be removed: %v", r.extra.ID, err)
	}
	if !r.extra.Running() {
		r.endedByItself(r.extra)
	} else {
		r.extra.Kill()
	}
	r.compareLog(r.extra)
	r.extra.Wipe()
}

// hasVote returns an error unless a node is a voter.
func (r *Run) hasVote(id string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	status, _, err := r.load.Admin.Status(ctx)
	if err != nil {
		return err
	}
	for _, n := range status.Nodes {
		if n.ID == id && !n.Voter {
			return fmt.Errorf("it has no vote: reachable %v, lag %d", n.Reachable, n.Lag)
		}
		if n.ID == id {
			return nil
		}
	}
	return errors.New("it is no member")
}

// snapshotNow makes all nodes take a snapshot at once.
func (r *Run) snapshotNow(p Planned) {
	ctx, cancel := context.WithTimeout(context.Background(), adminWait)
	defer cancel()
	for _, n := range r.nodes {
		if _, _, err := r.load.Admin.Snapshot(ctx, n.URL); err != nil {
			r.note("snapshot of %s: %v", n.ID, err)
		}
	}
	time.Sleep(p.Hold)
}

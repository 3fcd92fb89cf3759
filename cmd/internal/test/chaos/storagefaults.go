package chaos

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
	"github.com/snipdb/snipdb/httpapi/client"
)

const (
	// A process must exit when a write to its log hangs for writeLimit
	// (--log-write-limit). exitWait allows for a loaded machine.
	writeLimit = 8 * time.Second
	exitWait   = writeLimit + 15*time.Second
	// diskBytes is the size of a node's disk: more than an hour of chaos writes.
	diskBytes = 1 << 30
	// lowBytes is its threshold. A disk with more room refuses writes, but
	// is not full.
	lowBytes = 48 << 20
	// hour in milliseconds, as clocks are set.
	hour = 60 * 60 * 1000
)

// excuse allows a node to exit by itself until the cluster has recovered.
func (r *Run) excuse(n *proctest.Node, why string) { r.excused[n.ID] = why }

// oneOrLeader picks the leader half of the time.
func (r *Run) oneOrLeader(p Planned) *proctest.Node {
	if p.Pick%2 == 0 {
		return r.leader()
	}
	return r.one(p, r.nodes)
}

// slowFsync delays each write of a node's log and vote, like a busy disk. The node must keep working, but
// may lose the leadership.
func (r *Run) slowFsync(p Planned) {
	n := r.oneOrLeader(p)
	ms := 500 + p.rng().IntN(2500)
	r.note("each fsync of %s takes %d ms for %v", n.ID, ms, p.Hold)
	n.Arm(fmt.Sprintf("log.store.before=sleep(%d)@1+,vote.before=sleep(%d)@1+", ms, ms))
	time.Sleep(p.Hold)
	n.Arm("")
}

// hangFsync makes one write of a node's log hang forever. The node must exit. Otherwise it would still send
// heartbeats and stay the leader, without being able to write.
func (r *Run) hangFsync(p Planned) {
	n := r.mortal(r.oneOrLeader(p))
	r.note("an fsync of %s hangs", n.ID)
	r.excuse(n, "an fsync hung")
	const point = "log.store.before"
	logged := len(n.Log())
	n.Arm(point + "=sleep(600000)@1")
	begun := proctest.Until(exitWait, func() error {
		if !strings.Contains(n.Log()[logged:], "failpoint "+point) {
			return errors.New("it writes nothing to its log")
		}
		return nil
	})
	if begun != nil {
		// A node writes no log while it receives a snapshot, for example. Other checkers limit how long that lasts.
		n.Arm("")
		s, err := n.Self()
		r.note("%s wrote nothing to its log for %v, so nothing hung: role %s, applied %d, errors %q, %v",
			n.ID, exitWait, s.Role, s.AppliedIndex, s.Errors, err)
		return
	}
	err := proctest.Until(exitWait, func() error {
		if n.Running() {
			return errors.New("it runs")
		}
		return nil
	})
	n.Arm("")
	if err != nil {
		r.violate("process", "", "%s goes on %v after a write of its log began to hang", n.ID, exitWait)
		n.Signal(syscall.SIGKILL)
		_ = n.Wait()
	}
	time.Sleep(p.Hold)
}

// hangDisk freezes a node's file system. Every write hangs, and a process can't
// exit before the disk answers again.
func (r *Run) hangDisk(p Planned) {
	n := r.mortal(r.oneOrLeader(p))
	disk := r.disks[n.ID]
	r.note("the disk of %s hangs for %v", n.ID, p.Hold)
	if p.Hold > writeLimit-3*time.Second {
		r.excuse(n, "its disk hung")
	}
	if err := disk.Freeze(); err != nil {
		r.tb.Fatal(err)
	}
	defer disk.Thaw()
	early := p.Hold / 2
	time.Sleep(early)
	reads := r.load.ReadFrom(n)
	time.Sleep(p.Hold - early)
	disk.Thaw()
	reads()
}

// fullDisk fills a node's disk, completely or below its threshold, and gives
// the space back. The process may abort, as RocksDB of Debian 12 does. It is then
// restarted on the full disk, as a service manager would.
func (r *Run) fullDisk(p Planned, n *proctest.Node) {
	disk := r.disks[n.ID]
	leave := []int64{0, 1 << 20, 8 << 20, lowBytes / 2}[p.rng().IntN(4)]
	r.note("the disk of %s has %d bytes left for %v", n.ID, leave, p.Hold)
	r.excuse(n, "its disk was full")
	const starts = 2
	started := 0
	end := time.Now().Add(p.Hold)
	for time.Now().Before(end) {
		disk.Fill(leave)
		if !n.Running() && started < starts {
			r.note("%s ended on its full disk, and is started on it: %v", n.ID, n.Wait())
			r.figures.FailStops++
			started++
			r.start(n)
		}
		time.Sleep(200 * time.Millisecond)
	}
	r.load.ReadFrom(n)()
	disk.Release()
}

// skewClocks sets each clock wrong in its own way, moves the leadership, and sets
// the clocks right, which is a step back for some.
func (r *Run) skewClocks(p Planned) {
	rng := p.rng()
	offsets := []int{-hour, -240_000, -10_000, -1000, -50, 50, 1000, 10_000, 240_000, hour}
	drifts := []int{-500_000, -500, 0, 0, 500, 1_000_000}
	for _, n := range r.nodes {
		offset := offsets[rng.IntN(len(offsets))]
		drift := drifts[rng.IntN(len(drifts))]
		r.note("the clock of %s is %d ms ahead, and gains %d ppm", n.ID, offset, drift)
		n.Arm(fmt.Sprintf("clock.offset_ms=set(%d),clock.drift_ppm=set(%d)", offset, drift))
	}
	time.Sleep(p.Hold / 2)
	r.handOver()
	time.Sleep(p.Hold / 2)
	for _, n := range r.nodes {
		n.Arm("")
	}
}

// jumpClocks sets all clocks more than a day ahead, longer than idempotency rows
// live, while a node is paused with writes under way. Their retries must not be
// applied again.
func (r *Run) jumpClocks(p Planned) {
	r.clockJumps++
	n := r.one(p, r.others(r.leader()))
	r.note("all clocks jump to %d hours ahead; pause %s for %v", 30*r.clockJumps, n.ID, p.Hold)
	n.Signal(syscall.SIGSTOP)
	for _, other := range r.nodes {
		other.Arm(fmt.Sprintf("clock.offset_ms=set(%d)", 30*hour*r.clockJumps))
	}
	r.burst(p.Hold)
	n.Signal(syscall.SIGCONT)
	time.Sleep(500 * time.Millisecond)
	for _, other := range r.nodes {
		other.Arm("")
	}
}

// burst sends small commands as fast as possible: deletions of documents that do
// not exist. None of them may move the replicated clock.
func (r *Run) burst(d time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	const senders = 32
	var wg sync.WaitGroup
	for i := range senders {
		wg.Go(func() {
			for ctx.Err() == nil {
				id := fmt.Sprintf("burst-%d", i)
				_, err := r.load.Admin.DeleteDocument(ctx, workload.Registers, id, client.WithoutIdempotencyKey())
				if err == nil {
					r.violate("exactly_once", "", "a document that nobody has made was deleted")
				}
			}
		})
	}
	wg.Wait()
}

// handOver asks the leader to give its place away.
func (r *Run) handOver() {
	ctx, cancel := context.WithTimeout(context.Background(), adminWait)
	defer cancel()
	result, _, err := r.load.Admin.TransferLeader(ctx, "")
	if err != nil {
		r.note("transfer of the leadership: %v", err)
		return
	}
	r.note("%s leads after a transfer", result.Leader)
}

package chaos

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
	"github.com/snipdb/snipdb/httpapi/client"
)

// Faults runs faults under load for the duration.
func (r *Run) Faults() {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	plan := newSchedule(r.o.Seed, r.o.Faults, r.can)
	start := time.Now()
	defer func() {
		r.load.Stop()
		cancel()
		wg.Wait()
	}()
	wg.Go(func() { r.sample(ctx) })
	r.load.Start()
	r.waitAck(r.load.History.Now())
	for reported := start; time.Since(start) < r.o.Duration && r.stuck == nil && r.count() < enough; {
		kind, p := plan.next()
		r.phase(kind, p)
		if r.o.Soak && len(r.figures.windows)%quietAfter == 0 && r.stuck == nil {
			r.quiet()
		}
		if time.Since(reported) >= reportEach {
			reported = time.Now()
			r.progress(time.Since(start))
		}
	}
}

// progress logs how the run is going.
func (r *Run) progress(since time.Duration) {
	oks, acks, _ := r.load.History.Progress()
	r.tb.Logf("%v: %d faults, %d calls and %d writes succeeded, longest without a writer %v, %d violations",
		since.Round(time.Second), len(r.figures.windows), oks, acks,
		r.load.History.LongestGap().Length().Round(time.Millisecond), r.count())
	for id, samples := range r.samples {
		if len(samples) > 0 {
			r.tb.Logf("   %s: %v", id, samples[len(samples)-1])
		}
	}
}

// quiet lets the cluster run without a fault.
func (r *Run) quiet() {
	r.note("quiet for %v", quietFor)
	oks, _, _ := r.load.History.Progress()
	calm := r.load.History.Now()
	time.Sleep(quietFor)
	r.figures.calms = append(r.figures.calms, workload.Span{From: calm, To: r.load.History.Now()})
	r.soakSample()
	oksNow, _, _ := r.load.History.Progress()
	if least := int(phaseRate * quietFor.Seconds()); oksNow-oks < least {
		r.violate("progress", "", "only %d calls succeeded in %v without a fault; %d are the least",
			oksNow-oks, quietFor, least)
	}
}

// phase runs one fault, and checks that the cluster recovers.
func (r *Run) phase(kind faultKind, p Planned) {
	began := r.load.History.Now()
	oks, acks, _ := r.load.History.Progress()
	r.note("fault %s", kind.name)
	kind.run(r, p)
	healed := r.load.History.Now()
	r.figures.fault(kind.name, workload.Span{From: began, To: healed})
	r.waitAck(healed)
	r.waitWhole()
	clear(r.excused)
	wholeOks, _, _ := r.load.History.Progress()
	calm := r.load.History.Now()
	time.Sleep(p.Gap)
	oksNow, acksNow, _ := r.load.History.Progress()
	r.figures.calms = append(r.figures.calms, workload.Span{From: calm, To: r.load.History.Now()})
	r.note("phase %s: %d calls and %d writes succeeded", kind.name, oksNow-oks, acksNow-acks)
	least := 0
	if p.Gap >= time.Second { // at first, some clients still wait for their next retry
		least = int(phaseRate * p.Gap.Seconds())
	}
	if r.stuck == nil && (oksNow-oks < phaseOps || oksNow-wholeOks < least) {
		r.violate("progress", "", "%d calls succeeded around %s and %d in %v after it; %d and %d are the least",
			oksNow-oks, kind.name, oksNow-wholeOks, p.Gap, phaseOps, least)
	}
}

// waitAck waits until a write is acknowledged after a time.
func (r *Run) waitAck(since int64) {
	err := proctest.Until(recoverWait, func() error {
		if _, _, last := r.load.History.Progress(); last <= since {
			return fmt.Errorf("no write was acknowledged for %v after the fault was over", recoverWait)
		}
		return nil
	})
	if err != nil {
		r.violate("progress", "", "%v", err)
	}
}

// waitWhole waits until every node is back and has caught up. Otherwise the run is given up, and only the
// history up to now is checked.
func (r *Run) waitWhole() {
	if err := proctest.Until(wholeWait, r.whole); err != nil {
		r.stuck = fmt.Errorf("the cluster has not recovered %v after the fault: %w", wholeWait, err)
		r.violate("progress", "", "%v", r.stuck)
	}
}

// whole returns an error unless all nodes run, are members, and have caught up.
func (r *Run) whole() error {
	for _, n := range r.nodes {
		if !n.Running() {
			r.endedByItself(n)
			r.start(n)
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	status, _, err := r.load.Admin.Status(ctx)
	if err != nil {
		return err
	}
	// A node that is replaying the log may still count its former vote. Only the leader knows who votes.
	if i := slices.IndexFunc(r.nodes, func(n *proctest.Node) bool { return n.ID == status.Leader }); i >= 0 {
		if status, err = r.nodes[i].Status(); err != nil {
			return err
		}
	}
	voters := 0
	for _, n := range status.Nodes {
		if !n.Reachable || n.Lag > maxLag || n.Restoring {
			return fmt.Errorf("%s: reachable %v, lag %d, restoring %v", n.ID, n.Reachable, n.Lag, n.Restoring)
		}
		if n.Voter {
			voters++
		}
	}
	r.seeHashes(status.Nodes)
	if len(status.Nodes) != len(r.nodes) || voters != len(r.voters) || status.Leader == "" {
		return fmt.Errorf("%d members, %d voters, leader %q", len(status.Nodes), voters, status.Leader)
	}
	return nil
}

// endedByItself checks why a process exited. It may do that if its log conflicts with a snapshot, because
// the Raft library can't drop such a log; the next start does.
func (r *Run) endedByItself(n *proctest.Node) {
	exit := n.Wait()
	if why := r.excused[n.ID]; why != "" {
		r.note("%s ended itself, for %s: %v", n.ID, why, exit)
		r.figures.FailStops++
		return
	}
	if report, _ := r.inspect(n); strings.Contains(string(report), "the log's entry at the snapshot's index") {
		r.note("%s ended itself, for its log conflicts with its snapshot: %v", n.ID, exit)
		r.figures.FailStops++
		return
	}
	r.violate("process", "", "%s ended by itself: %v: %s", n.ID, exit, lastError(n.Log()))
}

// inspect runs `snipdb inspect` on a stopped node. It fails if the node would refuse to start.
func (r *Run) inspect(n *proctest.Node) (output []byte, err error) {
	return exec.Command(proctest.Binary(r.tb, "snipdb", r.tags...), "inspect", "--data-dir", n.Dir).CombinedOutput()
}

// lastError returns the last line of a log that says why a process exited.
func lastError(log string) string {
	last := ""
	for line := range strings.Lines(log) {
		isError := strings.Contains(line, "level=ERROR") && !strings.Contains(line, "component=raft")
		if isError || strings.HasPrefix(line, "panic:") || strings.HasPrefix(line, "snipdb:") {
			last = strings.TrimSpace(line)
		}
	}
	return last
}

// sample records the leaders. A status does not read term and role atomically, so a leader counts only if
// two statuses in a row have it.
func (r *Run) sample(ctx context.Context) {
	before := map[Reign]bool{}
	for i := 0; ; i++ {
		select {
		case <-ctx.Done():
			return
		case <-time.After(sampleEach):
		}
		call, cancel := context.WithTimeout(ctx, 1500*time.Millisecond)
		status, _, err := r.load.Admin.Status(call, client.OnEndpoint(r.nodes[i%len(r.nodes)].URL))
		cancel()
		if err != nil {
			continue
		}
		r.seeHashes(status.Nodes)
		now := map[Reign]bool{}
		for _, n := range status.Nodes {
			if n.Reachable && n.Role == "leader" {
				reign := Reign{n.Term, n.ID, "status"}
				now[reign] = true
				if before[reign] {
					r.mu.Lock()
					r.reigns = append(r.reigns, reign)
					r.mu.Unlock()
				}
			}
		}
		before = now
	}
}

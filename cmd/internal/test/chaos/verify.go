package chaos

import (
	"cmp"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/workload"
)

// settleWait is the time limit for the unfinished calls at the end.
const settleWait = 30 * time.Second

// Verify waits until the cluster has recovered, and checks everything. If the run was given up, it checks
// only the history.
func (r *Run) Verify() {
	r.network.Heal()
	if r.stuck == nil {
		r.waitWhole()
	}
	if r.stuck == nil {
		r.load.Finish(settleWait)
		r.verdict = r.load.Verify(r.nodes...)
		r.checkHashes()
		r.checkLeaks()
		for id, samples := range r.samples {
			r.found(CheckFlat(id, samples)...)
		}
		r.stopAll()
	} else {
		r.load.Finish(time.Second)
		r.verdict = r.load.Verify()
	}
	r.found(r.verdict.Violations...)
	ops := r.load.History.Ops()
	r.readLogs()
	r.figures.history(ops, r.load.History.LongestGap())
	calm, found := CheckCalm(ops, r.figures.calms)
	r.figures.calm = calm
	r.found(found...)
	if r.stuck == nil && r.count() < enough { // otherwise it ended early
		r.found(CheckProved(append(r.verdict.Checks, r.checks(ops)...), r.o.Duration)...)
	}
}

// checks counts what the checkers of this package looked at, and the successful calls of each kind.
func (r *Run) checks(ops []*workload.Op) []workload.Check {
	r.mu.Lock()
	defer r.mu.Unlock()
	checks := []workload.Check{
		{What: "state hashes compared with another node's", Looked: r.hashes.Compared, PerSecond: 0.05},
		{What: "rows hashed anew", Looked: int(r.figures.Scanned), PerSecond: 0.5},
		{What: "entries of logs compared with another node's", Looked: r.log.Compared},
		{What: "terms with a leader", Looked: r.figures.Terms},
	}
	const allKinds = 15 * time.Second // shorter runs may lack some kinds
	if r.o.Duration < allKinds {
		return checks
	}
	acked := map[string]int{}
	for _, o := range ops {
		if o.Outcome == workload.OK && !o.ChangesNothing() {
			acked[o.Kind]++
		}
	}
	for _, kind := range workload.Kinds {
		checks = append(checks, workload.Check{What: "acknowledged calls of the kind " + kind, Looked: acked[kind]})
	}
	return checks
}

// stopAll stops the nodes with SIGTERM, and checks their data directories.
func (r *Run) stopAll() {
	for _, n := range r.nodes {
		n.Stop()
		for _, left := range n.Leftovers() {
			r.violate("directories", "", "%s left %s", n.ID, left)
		}
		r.compareLog(n)
		if out, err := r.inspect(n); err != nil {
			r.violate("inspect", "", "%s: %v: %s", n.ID, err, out)
		}
	}
}

// readLogs reads the nodes' logs, and checks that no term had two leaders.
func (r *Run) readLogs() {
	reigns := slices.Clone(r.reigns)
	for _, n := range append(slices.Clone(r.nodes), r.extra) {
		f := ReadLog(n.ID, n.Log())
		r.figures.Elections += f.Elections
		r.figures.Snapshots += f.Snapshots
		r.figures.Installs += f.Installs
		r.figures.StartupRestores += f.StartupRestores
		reigns = append(reigns, f.Reigns...)
		for _, line := range f.Errors {
			r.figures.Errors = append(r.figures.Errors, n.ID+": "+line)
		}
		for _, line := range f.Alarms {
			r.violate("log", "", "%s: %s", n.ID, line)
		}
	}
	slices.SortFunc(reigns, func(a, b Reign) int { return cmp.Compare(a.Term, b.Term) })
	terms, found := CheckTerms(reigns)
	r.figures.Terms = terms
	r.found(found...)
}

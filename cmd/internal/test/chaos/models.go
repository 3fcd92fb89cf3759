package chaos

import (
	"slices"
	"time"
)

// A change of the model doesn't wait for its switch, so the next fault may hit that too.

// changesModel reports whether the run has the fault change_model, and so the collection and the embedders for it.
func (o Options) changesModel() bool {
	return slices.Contains(o.Faults, "change_model") || len(o.Faults) == 0 && !o.isDefaultRound()
}

// changeModel begins a change of the model. Half of the time it then kills a node, and a third of the time it cancels.
func (r *Run) changeModel(p Planned) {
	rng := p.rng()
	if err := r.load.Models().Change(); err != nil {
		r.violate("progress", "", "%v", err)
		return
	}
	time.Sleep(p.Hold)
	if rng.IntN(2) == 0 {
		victims := append(r.mortals(), r.mortal(r.leader())) // the leader is twice as likely
		r.crash(p, victims[rng.IntN(len(victims))])
	}
	if rng.IntN(3) == 0 {
		r.note("cancel the change of the model")
		if err := r.load.Models().Cancel(); err != nil {
			r.violate("progress", "", "%v", err)
		}
	}
}

// changeModel does the same with shards, where it may kill all leaders.
func (r *shardRun) changeModel() {
	if err := r.load.Models().Change(); err != nil {
		r.tb.Fatal(err)
	}
	r.hold()
	switch r.random.IntN(4) {
	case 0:
		r.tb.Log("  meanwhile: kill_one")
		r.crash(r.one(r.nodes))
	case 1:
		r.tb.Log("  meanwhile: kill_leaders")
		r.killLeaders()
	}
	if r.random.IntN(3) == 0 {
		r.tb.Log("  cancel")
		if err := r.load.Models().Cancel(); err != nil {
			r.tb.Fatal(err)
		}
	}
}

package chaos

import (
	"slices"
	"time"
)

// The fault change_model doesn't wait until the collection has switched to the new model. So the next fault may hit the
// switch.

// changesModel reports whether the run includes the fault change_model. Such a run needs an extra collection and
// embedders.
func (o Options) changesModel() bool {
	return slices.Contains(o.Faults, "change_model") || len(o.Faults) == 0 && !o.isDefaultRound()
}

// changeModel begins a change of the embedding model. It then kills a node with a probability of 1/2, and cancels the
// change with a probability of 1/3.
func (r *Run) changeModel(p Planned) {
	rng := p.rng()
	if err := r.load.Models().Change(); err != nil {
		r.violate("progress", "", "%v", err)
		return
	}
	time.Sleep(p.Hold)
	if rng.IntN(2) == 0 {
		// The leader is listed twice, which doubles its chance of being killed.
		victims := append(r.mortals(), r.mortal(r.leader()))
		r.crash(p, victims[rng.IntN(len(victims))])
	}
	if rng.IntN(3) == 0 {
		r.note("cancel the change of the model")
		if err := r.load.Models().Cancel(); err != nil {
			r.violate("progress", "", "%v", err)
		}
	}
}

// changeModel is like Run.changeModel, for a cluster with several shards. It may kill one node, or the leaders of all
// shards.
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

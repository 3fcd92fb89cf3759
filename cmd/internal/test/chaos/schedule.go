package chaos

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Planned is one fault of a schedule.
type Planned struct {
	Kind string
	Hold time.Duration // how long it lasts
	Gap  time.Duration // the calm after it
	Pick uint64        // a random number for all other choices, such as the node
}

// faultKind is a fault and the bounds of its duration.
type faultKind struct {
	name        string
	least, most time.Duration
	needs       need
	run         func(r *Run, p Planned)
}

// need is what a fault requires.
type need int

const (
	nothing  need = iota
	ownDisks      // each node has a disk of its own
	longRun       // a run of at least a minute
	noSoak        // the fault ends processes that a soak observes
)

// faultKinds returns all faults.
func faultKinds() []faultKind {
	const ms = time.Millisecond
	return []faultKind{
		{"kill_one", 200 * ms, 2000 * ms, nothing, func(r *Run, p Planned) { r.crash(p, r.one(p, r.mortals())) }},
		{"kill_leader", 200 * ms, 2000 * ms, nothing, func(r *Run, p Planned) { r.crash(p, r.mortal(r.leader())) }},
		{"kill_two", 200 * ms, 1500 * ms, noSoak, (*Run).killTwo},
		{"kill_all", 50 * ms, 800 * ms, noSoak, func(r *Run, p Planned) { r.crash(p, r.mortals()...) }},
		{"pause_one", 100 * ms, 5000 * ms, nothing, func(r *Run, p Planned) { r.pause(p, r.one(p, r.nodes)) }},
		{"pause_leader", 100 * ms, 5000 * ms, nothing, func(r *Run, p Planned) { r.pause(p, r.leader()) }},
		{"isolate_leader", 1500 * ms, 4000 * ms, nothing, func(r *Run, p Planned) { r.isolate(p, r.leader()) }},
		{"isolate_one", 1500 * ms, 4000 * ms, nothing, func(r *Run, p Planned) { r.isolate(p, r.one(p, r.nodes)) }},
		{"leader_deaf", 1500 * ms, 3500 * ms, nothing, func(r *Run, p Planned) { r.cut(p, blackhole, r.to(r.leader())...) }},
		{"leader_mute", 1500 * ms, 3500 * ms, nothing, func(r *Run, p Planned) { r.cut(p, blackhole, r.from(r.leader())...) }},
		{"cut_one_way", 1500 * ms, 4000 * ms, nothing, (*Run).cutOneWay},
		{"ring", 1500 * ms, 3500 * ms, nothing, (*Run).ring},
		{"slow_links", 1500 * ms, 3500 * ms, nothing, (*Run).slowLinks},
		{"narrow_link", 1500 * ms, 3500 * ms, nothing, (*Run).narrowLink},
		{"late_install", 2000 * ms, 4000 * ms, nothing, (*Run).lateInstall},
		{"reset_links", 300 * ms, 1500 * ms, nothing, func(r *Run, p Planned) { r.cut(p, Mode{Kind: Reset}, r.around(r.one(p, r.nodes))...) }},
		{"transfer_leader", 100 * ms, 500 * ms, nothing, (*Run).transferLeader},
		{"sigterm", 100 * ms, 1500 * ms, nothing, (*Run).sigterm},
		{"wipe", 100 * ms, 1000 * ms, nothing, (*Run).wipe},
		{"replace_member", 100 * ms, 1000 * ms, nothing, (*Run).replaceMember},
		{"snapshot_now", 50 * ms, 200 * ms, nothing, (*Run).snapshotNow},
		{"add_member", 200 * ms, 1500 * ms, nothing, (*Run).addMember},
		{"replace_disks", 100 * ms, 1000 * ms, longRun, (*Run).replaceDisks},
		{"restore_beside", 6000 * ms, 9000 * ms, longRun, (*Run).restoreBeside},
		{"restore_member", 6000 * ms, 9000 * ms, longRun, (*Run).restoreMember},
		{"share_store", 100 * ms, 1000 * ms, longRun, (*Run).shareStore},
		{"purge", 200 * ms, 2000 * ms, longRun, (*Run).purge},
		{"change_model", 100 * ms, 2500 * ms, longRun, (*Run).changeModel},
		{"clock_skew", 2000 * ms, 5000 * ms, nothing, (*Run).skewClocks},
		{"clock_jump", 2600 * ms, 4000 * ms, nothing, (*Run).jumpClocks},
		{"fsync_slow", 1500 * ms, 6000 * ms, nothing, (*Run).slowFsync},
		{"fsync_hang", 100 * ms, 1000 * ms, longRun, (*Run).hangFsync},
		{"disk_hang", 500 * ms, 12000 * ms, ownDisks, (*Run).hangDisk},
		{"disk_full_follower", 2000 * ms, 6000 * ms, ownDisks, func(r *Run, p Planned) { r.fullDisk(p, r.mortal(r.one(p, r.others(r.leader())))) }},
		{"disk_full_leader", 2000 * ms, 6000 * ms, ownDisks, func(r *Run, p Planned) { r.fullDisk(p, r.mortal(r.leader())) }},
	}
}

// schedule draws faults for ever: every kind once in each round, in an order that
// the seed decides.
type schedule struct {
	rng   *rand.Rand
	kinds []faultKind
	deck  []faultKind
}

// checkFaults returns an error for faults that do not exist or are impossible
// here. Leaving them out would look like a success.
func checkFaults(only []string, disks error) error {
	var unknown, need, all []string
	kinds := faultKinds()
	for _, kind := range kinds {
		all = append(all, kind.name)
	}
	for _, name := range only {
		i := slices.Index(all, name)
		switch {
		case i < 0:
			unknown = append(unknown, fmt.Sprintf("%q", name))
		case kinds[i].needs == ownDisks && disks != nil:
			need = append(need, name)
		}
	}
	if len(unknown) > 0 {
		return fmt.Errorf("there is no fault %s; there are %s", strings.Join(unknown, ", "), strings.Join(all, ", "))
	}
	if len(need) > 0 {
		return fmt.Errorf("%s: each node needs a disk of its own, which can't be made here: %w",
			strings.Join(need, ", "), disks)
	}
	return nil
}

// newSchedule returns a schedule of the named faults, or of all that are
// possible.
func newSchedule(seed uint64, only []string, can func(need) bool) *schedule {
	s := &schedule{rng: rand.New(rand.NewPCG(seed, 0xfa417))}
	for _, kind := range faultKinds() {
		if slices.Contains(only, kind.name) || len(only) == 0 && can(kind.needs) {
			s.kinds = append(s.kinds, kind)
		}
	}
	return s
}

func (s *schedule) next() (faultKind, Planned) {
	if len(s.deck) == 0 {
		s.deck = slices.Clone(s.kinds)
		s.rng.Shuffle(len(s.deck), func(i, j int) { s.deck[i], s.deck[j] = s.deck[j], s.deck[i] })
	}
	kind := s.deck[0]
	s.deck = s.deck[1:]
	between := func(least, most time.Duration) time.Duration {
		return least + time.Duration(s.rng.Int64N(int64(most-least)+1))
	}
	return kind, Planned{
		Kind: kind.name,
		Hold: between(kind.least, kind.most),
		Gap:  between(400*time.Millisecond, 1500*time.Millisecond),
		Pick: s.rng.Uint64(),
	}
}

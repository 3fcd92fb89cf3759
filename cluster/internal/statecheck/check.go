package statecheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/poll"
	"github.com/snipdb/snipdb/cluster/status"
)

const (
	// urgentEvery is the pause between checks while a state is disputed or this node has
	// diverged.
	urgentEvery = time.Second
	// askTimeout bounds how long the members may take to answer.
	askTimeout = 700 * time.Millisecond
	// pointWait is how long Compare waits until all nodes have a new hash point, and pointPoll how often it asks them.
	pointWait = 3 * time.Second
	pointPoll = 50 * time.Millisecond
)

// Group is what a Check needs of the Raft group.
type Group interface {
	// Members are all members, this node included; nil while Raft doesn't run.
	Members() []contract.Member
	// FetchHashes asks another member for its Hashes.
	FetchHashes(ctx context.Context, m contract.Member) (*Hashes, error)
	// AddHashPoint makes all nodes store a hash point, and returns its index.
	AddHashPoint(ctx context.Context) (index uint64, err error)
	// Diverged stores the divergence on disk.
	Diverged(*Divergence) error
	// StandBack gives the leadership away. It is called at every check while this node has
	// diverged.
	StandBack(ctx context.Context)
}

// Hashes are what a node tells the others about its state.
type Hashes struct {
	// Scheme is the version of the hash function.
	Scheme int              `json:"scheme"`
	Now    status.HashPoint `json:"now"`
	// Points are the newest hash points, by index.
	Points   []status.HashPoint `json:"points"`
	Diverged string             `json:"diverged,omitempty"`
}

func (m *Hashes) at(index uint64) (status.HashPoint, bool) {
	i, found := slices.BinarySearchFunc(m.Points, index, func(p status.HashPoint, index uint64) int {
		return cmp.Compare(p.Index, index)
	})
	if !found {
		return status.HashPoint{}, false
	}
	return m.Points[i], true
}

// Divergence is why a node serves nothing.
type Divergence struct {
	Index  uint64 `json:"index"`
	Term   uint64 `json:"term"`
	Hash   string `json:"hash"`
	Others string `json:"others"` // the majority's hash, with its term
	// LogIndex and LogTerm are the position in the leader's log that proves that the state doesn't come from that
	// log. They are 0 if the divergence was found by comparing hashes.
	LogIndex uint64    `json:"log_index,omitempty"`
	LogTerm  uint64    `json:"log_term,omitempty"`
	Found    time.Time `json:"found"`
}

func (d *Divergence) String() string {
	why := fmt.Sprintf("after entry %d (term %d) its state has the hash %s, that of a majority of the voters is %s",
		d.Index, d.Term, d.Hash, d.Others)
	if d.LogIndex != 0 {
		log := fmt.Sprintf("has term %d at entry %d", d.LogTerm, d.LogIndex)
		if d.LogIndex < d.Index && d.LogTerm <= d.Term {
			log = fmt.Sprintf("is committed up to entry %d", d.LogIndex)
		}
		why = fmt.Sprintf("its state is that after entry %d (term %d), which isn't in the leader's log: that %s "+
			"(files were restored from an older copy, here or on other nodes)", d.Index, d.Term, log)
	}
	return fmt.Sprintf("%s, found %s; stop it, empty its data directory and start it again: it joins and "+
		"gets the state from the leader", why, d.Found.UTC().Format(time.RFC3339))
}

// Options configure a Check.
type Options struct {
	NodeID string
	// Every is the pause between two checks.
	Every time.Duration
	// Hash returns the version of the hash function, the present hash, and those at the newest
	// Ticks.
	Hash func() (scheme int, now status.HashPoint, points []status.HashPoint)
	// Found is a divergence that was found before the last start, or nil.
	Found      *Divergence
	Now        func() time.Time
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Check compares a node's state with that of the others.
type Check struct {
	o     Options
	group Group
	log   *slog.Logger
	// diverged is set once and never cleared.
	diverged atomic.Pointer[Divergence]

	mu       sync.Mutex // guards what follows; a leaf
	settled  uint64     // newest index at which this node agreed with a majority
	compared uint64     // how many hash points were compared
	disputed uint64     // newest disputed index, 0 if there is none now
	others   []string   // other members that differ from a majority
	logged   string     // what logChange logged last
}

// New returns a Check, which compares nothing until Run.
func New(group Group, o Options) *Check {
	c := &Check{o: o, group: group, log: o.Logger}
	c.diverged.Store(o.Found)
	c.register()
	return c
}

func (c *Check) register() {
	factory := promauto.With(c.o.Registerer)
	gauge := func(name, help string, value func() uint64) {
		factory.NewGaugeFunc(prometheus.GaugeOpts{Name: "snipdb_cluster_state_" + name, Help: help},
			func() float64 {
				c.mu.Lock()
				defer c.mu.Unlock()
				return float64(value())
			})
	}
	gauge("diverged", "1 if this node's state differs from a majority's; it serves nothing then.", func() uint64 {
		return one(c.diverged.Load() != nil)
	})
	gauge("disputed", "1 if this node's state differs from others' and none has a majority.", func() uint64 {
		return one(c.disputed != 0)
	})
	gauge("differing_members", "Other members whose state differs from a majority's, as this node sees it.",
		func() uint64 { return uint64(len(c.others)) })
	gauge("compared_index", "Newest index at which this node's state was found equal to a majority's.",
		func() uint64 { return c.settled })
	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "snipdb_cluster_state_comparisons_total",
		Help: "Points of the log at which this node's state was compared with the others'.",
	}, func() float64 {
		c.mu.Lock()
		defer c.mu.Unlock()
		return float64(c.compared)
	})
}

func one(yes bool) uint64 {
	if yes {
		return 1
	}
	return 0
}

// Diverged returns nil, or contract.ErrDiverged wrapped with why and what to do.
func (c *Check) Diverged() error {
	if d := c.diverged.Load(); d != nil {
		return fmt.Errorf("%w: %s", contract.ErrDiverged, d)
	}
	return nil
}

// Hashes returns this node's answer to the others.
func (c *Check) Hashes() *Hashes {
	m := &Hashes{}
	m.Scheme, m.Now, m.Points = c.o.Hash()
	if d := c.diverged.Load(); d != nil {
		m.Diverged = d.String()
	}
	return m
}

// Run compares until the context ends.
func (c *Check) Run(ctx context.Context) {
	for pause := c.o.Every; contract.Pause(ctx, pause); {
		pause = c.o.Every
		if disputed := c.compare(ctx); disputed {
			pause = min(pause, urgentEvery)
		}
		if c.diverged.Load() != nil {
			c.group.StandBack(ctx)
			pause = min(pause, urgentEvery)
		}
	}
}

// compare compares every hash point of this node that is not settled yet.
func (c *Check) compare(ctx context.Context) (isDisputed bool) {
	answers := c.ask(ctx)
	if len(answers) < 2 {
		return false
	}
	c.mu.Lock()
	settled := c.settled
	c.mu.Unlock()
	var disputed, compared uint64
	var others []string
	for _, p := range answers[0].hashes.Points {
		if p.Index <= settled {
			continue
		}
		verdicts, majority := judge(p.Index, answers)
		others = addDiverged(others, verdicts, c.o.NodeID)
		switch verdicts[c.o.NodeID] {
		case status.StateAgreed:
			settled, disputed = p.Index, 0
		case status.StateDisputed:
			disputed = p.Index
		case status.StateDiverged:
			c.diverge(&Divergence{
				Index:  p.Index,
				Term:   p.Term,
				Hash:   p.Hash,
				Others: fmt.Sprintf("%s (term %d)", majority.Hash, majority.Term),
			})
		default:
			continue
		}
		compared++
	}
	c.mu.Lock()
	c.settled, c.disputed = settled, disputed
	c.compared += compared
	if compared > 0 {
		c.others = others
	}
	c.mu.Unlock()
	c.logChange(disputed, others)
	return disputed != 0
}

// addDiverged adds the other members that have diverged, sorted.
func addDiverged(to []string, verdicts map[string]string, self string) []string {
	for id, v := range verdicts {
		if id != self && v == status.StateDiverged && !slices.Contains(to, id) {
			to = append(to, id)
		}
	}
	slices.Sort(to)
	return to
}

func (c *Check) logChange(disputed uint64, others []string) {
	text := fmt.Sprint(disputed != 0, others)
	c.mu.Lock()
	before := c.logged
	c.logged = text
	c.mu.Unlock()
	if text == before {
		return
	}
	if disputed != 0 {
		c.log.Error("the states of the nodes differ, and none has a majority of the voters, so no node is "+
			"stopped; run snipctl check consistency --deep, and empty the directory of the node that fails it",
			"index", disputed)
	}
	if len(others) > 0 {
		c.log.Error("nodes have another state than the majority of the voters; they stop serving by themselves",
			"nodes", others)
	}
}

// CompareLog checks this node's applied position against an entry of the leader's log. Terms never decrease within a
// log. So the leader's log lacks what this node has applied if an entry at or before the applied index has a higher
// term, or if the entry at the applied index has a different term. This node has diverged then.
func (c *Check) CompareLog(applied, term, logIndex, logTerm uint64) {
	if logIndex == 0 || logIndex > applied {
		return
	}
	if logTerm > term || logIndex == applied && logTerm != term {
		c.diverge(&Divergence{Index: applied, Term: term, LogIndex: logIndex, LogTerm: logTerm})
	}
}

// CompareCommit checks this node's applied position, read before a read index request, against the commit index in
// the leader's response. The commit index covers everything that any node had applied by then, so a state that is
// ahead of it has diverged. Unlike CompareLog, this also works if the two logs have the same terms.
func (c *Check) CompareCommit(applied, term, commit, commitTerm uint64) {
	if commit < applied || commit == applied && commitTerm != term {
		c.diverge(&Divergence{Index: applied, Term: term, LogIndex: commit, LogTerm: commitTerm})
	}
}

// diverge stops this node from serving, for good (invariant D2).
func (c *Check) diverge(d *Divergence) {
	d.Found = c.o.Now()
	// This comes before the disk: if that fails, the node must stop serving all the same.
	if !c.diverged.CompareAndSwap(nil, d) {
		return
	}
	c.log.Error("this node has diverged and serves nothing from now on", "reason", d.String())
	if err := c.group.Diverged(d); err != nil {
		c.log.Error("the divergence could not be stored: after a restart it will be found again", "error", err)
	}
}

// answer is what one member answered.
type answer struct {
	member contract.Member
	hashes *Hashes
	err    error
}

var errScheme = errors.New("it runs a release that computes the hash in another way")

// ask asks all members at once. This node's own answer is the first.
func (c *Check) ask(ctx context.Context) []answer {
	ctx, cancel := poll.WithTimeout(ctx, askTimeout)
	defer cancel()
	own := c.Hashes()
	answers := []answer{{hashes: own}}
	for _, m := range c.group.Members() {
		if m.ID == c.o.NodeID {
			answers[0].member = m
		} else {
			answers = append(answers, answer{member: m})
		}
	}
	if answers[0].member.ID == "" { // joining, or removed
		answers[0].member.ID = c.o.NodeID
	}
	var wg sync.WaitGroup
	for i := range answers[1:] {
		a := &answers[i+1]
		wg.Go(func() {
			a.hashes, a.err = c.group.FetchHashes(ctx, a.member)
			if a.err == nil && a.hashes.Scheme != own.Scheme {
				a.err = errScheme
			}
		})
	}
	wg.Wait()
	return answers
}

// judge compares the members at one index (invariant D1).
func judge(
	index uint64, answers []answer,
) (verdicts map[string]string, majority status.HashPoint) {
	voters := 0
	votes := map[status.HashPoint]int{}
	states := map[status.HashPoint]bool{}
	for _, a := range answers {
		if a.member.Voter {
			voters++
		}
		if a.err != nil {
			continue
		}
		if p, ok := a.hashes.at(index); ok {
			states[p] = true
			if a.member.Voter {
				votes[p]++
			}
		}
	}
	for p, n := range votes {
		if 2*n > voters {
			majority = p
		}
	}
	verdicts = map[string]string{}
	for _, a := range answers {
		if a.err != nil {
			continue
		}
		p, ok := a.hashes.at(index)
		verdict := status.StateUnchecked
		switch {
		case !ok:
		case majority.Index != 0 && p == majority:
			verdict = status.StateAgreed
		case majority.Index != 0:
			verdict = status.StateDiverged
		case len(states) > 1:
			verdict = status.StateDisputed
		}
		verdicts[a.member.ID] = verdict
	}
	return verdicts, majority
}

// Compare compares the states of all members at the newest hash point that all of them have. With
// fresh, all nodes first store a new one, if there is a leader.
func (c *Check) Compare(ctx context.Context, fresh bool) *status.Consistency {
	if !fresh {
		return c.report(c.ask(ctx))
	}
	// This context does not bound the RPCs below: if the wait used up its time, all other members would seem
	// unreachable.
	waiting, cancel := context.WithTimeout(ctx, pointWait)
	defer cancel()
	want, err := c.group.AddHashPoint(waiting)
	if err != nil {
		c.log.Debug("no mark for a check of the state", "error", err)
		return c.report(c.ask(ctx))
	}
	for {
		answers := c.ask(ctx)
		if newestCommon(answers) >= want || !contract.Pause(waiting, pointPoll) {
			return c.report(answers)
		}
	}
}

// newestCommon returns the newest index at which all members that answered have a hash point.
func newestCommon(answers []answer) uint64 {
	count, nodes := map[uint64]int{}, 0
	for _, a := range answers {
		if a.err != nil {
			continue
		}
		nodes++
		for _, p := range a.hashes.Points {
			count[p.Index]++
		}
	}
	newest := uint64(0)
	for index, n := range count {
		if n == nodes {
			newest = max(newest, index)
		}
	}
	return newest
}

func (c *Check) report(answers []answer) *status.Consistency {
	report := &status.Consistency{Index: newestCommon(answers), Verdict: status.StateUnchecked}
	verdicts, majority := judge(report.Index, answers)
	if majority.Index != 0 {
		report.Verdict = status.StateAgreed
	}
	for _, a := range answers {
		s := status.ConsistencyState{
			ID:        a.member.ID,
			HTTPAddr:  a.member.HTTPAddr,
			Voter:     a.member.Voter,
			Reachable: a.err == nil,
			Verdict:   status.StateUnchecked,
		}
		if a.err != nil {
			s.Error = a.err.Error()
		} else {
			s.AppliedIndex = a.hashes.Now.Index
			if at, ok := a.hashes.at(report.Index); ok {
				s.At = &at
			}
			s.Verdict = verdicts[s.ID]
			s.Diverged = a.hashes.Diverged
		}
		// A node that has stopped stays stopped, even if its state became right again.
		if s.Diverged != "" {
			s.Verdict = status.StateDiverged
		}
		if s.Verdict == status.StateDiverged || s.Verdict == status.StateDisputed &&
			report.Verdict != status.StateDiverged {
			report.Verdict = s.Verdict
		}
		report.Nodes = append(report.Nodes, s)
	}
	slices.SortFunc(report.Nodes, func(a, b status.ConsistencyState) int { return cmp.Compare(a.ID, b.ID) })
	return report
}

// Status returns what the node's status says about its state.
func (c *Check) Status() status.StateStatus {
	hashes := c.Hashes()
	s := status.StateStatus{Hash: hashes.Now, Verdict: status.StateUnchecked, Diverged: hashes.Diverged}
	if n := len(hashes.Points); n > 0 {
		s.Point = &hashes.Points[n-1]
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s.ComparedIndex = c.settled
	switch {
	case s.Diverged != "":
		s.Verdict = status.StateDiverged
	case c.disputed != 0:
		s.Verdict = status.StateDisputed
	case c.settled != 0:
		s.Verdict = status.StateAgreed
	}
	return s
}

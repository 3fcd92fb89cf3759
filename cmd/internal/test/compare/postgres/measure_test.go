package postgres

import (
	"fmt"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
)

const (
	rounds = 3

	// A server is done once it has been quiet for this long. Writes start more work in the background than searches.
	quietAfterSearches = 250 * time.Millisecond
	quietAfterWrites   = time.Second
	quietAfterCatchUp  = 2 * time.Second

	pollInterval = 250 * time.Millisecond
)

// server is a database that is being measured.
type server struct {
	database
	idleCores float64 // the share of a core that it takes without requests
}

// cost is the CPU time of all of a server's processes, and the time by the clock.
type cost struct{ cpu, elapsed time.Duration }

func (r *run) pause(d time.Duration) {
	contract.Pause(r.ctx, d)
	must(r.tb, "wait", r.ctx.Err())
}

// measureIdle measures the new, empty servers.
func (r *run) measureIdle() {
	const window = 2 * time.Second
	r.pause(time.Second) // for the work of starting
	var before [2]time.Duration
	for i, s := range r.servers {
		before[i] = s.cpuTime()
	}
	r.pause(window)
	for i, s := range r.servers {
		s.idleCores = (s.cpuTime() - before[i]).Seconds() / window.Seconds()
		r.report.idleCores[i] = append(r.report.idleCores[i], s.idleCores)
		r.report.versions[i] = s.name() + " " + s.version()
	}
}

// settle waits until the server has been quiet for some time, and returns its CPU time at the start of that.
func (r *run) settle(s *server, quiet time.Duration) time.Duration {
	busy := time.Duration((0.02 + 2*s.idleCores) * float64(pollInterval))
	deadline := time.Now().Add(stepTimeout)
	latest := s.cpuTime()
	settled := latest
	for waited := time.Duration(0); waited < quiet; {
		if time.Now().After(deadline) {
			r.tb.Fatalf("%s doesn't become idle", s.name())
		}
		r.pause(pollInterval)
		waited += pollInterval
		previous := latest
		latest = s.cpuTime()
		if latest-previous > busy {
			settled = latest
			waited = 0
		}
	}
	return settled
}

// cost runs some work. Its CPU time includes what the server does in the background afterwards.
func (r *run) cost(s *server, quiet time.Duration, work func()) cost {
	before := s.cpuTime()
	began := time.Now()
	work()
	elapsed := time.Since(began)
	return cost{cpu: r.settle(s, quiet) - before, elapsed: elapsed}
}

// bulkLoad fills both servers. The CPU time includes the work that they have put off.
func (r *run) bulkLoad(docs []document) (costs [2]cost) {
	fmt.Println("loading", len(docs), "documents")
	for i, s := range r.servers {
		costs[i] = r.cost(s, quietAfterWrites, s.bulkLoad(docs))
		costs[i].cpu += r.cost(s, quietAfterCatchUp, s.catchUp).cpu
	}
	return costs
}

// perRound returns the number of operations for a row that has n in each round at scale 1. It is a multiple of the
// rounds and the clients.
func (r *run) perRound(n int) int { return rounds * manyClients * r.scaled(n/manyClients) }

// measure adds a row to the report, and returns each server's outcomes. The servers take turns, and each round begins
// with the one that was last, so that a machine whose speed drifts favours neither.
func (r *run) measure(row row, w workload) (outcomes [2][]outcome) {
	fmt.Printf("%s, clients: %d\n", row.name, row.clients)
	quiet := quietAfterSearches
	if row.writes {
		quiet = quietAfterWrites
	}
	var ops [2][]operation
	for i, s := range r.servers {
		ops[i] = w(s)
		s.connect(row.clients)
		r.settle(s, 2*pollInterval)
	}
	size := len(ops[0]) / rounds
	var costs [2][]cost
	order := []int{0, 1}
	for round := range rounds {
		for _, i := range order {
			s := r.servers[i]
			s.connect(row.clients)
			costs[i] = append(costs[i], r.cost(s, quiet, func() {
				outcomes[i] = append(outcomes[i], r.send(s, row.clients, ops[i][round*size:][:size])...)
			}))
		}
		slices.Reverse(order)
	}
	for i, s := range r.servers {
		if row.writes {
			// Flushes and compactions fall into some rounds only, so all rounds count.
			total := sum(costs[i])
			total.cpu += r.cost(s, quietAfterCatchUp, s.catchUp).cpu
			row.figures[i] = total.per(len(ops[i]))
		} else {
			row.figures[i] = median(costs[i]).per(size)
		}
		row.figures[i].latency = latency(outcomes[i])
	}
	r.report.rows = append(r.report.rows, row)
	return outcomes
}

// per divides a cost among operations.
func (c cost) per(operations int) figures {
	return figures{cpu: c.cpu / time.Duration(operations), perSecond: float64(operations) / c.elapsed.Seconds()}
}

func sum(costs []cost) (total cost) {
	for _, c := range costs {
		total.cpu += c.cpu
		total.elapsed += c.elapsed
	}
	return total
}

func median(costs []cost) cost {
	var cpu, elapsed []time.Duration
	for _, c := range costs {
		cpu = append(cpu, c.cpu)
		elapsed = append(elapsed, c.elapsed)
	}
	slices.Sort(cpu)
	slices.Sort(elapsed)
	return cost{cpu: cpu[len(costs)/2], elapsed: elapsed[len(costs)/2]}
}

func latency(outcomes []outcome) *bench.Latency {
	recorder := bench.NewRecorder()
	for _, o := range outcomes {
		recorder.Done(o.latency)
	}
	return new(recorder.Summary(0).Latency)
}

package postgres

import (
	"context"
	"runtime"
	"runtime/debug"
	"time"

	"golang.org/x/sync/errgroup"
)

// operation is what a row of the table counts: some requests that a client sends one after the other.
type operation []request

// outcome is the latency of an operation, and the response to its last request.
type outcome struct {
	latency  time.Duration
	response response
}

// send runs the operations in a closed loop. Client c takes operation c, c+clients and so on. The clients must be
// connected.
func (r *run) send(db database, clients int, ops []operation) []outcome {
	// The clients share the machine with the servers. They get one thread, and no garbage collection delays them.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))

	ctx, cancel := context.WithTimeout(r.ctx, stepTimeout)
	defer cancel()
	outcomes := make([]outcome, len(ops))
	var group errgroup.Group
	for client := range clients {
		group.Go(func() (err error) {
			for i := client; i < len(ops) && ctx.Err() == nil; i += clients {
				began := time.Now()
				for _, request := range ops[i] {
					outcomes[i].response, err = request(ctx, client)
					if err != nil {
						return err
					}
				}
				outcomes[i].latency = time.Since(began)
			}
			return ctx.Err()
		})
	}
	must(r.tb, db.name(), group.Wait())
	return outcomes
}

// hits decodes the responses to searches.
func (r *run) hits(db database, outcomes []outcome) [][]hit {
	var found [][]hit
	for _, o := range outcomes {
		hits, err := o.response()
		must(r.tb, db.name(), err)
		found = append(found, hits)
	}
	return found
}

// search returns the hits of each query, and measures nothing.
func (r *run) search(db database, clients int, queries []query) [][]hit {
	db.connect(clients)
	return r.hits(db, r.send(db, clients, searches(queries)(db)))
}

// workload encodes the same operations for either database.
type workload func(db database) []operation

// each returns a workload with one operation for each item.
func each[T any](items []T, encode func(db database, item T) operation) workload {
	return func(db database) []operation {
		ops := make([]operation, len(items))
		for i, item := range items {
			ops[i] = encode(db, item)
		}
		return ops
	}
}

func searches(queries []query) workload {
	return each(queries, func(db database, q query) operation { return operation{db.search(q)} })
}

// Package bench generates load against a cluster and measures it.
//
// In a closed loop each worker starts its next job when the last one is done. In an open loop jobs start at
// a fixed rate, whether or not earlier ones are done. There, latency is measured from the time when the job
// was due, not from when a worker was free. Otherwise a server that hangs for a second would slow down only
// a few measured requests ("coordinated omission"). For the same reason, jobs that never started because
// all workers were busy are counted, and their waiting time is part of the latencies.
//
// Every load has a limit, and ends when its context is canceled. All data depends only on the run's seed, so
// the verification can generate it again.
package bench

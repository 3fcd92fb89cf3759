// Package chaos runs a cluster of real processes through faults while clients
// write and read (package workload), and checks that every promise was kept.
// DESIGN.md describes the faults and the checkers.
//
//	go test ./cmd/internal/test/chaos        short runs with a fixed seed, with and without shards
//	make chaos                               a short run with a random seed
//	make chaos SEED=42 DURATION=30m          a long one
//	make chaos FAULTS=disk_full_leader,ring  only these faults
//	make soak                                half an hour, with quiet phases
//	make illness                             one ill node at a time, and what users get meanwhile
//
// The seed decides the faults, their order, targets and times, and what each
// client does, but not how the processes interleave: runs with the same seed
// are similar, not the same.
//
// Disk faults need root, because they mount file systems. By default, they
// occur only in runs that last a minute or more.
//
// A failed run leaves history, events, logs and data in a folder of its own, in
// the temporary directory or PROCTEST_KEEP, and prints the command that
// repeats it.
//
// # The parts
//
//   - run.go, phases.go, schedule.go: a run with one shard, and the schedule of its faults.
//   - faults.go, storagefaults.go: the faults of processes, links and disks.
//   - operators.go, backups.go, purge.go: an operator's procedures, which are run like faults.
//   - shards.go, shards_operators.go: a run with several shards, and its own faults.
//   - illrun.go, illnesses.go, illusers.go: a run with default settings in which one node at a time is ill.
//   - network.go, proxy.go, clusternetwork.go, dialer.go: the proxies that cut and slow the links between nodes.
//   - balancer.go, escape.go: the load balancer, and the check that its clients get away from a node that is cut off.
//   - verify.go runs the checkers in book.go, hashes.go, logs.go, terms.go, floors.go and resources.go.
//   - report.go: the figures of a run.
package chaos

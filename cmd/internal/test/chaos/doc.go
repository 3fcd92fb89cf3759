// Package chaos runs a cluster of real processes through faults while clients
// write and read (package workload), and checks that every promise was kept.
// DESIGN.md lists the faults and the checkers.
//
//	make test-chaos                          short runs with a fixed seed, with and without shards
//	make chaos                               a short run with a random seed
//	make chaos SEED=42 DURATION=30m          a long one
//	make chaos FAULTS=disk_full_leader,ring  only these faults
//	make soak                                half an hour, with quiet phases
//
// The seed decides the faults, their order, targets and times, and what each
// client does, but not how the processes interleave: runs with the same seed
// are similar, not the same.
//
// Faults of disks need root, for mounts, and come in runs of a minute or more.
//
// A failed run leaves history, events, logs and data in a folder of its own, in
// the temporary directory or PROCTEST_KEEP, and prints the command that
// repeats it.
package chaos

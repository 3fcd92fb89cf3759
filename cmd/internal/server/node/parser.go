package node

import (
	"runtime"

	"github.com/snipdb/snipdb/cmd/internal/server/memory"
	"github.com/snipdb/snipdb/httpapi/files/sandbox"
)

// newParser returns the pool of child processes that parse files. The children count against the memory limit of the
// node's container, so they share what the node itself doesn't use at the moment. limit is 0 if it is unknown.
func newParser(command []string, limit uint64, governor *memory.Governor) *sandbox.Pool {
	// Half of the cores, but at least two, so that one slow file doesn't block all others.
	workers := min(max(runtime.GOMAXPROCS(0)/2, 2), 4)
	if limit == 0 {
		return sandbox.NewPool(sandbox.Options{Command: command, Workers: workers})
	}
	// No more workers than the limit has room for at their full size, but at least one.
	workers = min(workers, max(int(limit/sandbox.MaxMemory), 1))
	return sandbox.NewPool(sandbox.Options{
		Command:    command,
		Workers:    workers,
		Memory:     func() int64 { return governor.Free(sandbox.MinMemory) / int64(workers) },
		FreeMemory: governor.DropCaches,
		Charge:     governor.Charge,
		// A node that isn't busy can spare a third of its memory, so waiting is unlikely to help a file that needs
		// more.
		AmpleMemory: min(int64(limit)/3/int64(workers), sandbox.MaxMemory),
	})
}

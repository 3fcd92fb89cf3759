package command

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/storage/failpoint"
)

// Cost estimates what it takes to apply a command. A command's size says little about that, because a small command may
// rewrite, delete or repeat much stored data. The leader computes the cost before it proposes a command. It is no part
// of the format, and may differ between releases.
type Cost struct {
	// Memory is the most bytes that a node holds for the command.
	Memory int64
	// Work is about how long the command holds up other writes, on one core of a small cloud machine.
	Work time.Duration
	// Stored is about how many bytes the command writes to the storage.
	Stored int64
	// Mandatory is set if the command must not be refused for its cost: it is a retry whose result is stored, or it
	// belongs to the background work of an embedder.
	Mandatory bool
}

// A step is an entry that the smallest node holds without preparation, and that other writes hardly notice. These
// limits bound the commands that share an entry, and each piece of the work that the server divides.
const (
	StepMemory = 32 << 20
	stepWork   = 350 * time.Millisecond
)

// FitsStep reports whether the cost is within the limits of a step.
func (c Cost) FitsStep() bool {
	return c.Memory <= StepMemory && c.Work <= time.Duration(failpoint.Value(failpoint.StepWork, int64(stepWork)))
}

type memoryCeilingKey struct{}

// WithMemoryCeiling tells an estimate that its caller treats all costs with more memory than bytes alike. The estimate
// may then stop as soon as it has passed them. 0 means that there is no ceiling.
func WithMemoryCeiling(ctx context.Context, bytes int64) context.Context {
	return context.WithValue(ctx, memoryCeilingKey{}, bytes)
}

// MemoryCeiling returns the bytes of WithMemoryCeiling, or 0.
func MemoryCeiling(ctx context.Context) int64 {
	bytes, _ := ctx.Value(memoryCeilingKey{}).(int64)
	return bytes
}

package bert

import (
	"sync"

	"github.com/snipdb/snipdb/cluster/embedder/bert/internal/tokenizer"
	"github.com/snipdb/snipdb/cluster/fair"
)

const (
	// longTokens is the most tokens of an ordinary pass. Those need little memory, and the CPUs limit their number.
	longTokens = 512
	// longPassBytes bounds the memory of the longer passes of one priority. It holds a text of 8,192 tokens for a large
	// model, or three for a small one. A pass that needs more runs alone.
	longPassBytes = 256 << 20
)

var (
	// scratchMemory holds the memory of finished ordinary passes, as *[]float32.
	scratchMemory sync.Pool
	// longPassMemory has a limit for each priority, so that no search waits for a pass that gets little CPU time. A
	// pass gets its memory before its CPU.
	longPassMemory = func() (all [reranking + 1]*fair.Semaphore) {
		for i := range all {
			all[i] = fair.NewSemaphore(fair.Limits{Capacity: longPassBytes})
		}
		return all
	}()
)

// isLong reports whether a pass has more than longTokens. Such a pass has a single text.
func isLong(pass []tokenizer.Encoding) bool { return len(pass[0].IDs) > longTokens }

// reservation returns how much of longPassBytes a pass takes.
func (n *network) reservation(pass []tokenizer.Encoding) int64 {
	_, floats := n.newPass(pass)
	return min(4*int64(floats), longPassBytes)
}

// allocateScratch returns the memory for a pass. That of a long pass is outside Go's heap, and goes back to the system
// when it is released.
func allocateScratch(floats int, long bool) (memory []float32, release func(), err error) {
	if long {
		own := &arena{}
		memory, err = own.allocate(floats)
		return memory, own.free, err
	}
	pooled, _ := scratchMemory.Get().(*[]float32)
	if pooled == nil || len(*pooled) < floats {
		pooled = new(make([]float32, floats))
	}
	return *pooled, func() { scratchMemory.Put(pooled) }, nil
}

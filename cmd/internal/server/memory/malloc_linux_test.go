package memory

import (
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/server/memory/malloctest"
)

func TestFreeMemoryBetweenBlocksInUseIsReturned(t *testing.T) {
	const bytes = 64 << 20
	defer malloctest.Fragment(bytes)()
	before := Used()
	trimMalloc()
	if after := Used(); after > before-bytes/2 {
		t.Errorf("the process has used %d bytes, and still uses %d", before, after)
	}
}

// Every mutated package gets a copy of this file, under its own package name.
package mistake

import (
	"os"
	"sync"
	"time"

	"github.com/snipdb/snipdb/storage/failpoint"
)

var markReached = sync.OnceFunc(func() {
	if path := os.Getenv("MUTANT_REACHED"); path != "" {
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			panic(err)
		}
	}
})

// reached reports to the test that the mistake was made. It is always true.
func reached() bool {
	markReached()
	return true
}

// nodeClockMs is the clock of this node, which no log entry may depend on.
func nodeClockMs() int64 {
	reached()
	return time.Now().UnixMilli() + failpoint.Value(failpoint.ClockOffset, 0)
}

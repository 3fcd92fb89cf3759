// Package testenv tells `go test` what a test needs: time, an idle machine, or a run that isn't cached. It is only for
// tests, and is in storage so that every package can import it.
package testenv

import (
	"flag"
	"os"
	"strings"
	"testing"
)

// Long skips the test under -short. It is for a test that takes more than about a second, or that downloads something.
func Long(tb testing.TB) {
	tb.Helper()
	if testing.Short() {
		tb.Skip("too long for -short")
	}
}

// Timed is for a test that fails unless something happens within about a second. The test is skipped under -short, and
// otherwise waits until its package has a turn (see TakeTurn). The test's name must end in _Timed, by which
// `make test-timed` selects such tests to run them alone.
func Timed(tb testing.TB) {
	tb.Helper()
	if !strings.HasSuffix(tb.Name(), "_Timed") {
		tb.Fatalf("rename this test to %s_Timed, or CI will run it at a low priority", tb.Name())
	}
	Long(tb)
	awaitTurn()
}

// PreventCaching keeps the result of the package's tests out of Go's test cache. Use it if a test builds or runs
// another program, whose inputs the cache can't see. Call it in a test, or after m.Run. It deletes the test binary's
// log of opened files, without which the go command caches nothing.
func PreventCaching() {
	if file := flag.Lookup("test.testlogfile").Value.String(); file != "" {
		_ = os.Remove(file)
	}
}

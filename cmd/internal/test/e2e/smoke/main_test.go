// Package smoke has the end-to-end tests that also run under -short.
package smoke

import (
	"os"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/storage/testenv"
)

func TestMain(m *testing.M) {
	testenv.TakeTurn(1)
	os.Exit(proctest.Main(m))
}

// Package clients tests the Python and TypeScript clients and the framework packages. It needs pip and npm.
package clients

import (
	"os"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

func TestMain(m *testing.M) { os.Exit(proctest.MainOfLongTests(m, 2)) }

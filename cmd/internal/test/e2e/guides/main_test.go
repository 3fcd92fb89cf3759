// Package guides runs the examples of the manual.
package guides

import (
	"os"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

func TestMain(m *testing.M) { os.Exit(proctest.MainOfLongTests(m, 4)) }

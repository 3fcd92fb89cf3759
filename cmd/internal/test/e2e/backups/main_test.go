// Package backups tests backups, restores, purges, and the ways to undo a mistake.
package backups

import (
	"os"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

func TestMain(m *testing.M) { os.Exit(proctest.MainOfLongTests(m, 4)) }

// Package nodes tests one Raft group: starts, crashes, joins, snapshots, full disks, overload and monitoring.
package nodes

import (
	"os"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

func TestMain(m *testing.M) { os.Exit(proctest.MainOfLongTests(m, 4)) }

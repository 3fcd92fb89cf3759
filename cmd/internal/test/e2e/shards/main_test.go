// Package shards tests clusters of several shards, also while slots move.
package shards

import (
	"os"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

func TestMain(m *testing.M) { os.Exit(proctest.MainOfLongTests(m, 4)) }

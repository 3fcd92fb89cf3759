package cluster

import (
	"testing"

	"go.uber.org/goleak"
)

// TestMain fails the package if a test leaves a goroutine behind. newTestCluster checks the same,
// so that the test is named.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

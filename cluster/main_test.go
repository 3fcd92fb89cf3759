package cluster

import (
	"testing"

	"go.uber.org/goleak"
)

// TestMain fails the package if a test leaves a goroutine behind.
//
//test:cluster
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

package cluster

import (
	"testing"

	"go.uber.org/goleak"
)

// TestMain fails the package if a test leaves a goroutine behind.
//
//test:cluster
func TestMain(m *testing.M) {
	// A stopped Raft may never complete a future, and the library has no way to end the wait for one: see wait.
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*deferError).Error"))
}

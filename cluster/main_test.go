package cluster

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/snipdb/snipdb/storage/testenv"
)

// TestMain fails the package if a test leaves a goroutine behind.
func TestMain(m *testing.M) {
	testenv.TakeTurn(6)
	// A stopped Raft may never complete a future, and the library has no way to end the wait for one: see wait.
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("github.com/hashicorp/raft.(*deferError).Error"))
}

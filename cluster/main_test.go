package cluster

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/snipdb/snipdb/storage/testenv"
)

// TestMain fails the package if a test leaves a goroutine behind.
func TestMain(m *testing.M) {
	testenv.TakeTurn(6)
	goleak.VerifyTestMain(m)
}

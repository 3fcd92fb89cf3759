package shards

import "testing"

// TestMain exists only to carry the directive below, which assigns the package's tests to the test step "cluster".
//
//test:cluster
func TestMain(m *testing.M) { m.Run() }

package shards

import "testing"

// TestMain is only here for its directive, which gives the package's tests their step.
//
//test:cluster
func TestMain(m *testing.M) { m.Run() }

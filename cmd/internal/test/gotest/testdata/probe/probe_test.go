// Package probe has a test with each possible result, for the tests of gotest.
package probe

import (
	"os"
	"testing"
)

var leaked bool

func TestMain(m *testing.M) {
	m.Run()
	if leaked {
		os.Exit(1)
	}
}

func TestLeaks(*testing.T) { leaked = true }

func TestWaits(t *testing.T) { t.Parallel() }

func TestPasses(t *testing.T) { t.Log("output of a passing test") }

func TestFails(t *testing.T) { t.Error("output of a failing test") }

func TestExits(t *testing.T) {
	t.Log("last words")
	os.Exit(3)
}

func TestSkips(t *testing.T) {
	t.Run("subtest", func(t *testing.T) {
		t.Log("not the reason")
		t.Skip("a tool is missing:\nsecond line")
	})
}

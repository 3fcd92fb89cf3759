package repo_test

import (
	"log"
	"os"
	"testing"
)

// TestMain runs the tests in the root of the repository, so that they name files as the documentation does.
func TestMain(m *testing.M) {
	if err := os.Chdir("../../../.."); err != nil {
		log.Fatal(err)
	}
	os.Exit(m.Run())
}

package repo_test

import (
	"log"
	"os"
	"testing"

	"github.com/snipdb/snipdb/storage/testenv"
)

// TestMain runs the tests in the root of the repository, so that they name files as the documentation does.
func TestMain(m *testing.M) {
	if err := os.Chdir("../../../.."); err != nil {
		log.Fatal(err)
	}
	m.Run()
	testenv.PreventCaching() // go, git and make read the repository for these tests
}

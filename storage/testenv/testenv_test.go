package testenv

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// probe is the source of three packages in a temporary module. Its test fails if another package's test runs meanwhile.
const probe = `package probe

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"testing"
	"time"

	"probes/testenv"
)

func TestMain(m *testing.M) {
	testenv.TakeTurn(7)
	m.Run()
}

func TestAlone(t *testing.T) {
	if err := os.Mkdir("../running", 0o700); err != nil {
		t.Fatal("another package runs: ", err)
	}
	defer os.Remove("../running")
	time.Sleep(time.Second) // an overlap needs time to show
	t.Log("parallel is", flag.Lookup("test.parallel").Value)
}

// Fuzzing starts its workers like this.
func TestAChildSharesTheTurn(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if out, err := exec.CommandContext(ctx, os.Args[0], "-test.run=^$").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}
`

func TestPackagesTakeTurns(t *testing.T) {
	Long(t)
	PreventCaching()
	dir := t.TempDir()
	files := map[string]string{
		"go.mod":          "module probes\ngo 1.27\n",
		"a/probe_test.go": probe,
		"b/probe_test.go": probe,
		"c/probe_test.go": probe,
	}
	if err := os.CopyFS(filepath.Join(dir, "testenv"), os.DirFS(".")); err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("go", "test", "-vet=off", "-count=1", "-v", "-p=3", "./a", "./b", "./c")
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "GOMAXPROCS=2")
	out, err := cmd.CombinedOutput()
	if err != nil || strings.Count(string(out), "parallel is 7") != 3 {
		t.Errorf("%v\n%s", err, out)
	}
}

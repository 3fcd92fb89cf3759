package proctest

import (
	"os"
	"path/filepath"
	"testing"
)

func TestAReleaseIsBuiltWithItsOwnToolchain(t *testing.T) {
	for goMod, want := range map[string]string{
		"go 1.26.8\n":                       "GOTOOLCHAIN=go1.26.8",
		"go 1.27.0\n\ntoolchain go1.27.5\n": "GOTOOLCHAIN=go1.27.5",
	} {
		checkout := t.TempDir()
		if err := os.WriteFile(filepath.Join(checkout, "go.mod"), []byte(goMod), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd, err := GoCommand(checkout, "build")
		if err != nil {
			t.Fatal(err)
		}
		if got := cmd.Env[len(cmd.Env)-1]; got != want {
			t.Errorf("with %q, the command sets %s, want %s", goMod, got, want)
		}
	}
}

//go:build race

package proctest

import (
	"debug/buildinfo"
	"testing"
)

// Only `make race` uses a server with the race detector, so only a race build has this test.
func TestServerIsBuiltWithTheRaceDetector(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the server")
	}
	t.Setenv(raceVariable, "1")
	for name, want := range map[string]string{"snipdb": "true", "snipctl": ""} {
		info, err := buildinfo.ReadFile(Binary(t, name))
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, s := range info.Settings {
			if s.Key == "-race" {
				got = s.Value
			}
		}
		if got != want {
			t.Errorf("%s is built with -race=%s", name, got)
		}
	}
}

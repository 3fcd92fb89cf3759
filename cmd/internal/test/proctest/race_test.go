package proctest

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestMain(m *testing.M) { os.Exit(Main(m)) }

// recorder records errors instead of failing the test.
type recorder struct {
	testing.TB
	errors []string
}

func (r *recorder) Errorf(format string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(format, args...))
}
func (r *recorder) Failed() bool        { return len(r.errors) > 0 }
func (r *recorder) Logf(string, ...any) {}

const oneRace = "==================\nWARNING: DATA RACE\nWrite at 0x00c000 by goroutine 7:\n  main.f()\n      f.go:%d\n==================\n"

func TestDataRacesFailTheTest(t *testing.T) {
	rows := []struct {
		log  string
		want []string
	}{
		{"level=info msg=started\n", nil},
		{"level=info\n" + fmt.Sprintf(oneRace, 1) + "level=info\n" + fmt.Sprintf(oneRace, 2), []string{"n1 had 2 data races", "f.go:1"}},
		{"WARNING: DATA RACE\nRead at 0x1 by goroutine 3:\n  cut", []string{"n1 had 1 data races", "goroutine 3"}},
	}
	for _, r := range rows {
		test := &recorder{TB: t}
		n := &Node{ID: "n1", tb: test}
		_, _ = n.Write([]byte(r.log))
		n.cleanup()
		if len(test.errors) != min(1, len(r.want)) {
			t.Errorf("%q: %q", r.log, test.errors)
			continue
		}
		for _, part := range r.want {
			if !strings.Contains(test.errors[0], part) || strings.Contains(test.errors[0], "f.go:2") {
				t.Errorf("%q: %q, want %q in it", r.log, test.errors[0], part)
			}
		}
	}
}

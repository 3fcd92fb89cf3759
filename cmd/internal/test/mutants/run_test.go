package mutants

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// settings are the variables of a run.
type settings struct {
	all  bool // every mutant, and not only the quick ones
	seed uint64
}

func readSettings(t *testing.T) settings {
	t.Helper()
	s := settings{all: os.Getenv("SNIPDB_MUTANTS") == "1", seed: 7}
	if text := os.Getenv("SNIPDB_MUTANTS_SEED"); text != "" {
		var err error
		if s.seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("SNIPDB_MUTANTS_SEED: %v", err)
		}
	}
	return s
}

// repeat returns the command that runs one mutant again.
func (s settings) repeat(m mutant) string {
	return fmt.Sprintf("make mutants MUTANT=%s SEED=%d", m.name, s.seed)
}

// runner builds the binaries and runs the checks.
type runner struct {
	s    settings
	dir  string // for the binaries
	keep string // for the output and data of checks that did not catch a mutant
	// sound are the checks that passed without a mutant, and how long they took.
	sound   map[string]time.Duration
	results []*result
	start   time.Time
}

// result is the result of one mutant.
type result struct {
	mutant
	by      string   // the check that caught it
	found   []string // the checkers that failed
	missed  []string // checks that did not catch it
	unsound string   // a check that fails without the mutant too
	took    time.Duration
}

func newRunner(t *testing.T, s settings) *runner {
	t.Helper()
	keep, err := os.MkdirTemp("", fmt.Sprintf("snipdb-mutants-%d-", s.seed))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Remove(keep) }) // only if it is empty
	return &runner{
		s:     s,
		dir:   t.TempDir(),
		keep:  keep,
		sound: map[string]time.Duration{},
		start: time.Now(),
	}
}

// run runs the checks of one mutant until one catches it.
func (r *runner) run(t *testing.T, m mutant) {
	result := &result{mutant: m}
	r.results = append(r.results, result)
	begin := time.Now()
	defer func() { result.took = time.Since(begin) }()
	defer func() { _ = os.RemoveAll(filepath.Join(r.dir, m.name)) }() // its binaries are large
	checks := m.checks
	if !r.s.all {
		checks = checks[len(checks)-1:] // the fastest
	}
	for _, c := range checks {
		if !r.baseline(t, m, c) {
			result.unsound = c.name
			return
		}
		if result.found = r.try(t, m, c); len(result.found) > 0 {
			result.by = c.name
			t.Logf("caught by %s: %s", c.name, strings.Join(result.found, ", "))
			_ = os.RemoveAll(filepath.Join(r.keep, m.name))
			return
		}
		result.missed = append(result.missed, c.name)
	}
	t.Errorf("no check catches %s (%s); their output is in %s; to repeat:\n  %s",
		m.name, m.breaks, filepath.Join(r.keep, m.name), r.s.repeat(m))
}

// try runs a check with the mutant and returns the checkers that caught it.
func (r *runner) try(t *testing.T, m mutant, c check) []string {
	t.Helper()
	out, reached, err := r.execute(t, c, &m, r.evidence(m, c.name))
	by, beside := c.caught(out)
	switch {
	case !reached:
		t.Logf("%s did not execute the mutant's code: %v", c.name, err)
	case err != nil && len(by) > 0:
		return by
	case err != nil:
		t.Logf("%s failed (%v), but not the checkers %v: %v", c.name, err, c.by, beside)
	}
	return nil
}

// evidence returns the folder for the output and data of a check.
func (r *runner) evidence(m mutant, name string) string {
	return filepath.Join(r.keep, m.name, regexp.MustCompile(`[^\w.]+`).ReplaceAllString(name, "-"))
}

// baseline runs a check once without a mutant. It must pass.
func (r *runner) baseline(t *testing.T, m mutant, c check) bool {
	t.Helper()
	if _, done := r.sound[c.name]; done {
		return true
	}
	begin := time.Now()
	keep := r.evidence(m, "without-it-"+c.name)
	if out, _, err := r.execute(t, c, nil, keep); err != nil {
		t.Errorf("%s fails without a mutant: %v; its output is in %s; to repeat:\n  %s\n%s",
			c.name, err, keep, r.s.repeat(m), tail(out))
		return false
	}
	_ = os.RemoveAll(keep)
	_ = os.Remove(filepath.Dir(keep)) // only if it is empty
	r.sound[c.name] = time.Since(begin)
	return true
}

// execute runs a check with a mutant; nil means without one. reached tells whether the mutant's code was
// executed. The output and data of the check are in keep.
func (r *runner) execute(t *testing.T, c check, m *mutant, keep string) (out string, reached bool, err error) {
	t.Helper()
	mark := filepath.Join(r.dir, "reached")
	_ = os.Remove(mark)
	env := slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "SNIPDB_") })
	env = append(env, c.env...)
	env = append(env, "MUTANT_REACHED="+mark, "PROCTEST_KEEP="+keep)
	var binary string
	if c.processes {
		binary = r.build(t, nil, "test", c.pkg)
		env = append(env, "PROCTEST_SNIPDB="+r.build(t, m, "build", "cmd/snipdb"),
			fmt.Sprintf("SNIPDB_CHAOS_SEED=%d", r.s.seed), fmt.Sprintf("SNIPDB_CRASH_SEED=%d", r.s.seed))
	} else {
		binary = r.build(t, m, "test", c.pkg)
	}
	ctx, cancel := context.WithTimeout(context.Background(), checkWait+time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, "-test.run="+c.run, "-test.timeout="+checkWait.String(), "-test.v=false")
	cmd.Dir = filepath.Join(root, c.pkg)
	cmd.Env = env
	if err := os.MkdirAll(keep, 0o700); err != nil {
		t.Fatal(err)
	}
	text, err := cmd.CombinedOutput()
	if err := os.WriteFile(filepath.Join(keep, "output.txt"), text, 0o600); err != nil {
		t.Logf("the output of %s is not kept: %v", c.name, err)
	}
	if strings.Contains(string(text), "no tests to run") {
		t.Fatalf("%s: there is no such test", c.name)
	}
	_, statErr := os.Stat(mark)
	return string(text), statErr == nil, err
}

// build runs `go build` or `go test -c` with a mutant (nil: without one), unless it has done so before, and
// returns the path of the binary.
func (r *runner) build(t *testing.T, m *mutant, verb, pkg string) string {
	t.Helper()
	dir := filepath.Join(r.dir, "sound")
	if m != nil {
		dir = filepath.Join(r.dir, m.name)
	}
	binary := filepath.Join(dir, verb+"-"+strings.ReplaceAll(pkg, "/", "-"))
	if _, err := os.Stat(binary); err == nil {
		return binary
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	args := []string{verb, "-o", binary}
	if verb == "test" {
		args = append(append(args, "-c"), proctest.BuildFlags()...)
	} else {
		args = append(args, proctest.BuildFlags("failpoints")...) // the server
	}
	if m != nil {
		flag, err := m.writeOverlay(dir)
		if err != nil {
			t.Fatal(err)
		}
		args = append(args, flag)
	}
	cmd := exec.Command("go", append(args, "./"+pkg)...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", pkg, err, out)
	}
	return binary
}

// tail returns the end of an output, without the nodes' logs.
func tail(out string) string {
	const lines = 30
	all := slices.DeleteFunc(strings.Split(out, "\n"), func(line string) bool {
		return strings.Contains(line, " level=")
	})
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// table returns the report of a run.
func (r *runner) table() string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "mutant\twhat it breaks\tcaught by\tcheckers\tnot caught by\ttook")
	caught := 0
	by := map[string]int{} // kind of check
	for _, m := range r.results {
		verdict := "NOT CAUGHT"
		if m.by != "" {
			verdict = m.by
			caught++
			by[strings.SplitN(m.by, " ", 2)[0]]++
		}
		if m.unsound != "" {
			verdict = "INVALID: " + m.unsound + " fails without the mutant"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%v\n", m.name, m.breaks, verdict,
			strings.Join(m.found, ", "), strings.Join(m.missed, ", "), m.took.Round(time.Second))
	}
	_ = w.Flush()
	var counts []string
	for _, name := range slices.Sorted(maps.Keys(by)) {
		counts = append(counts, fmt.Sprintf("%s %d", name, by[name]))
	}
	fmt.Fprintf(&text, "seed %d: %d of %d mutants caught (%s); %d checks passed without one; in %v\n",
		r.s.seed, caught, len(r.results), strings.Join(counts, ", "), len(r.sound), time.Since(r.start).Round(time.Second))
	return text.String()
}

// Command gotest is how the Makefile runs the tests of `make test` and `make test-full`. It passes its arguments to
// `go test`, with these differences:
//
//   - It prints the closing line of each package and the output of the tests that failed, and nothing else.
//   - It reports each skipped test with its reason, in the file $GATE_SKIPPED or else on standard output.
//   - It names each failed test, in the file $GATE_FAILED if that is set.
//   - A run in which no test was selected fails.
//
// If $GATE_EVENTS names a file, the events of `go test -json` are appended to it. They have the duration and the
// output of every test. .ci/steps sets all three variables.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

const module = "github.com/snipdb/snipdb/"

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "gotest:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	skipped, err := appendTo(os.Getenv("GATE_SKIPPED"), os.Stdout)
	if err != nil {
		return err
	}
	failed, err := appendTo(os.Getenv("GATE_FAILED"), io.Discard)
	if err != nil {
		return err
	}
	saved, err := appendTo(os.Getenv("GATE_EVENTS"), io.Discard)
	if err != nil {
		return err
	}
	cmd := exec.Command("go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = report(io.TeeReader(events, saved), os.Stdout, lists{skipped: skipped, failed: failed})
	_ = events.Close() // if report returned early, go test must not block on the pipe
	if waitErr := cmd.Wait(); waitErr != nil {
		return waitErr // a failed build, for example, explains why no test was run
	}
	return err
}

// appendTo opens a file that stays open until the process exits. Without a name it returns the fallback.
func appendTo(name string, fallback io.Writer) (io.Writer, error) {
	if name == "" {
		return fallback, nil
	}
	return os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
}

// event is a line of `go test -json`; see `go doc test2json`. Test is empty in the events of a whole package.
type event struct {
	Action, Package, Test, Output string
}

// test is a test that has started, and has neither passed nor been skipped.
type test struct {
	pkg, name string
	output    []string
	failed    bool
	paused    bool // it waits for its turn among the parallel tests
}

// lists holds the two writers that get one line for each skipped test and for each failed test.
type lists struct{ skipped, failed io.Writer }

// report reads the events of `go test -json`, and writes results to out.
func report(events io.Reader, out io.Writer, to lists) error {
	var open []*test
	started := 0
	for lines := bufio.NewReader(events); ; {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		var e event
		if json.Unmarshal(line, &e) != nil {
			e = event{Output: string(line)} // the go command printed it as plain text
		}
		i := slices.IndexFunc(open, func(t *test) bool { return t.pkg == e.Package && t.name == e.Test })
		switch {
		case e.Action == "run":
			open = append(open, &test{pkg: e.Package, name: e.Test})
			started++
		case i >= 0 && e.Action == "output":
			if !strings.HasPrefix(e.Output, "=== ") { // not the lines RUN, PAUSE and CONT of -v
				open[i].output = append(open[i].output, e.Output)
			}
		case i >= 0 && e.Action == "skip":
			fmt.Fprintf(to.skipped, "%s %s: %s\n", strings.TrimPrefix(e.Package, module), e.Test, open[i].skipReason())
			open = slices.Delete(open, i, i+1)
		case i >= 0 && e.Action == "pass":
			open = slices.Delete(open, i, i+1)
		case i >= 0 && e.Action == "fail":
			open[i].failed = true
		case i >= 0 && (e.Action == "pause" || e.Action == "cont"):
			open[i].paused = e.Action == "pause"
		case e.Test == "" && e.Action == "fail":
			// What is still open has failed, or was running when the test binary panicked or timed out.
			for _, t := range open {
				if t.pkg == e.Package && len(t.output) > 0 {
					fmt.Fprintf(out, "=== %s\n%s", t.name, strings.Join(t.output, ""))
				}
			}
			for _, name := range failures(e.Package, open) {
				fmt.Fprintln(to.failed, strings.TrimPrefix(e.Package, module), name)
			}
		case e.Output != "PASS\n" && !strings.HasSuffix(e.Output, "[no test files]\n"):
			fmt.Fprint(out, e.Output)
		}
	}
	if started == 0 {
		return errors.New("no test was run")
	}
	return nil
}

// failures returns the names of the tests in pkg that failed or didn't finish. If there are none, it blames the
// package's build or its TestMain.
func failures(pkg string, open []*test) []string {
	var names []string
	for _, t := range open {
		switch {
		case t.pkg != pkg || t.paused:
		case t.failed:
			names = append(names, t.name)
		default:
			names = append(names, t.name+" (didn't finish)")
		}
	}
	if len(names) == 0 {
		return []string{"(its build or its TestMain)"}
	}
	return names
}

// logEntry matches the start of a message of t.Log or t.Skip.
var logEntry = regexp.MustCompile(`^\s+\S+\.go:\d+: `)

// skipReason returns the last message of a skipped test, on one line.
func (t *test) skipReason() string {
	var words []string
	for _, line := range t.output {
		if prefix := logEntry.FindString(line); prefix != "" {
			words = strings.Fields(line[len(prefix):])
		} else if !strings.HasPrefix(strings.TrimSpace(line), "--- SKIP") {
			words = append(words, strings.Fields(line)...)
		}
	}
	const longest = 400 // characters; a package manager may have written pages
	return fmt.Sprintf("%.*s", longest, cmp.Or(strings.Join(words, " "), "no reason is given"))
}

// Package teststep is only for tests: it says when they run. It is in storage so that every package can import it.
//
// Each test belongs to one step of the Makefile, such as test-shards. The directive //test:shards above its function
// names it. A directive above TestMain applies to the package's tests that have none of their own. All other tests
// belong to test-unit.
//
// If a package's tests import this package, `go test` without -run skips all but those of test-unit and test-cluster.
// The others take minutes, build programs or download something. The switch is a flag and not an environment variable,
// because Go's test cache knows only the variables that are read after the tests have begun.
package teststep

import (
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
)

// plainSteps are those that run without -run.
var plainSteps = []string{defaultStep, "test-cluster"}

// This happens before package testing parses its flags, so neither a test nor TestMain needs to call anything.
func init() {
	if !isPlainRun(os.Args) {
		return
	}
	tests, err := Find(".", nil)
	if err != nil {
		log.Fatal(err)
	}
	var names, steps []string
	for _, t := range tests {
		if !slices.Contains(plainSteps, t.Step) {
			names = append(names, t.Name)
			steps = append(steps, t.Step)
		}
	}
	if len(names) == 0 {
		return
	}
	slices.Sort(steps)
	fmt.Printf("Skipping the tests of longer steps (%d). To run them: go test -run ., or make %s\n",
		len(names), strings.Join(slices.Compact(steps), " "))
	os.Args = withSkip(os.Args, "^("+strings.Join(names, "|")+")$")
}

// isPlainRun reports whether the go command has started this test binary, without -run. It always passes
// -test.paniconexit0, which a test that starts its own binary again doesn't.
func isPlainRun(args []string) bool {
	selects := func(arg string) bool { return strings.HasPrefix(arg, "-test.run=") }
	return slices.Contains(args, "-test.paniconexit0") && !slices.ContainsFunc(args, selects)
}

// withSkip returns the arguments of a test binary that also skips what matches a pattern.
func withSkip(args []string, pattern string) []string {
	const skip = "-test.skip="
	args = slices.Clone(args)
	for i, arg := range args {
		if own, ok := strings.CutPrefix(arg, skip); ok {
			// An empty alternative would match every test.
			args[i] = strings.TrimSuffix(skip+pattern+"|"+own, "|")
		}
	}
	return slices.Insert(args, 1, skip+pattern) // a later flag overrides this one
}

// PreventCaching keeps the result of the package's tests out of Go's test cache, which doesn't see the inputs of a
// program that a test builds or runs. Call it in a test, or after m.Run. The go command caches a result together with
// the test binary's log of the files that it opened, and caches nothing if that log is missing.
func PreventCaching() {
	if file := flag.Lookup("test.testlogfile").Value.String(); file != "" {
		_ = os.Remove(file)
	}
}

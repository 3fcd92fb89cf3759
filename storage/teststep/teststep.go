// Package teststep decides which make target runs each test. It is only for tests, and is in storage so that every
// package can import it.
//
// Each test belongs to one step of the Makefile. For example, the directive //test:shards above a test function puts
// the test in test-shards. A directive above TestMain is the default for the package. All other tests belong to
// test-unit.
//
// If a package's tests import this package, `go test` without -run runs only the tests of plainSteps. The other tests
// take minutes, build programs or download something. They are enabled by the -run flag rather than by an environment
// variable, because Go's test cache ignores variables that are read before the tests begin.
package teststep

import (
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
)

// plainSteps are the steps whose tests `go test` runs if it has no -run flag.
var plainSteps = []string{defaultStep, "test-timed", "test-cluster"}

// init adds a -test.skip flag for the tests of the longer steps. It runs before package testing parses its flags, so
// neither a test nor TestMain needs to call anything.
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

// isPlainRun reports whether `go test` has started this test binary without -run. It recognizes the go command by
// -test.paniconexit0, which that command always passes. A test that starts its own binary again doesn't pass it.
func isPlainRun(args []string) bool {
	selects := func(arg string) bool { return strings.HasPrefix(arg, "-test.run=") }
	return slices.Contains(args, "-test.paniconexit0") && !slices.ContainsFunc(args, selects)
}

// withSkip returns a test binary's arguments, changed so that the tests that match pattern are skipped too.
func withSkip(args []string, pattern string) []string {
	const skip = "-test.skip="
	args = slices.Clone(args)
	for i, arg := range args {
		if own, ok := strings.CutPrefix(arg, skip); ok {
			// Trim the "|" if the user's pattern is empty, because an empty alternative would match every test.
			args[i] = strings.TrimSuffix(skip+pattern+"|"+own, "|")
		}
	}
	return slices.Insert(args, 1, skip+pattern) // the user's own flag, extended above, overrides this one
}

// PreventCaching keeps the result of the package's tests out of Go's test cache. Use it if a test builds or runs
// another program, whose inputs the cache can't see. Call it in a test, or after m.Run. It deletes the test binary's
// log of opened files, without which the go command caches nothing.
func PreventCaching() {
	if file := flag.Lookup("test.testlogfile").Value.String(); file != "" {
		_ = os.Remove(file)
	}
}

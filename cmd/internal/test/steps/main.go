// Command steps tells the Makefile which tests belong to a step, such as test-shards.
// Package storage/teststep says how a test names its step.
//
//	steps KNOWN run STEP...    prints the arguments with which `go test` runs the tests of these steps
//	steps KNOWN skip STEP...   prints the pattern for -skip that leaves them out
//
// KNOWN lists the steps that exist, separated by spaces. Any other step is an error, so that no test gets lost.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/storage/teststep"
)

func main() {
	out, err := run(os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "steps:", err)
		os.Exit(1)
	}
	fmt.Println(out)
}

func run(args []string) (string, error) {
	if len(args) < 3 || args[1] != "run" && args[1] != "skip" {
		return "", errors.New("usage: steps KNOWN run|skip STEP")
	}
	tests, err := findTests(strings.Fields(args[0]))
	if err != nil {
		return "", err
	}
	s, err := selectTests(tests, args[2:])
	switch {
	case err != nil:
		return "", err
	case args[1] == "skip":
		return pattern(s.names), nil
	}
	// Listing the selected tests in -run and listing the others in -skip have the same effect. Use the shorter list, to
	// stay below the kernel's limit on the length of an argument. -skip comes with "-run .", because without a -run
	// flag, package teststep would leave out the tests of the longer steps.
	flag := "-run '" + pattern(s.names) + "'"
	if len(s.others) < len(s.names) {
		flag = "-run . -skip '" + pattern(s.others) + "'"
	}
	return flag + " " + strings.Join(s.packages, " "), nil
}

type test struct{ pkg, name, step string }

// findTests returns the tests of the module in the working directory, grouped by package.
func findTests(known []string) ([]test, error) {
	list := exec.Command("go", "list", "-find", "-f", ".{{slice .ImportPath (len .Module.Path)}}", "./...")
	list.Stderr = os.Stderr
	packages, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	var all []test
	for pkg := range strings.FieldsSeq(string(packages)) {
		tests, err := teststep.Find(pkg, known)
		if err != nil {
			return nil, err
		}
		for _, t := range tests {
			all = append(all, test{pkg: pkg, name: t.Name, step: t.Step})
		}
	}
	return all, nil
}

// selection holds the tests that belong to the requested steps.
type selection struct {
	names    []string
	packages []string // only the packages with a selected test, so that the others needn't be linked
	others   []string // the names of the other tests in these packages
}

func selectTests(tests []test, steps []string) (selection, error) {
	var s selection
	for _, step := range steps {
		if !slices.ContainsFunc(tests, func(t test) bool { return t.step == step }) {
			return s, fmt.Errorf("no test belongs to %s", step)
		}
	}
	selected := map[string]test{}
	for _, t := range tests {
		if slices.Contains(steps, t.step) {
			selected[t.name] = t
			s.names = append(s.names, t.name)
			s.packages = append(s.packages, t.pkg)
		}
	}
	s.packages = largestFirst(s.packages)
	for _, t := range tests {
		if slices.Contains(steps, t.step) || !slices.Contains(s.packages, t.pkg) {
			continue
		}
		// Two tests with the same name can't be in different steps: `go test` applies one pattern to all packages, so
		// it would run both tests or neither.
		if namesake, ok := selected[t.name]; ok {
			return s, fmt.Errorf("%s belongs to %s in %s, and to %s in %s; rename one of them",
				t.name, namesake.step, namesake.pkg, t.step, t.pkg)
		}
		s.others = append(s.others, t.name)
	}
	return s, nil
}

// largestFirst takes a list that names each package once per test, and returns the distinct packages, those with the
// most tests first. `go test` starts packages in this order, and a large package that starts late would run alone at
// the end.
func largestFirst(packages []string) []string {
	tests := map[string]int{}
	for _, pkg := range packages {
		tests[pkg]++
	}
	return slices.SortedFunc(maps.Keys(tests), func(a, b string) int {
		return cmp.Or(cmp.Compare(tests[b], tests[a]), cmp.Compare(a, b))
	})
}

func pattern(names []string) string { return "^(" + strings.Join(names, "|") + ")$" }

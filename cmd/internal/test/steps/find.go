package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const defaultStep = "test-unit"

// testName matches the functions that `go test -run` selects, and TestMain.
var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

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
		tests, err := testsOfPackage(pkg, known)
		if err != nil {
			return nil, err
		}
		all = append(all, tests...)
	}
	return all, nil
}

func testsOfPackage(pkg string, known []string) ([]test, error) {
	files, err := filepath.Glob(filepath.Join(pkg, "*_test.go"))
	if err != nil {
		return nil, err
	}
	var tests []test
	packageStep := ""
	for _, file := range files {
		found, err := testsOfFile(file, known)
		if err != nil {
			return nil, err
		}
		for _, t := range found {
			if t.name == "TestMain" {
				packageStep = t.step
			} else {
				tests = append(tests, t)
			}
		}
	}
	for i := range tests {
		tests[i].pkg = pkg
		tests[i].step = cmp.Or(tests[i].step, packageStep, defaultStep)
	}
	return tests, nil
}

// testsOfFile returns the tests with their names, and with the steps that their own directives name.
func testsOfFile(name string, known []string) ([]test, error) {
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, nil, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var tests []test
	testBelow := map[*ast.CommentGroup]int{} // indexes into tests
	for _, declaration := range file.Decls {
		if f, ok := declaration.(*ast.FuncDecl); ok && f.Recv == nil && testName.MatchString(f.Name.Name) {
			testBelow[f.Doc] = len(tests)
			tests = append(tests, test{name: f.Name.Name})
		}
	}
	for _, group := range file.Comments {
		for _, comment := range group.List {
			suffix, isDirective := strings.CutPrefix(comment.Text, "//test:")
			if !isDirective {
				continue
			}
			step := "test-" + suffix
			at := positions.Position(comment.Pos())
			i, isAboveTest := testBelow[group]
			switch {
			case !slices.Contains(known, step):
				return nil, fmt.Errorf("%s: there is no step %s; the steps are %s", at, step, strings.Join(known, ", "))
			case !isAboveTest:
				return nil, fmt.Errorf("%s: %s must stand directly above a test's function", at, comment.Text)
			case tests[i].step != "":
				return nil, fmt.Errorf("%s: %s has two steps; remove one", at, tests[i].name)
			}
			tests[i].step = step
		}
	}
	return tests, nil
}

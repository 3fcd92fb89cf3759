package teststep

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const defaultStep = "test-unit"

// testName matches the functions that `go test -run` selects, and TestMain.
var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

// misspelledDirective matches a comment that was probably meant as a directive, such as "// test:long". Its test would
// silently stay in the default step.
var misspelledDirective = regexp.MustCompile(`(?i)^//\s*tests?\s*:\s*[\w-]+$`)

// A Test is a test function, and the make target that runs it.
type Test struct{ Name, Step string }

// Find returns the tests of the package in a folder. If known is not nil, a directive that names a step outside known
// is an error.
func Find(folder string, known []string) ([]Test, error) {
	files, err := filepath.Glob(filepath.Join(folder, "*_test.go"))
	if err != nil {
		return nil, err
	}
	var tests []Test
	packageStep := ""
	for _, file := range files {
		found, err := testsOfFile(file, known)
		if err != nil {
			return nil, err
		}
		for _, t := range found {
			if t.Name == "TestMain" {
				packageStep = t.Step
			} else {
				tests = append(tests, t)
			}
		}
	}
	for i := range tests {
		tests[i].Step = cmp.Or(tests[i].Step, packageStep, defaultStep)
	}
	return tests, nil
}

// testsOfFile returns the tests in a file. Step is set only for the tests that have a directive of their own.
func testsOfFile(name string, known []string) ([]Test, error) {
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, nil, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var tests []Test
	testBelow := map[*ast.CommentGroup]int{} // indexes into tests
	for _, declaration := range file.Decls {
		if f, ok := declaration.(*ast.FuncDecl); ok && f.Recv == nil && testName.MatchString(f.Name.Name) {
			testBelow[f.Doc] = len(tests)
			tests = append(tests, Test{Name: f.Name.Name})
		}
	}
	for _, group := range file.Comments {
		for _, comment := range group.List {
			suffix, isDirective := strings.CutPrefix(comment.Text, "//test:")
			if !isDirective && !misspelledDirective.MatchString(comment.Text) {
				continue
			}
			step := "test-" + suffix
			at := positions.Position(comment.Pos())
			i, isAboveTest := testBelow[group]
			switch {
			case !isDirective:
				return nil, fmt.Errorf("%s: %q is not a directive; write //test:STEP", at, comment.Text)
			case known != nil && !slices.Contains(known, step):
				return nil, fmt.Errorf("%s: there is no step %s; the steps are %s", at, step, strings.Join(known, ", "))
			case !isAboveTest:
				return nil, fmt.Errorf("%s: %s must stand directly above a test's function", at, comment.Text)
			case tests[i].Step != "":
				return nil, fmt.Errorf("%s: %s has two steps; remove one", at, tests[i].Name)
			}
			tests[i].Step = step
		}
	}
	return tests, nil
}

package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

// runIn runs the command with args in a temporary module that has the packages a and b. The parameter b holds the
// declarations in package b's test file.
func runIn(t *testing.T, b, args string) (string, error) {
	t.Helper()
	const a = "package a\nfunc TestShards()\nfunc FuzzA()\nfunc Example()\nfunc BenchmarkA()\n" +
		"// A comment.\n//\n//test:long\nfunc TestSlow()\n"
	t.Chdir(t.TempDir())
	err := os.CopyFS(".", fstest.MapFS{
		"go.mod":      {Data: []byte("module example.org/m\n")},
		"a/a_test.go": {Data: []byte(a)},
		"b/b_test.go": {Data: []byte("package b\n" + b)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return run(append([]string{"test-unit test-long test-e2e"}, strings.Fields(args)...))
}

func TestDirectivesChooseTheStep(t *testing.T) {
	const b = "func TestB()\n//test:e2e\nfunc TestMain()\n//test:long\nfunc TestOwn()\n"
	for args, want := range map[string]string{
		"run test-unit":           "-run . -skip '^(TestSlow)$' ./a",
		"run test-long":           "-run '^(TestSlow|TestOwn)$' ./a ./b",
		"run test-e2e":            "-run '^(TestB)$' ./b",
		"skip test-unit test-e2e": "^(TestShards|FuzzA|Example|TestB)$",
	} {
		if got, err := runIn(t, b, args); err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", args, got, err, want)
		}
	}
}

func TestThePackageWithTheMostTestsStartsFirst(t *testing.T) {
	got, err := runIn(t, "//test:long\nfunc TestMain()\nfunc TestB()\nfunc TestC()\n", "run test-long")
	if err != nil || !strings.HasSuffix(got, "' ./b ./a") {
		t.Errorf("got %q, %v; want b before a", got, err)
	}
}

func TestATestWithoutExactlyOneStepIsAnError(t *testing.T) {
	for _, c := range []struct{ b, args, want string }{
		{"//test:lnog\nfunc TestB()", "run test-unit", "b_test.go:2:1: there is no step test-lnog"},
		{"// test:long\nfunc TestB()", "run test-unit", "b_test.go:2:1: \"// test:long\" is not a directive"},
		{"//tests:long\nfunc TestB()", "run test-unit", "is not a directive"},
		{"//test:long\n\nfunc TestB()", "run test-unit", "directly above"},
		{"//test:long\nfunc helper()", "run test-unit", "directly above"},
		{"//test:long\n//test:e2e\nfunc TestB()", "run test-unit", "TestB has two steps"},
		{"func TestSlow()", "run test-unit", "rename one"},
		{"", "run test-e2e", "no test belongs to test-e2e"},
		{"", "run", "usage"},
	} {
		if _, err := runIn(t, c.b, c.args); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q, %s: got %v, want %q", c.b, c.args, err, c.want)
		}
	}
}

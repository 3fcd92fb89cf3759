package repo_test

import (
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

var (
	testFunc    = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Benchmark)\w+)\(`)
	makeTarget  = regexp.MustCompile(`(?m)^([a-z0-9 -]+):`)
	flagDefined = regexp.MustCompile(`VarP?\((?:[\w.]+\(.*?\)|[^,]+), "([a-z-]+)"`)

	// What a page mentions.
	namedTest = regexp.MustCompile(`\b(?:Test|Fuzz|Benchmark)[A-Z]\w+`)
	namedMake = regexp.MustCompile("`make ([a-z0-9-]+)")
	namedFlag = regexp.MustCompile("`--([a-z-]*[a-z])[` =]")
)

// Every test, make target and flag named in the documentation exists.
func TestPagesNameWhatExists(t *testing.T) {
	tests, targets, flags := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, file := range filesThat(t, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		for _, m := range testFunc.FindAllStringSubmatch(read(t, file), -1) {
			tests[m[1]] = true
		}
	}
	for _, m := range makeTarget.FindAllStringSubmatch(makefiles(t), -1) {
		for target := range strings.FieldsSeq(m[1]) {
			targets[target] = true
		}
	}
	for _, file := range filesThat(t, func(name string) bool { return path.Ext(name) == ".go" }) {
		for _, m := range flagDefined.FindAllStringSubmatch(read(t, file), -1) {
			flags[m[1]] = true
		}
	}
	pages := filesThat(t, func(name string) bool { return path.Ext(name) == ".md" })
	if len(tests) == 0 || len(targets) == 0 || len(flags) == 0 || len(pages) == 0 {
		t.Fatalf("found %d tests, %d targets, %d flags, %d pages", len(tests), len(targets), len(flags), len(pages))
	}
	// A page may have the beginning of a name, as in a -run pattern.
	exists := func(name string) bool {
		for known := range tests {
			if strings.HasPrefix(known, name) {
				return true
			}
		}
		return false
	}
	for _, page := range pages {
		text := read(t, page)
		for _, name := range namedTest.FindAllString(text, -1) {
			if !exists(name) {
				t.Errorf("%s mentions %s, but there is no such test", page, name)
			}
		}
		for _, m := range namedMake.FindAllStringSubmatch(text, -1) {
			if !targets[m[1]] {
				t.Errorf("%s mentions `make %s`, but there is no such target", page, m[1])
			}
		}
		for _, m := range namedFlag.FindAllStringSubmatch(text, -1) {
			if !flags[m[1]] {
				t.Errorf("%s mentions --%s, but there is no such flag", page, m[1])
			}
		}
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

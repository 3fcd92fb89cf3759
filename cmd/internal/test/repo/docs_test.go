package repo_test

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	testFunc    = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz|Benchmark)\w+)\(`)
	makeTarget  = regexp.MustCompile(`(?m)^([a-z0-9-]+):`)
	flagDefined = regexp.MustCompile(`VarP?\((?:\w+\(.*?\)|[^,]+), "([a-z-]+)"`)

	// What a page mentions.
	namedTest = regexp.MustCompile(`\b(?:Test|Fuzz|Benchmark)[A-Z]\w+`)
	namedMake = regexp.MustCompile("`make ([a-z0-9-]+)")
	namedFlag = regexp.MustCompile("`--([a-z-]*[a-z])[` =]")
	link      = regexp.MustCompile(`\]\(([^)#:]*)#?([^):]*)\)`) // a relative link, with a heading
	heading   = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInLink = regexp.MustCompile(`[^\p{L}\p{N} _-]`) // what GitHub leaves out of a heading's link
)

// Every test, make target, flag and file named in the documentation exists.
func TestPagesNameWhatExists(t *testing.T) {
	tests, targets, flags := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, file := range filesThat(t, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		for _, m := range testFunc.FindAllStringSubmatch(read(t, file), -1) {
			tests[m[1]] = true
		}
	}
	for _, m := range makeTarget.FindAllStringSubmatch(read(t, "Makefile"), -1) {
		targets[m[1]] = true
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
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			target := page
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(page), m[1])
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to %s: %v", page, m[1], err)
			} else if m[2] != "" && !hasHeading(read(t, target), m[2]) {
				t.Errorf("%s links to %s#%s, but there is no such heading", page, m[1], m[2])
			}
		}
	}
}

// Every page can be reached from README.md.
func TestPagesAreLinked(t *testing.T) {
	reached := map[string]bool{}
	var follow func(page string)
	follow = func(page string) {
		if reached[page] || path.Ext(page) != ".md" {
			return
		}
		reached[page] = true
		for _, m := range link.FindAllStringSubmatch(read(t, page), -1) {
			if m[1] != "" {
				follow(filepath.Join(filepath.Dir(page), m[1]))
			}
		}
	}
	follow("README.md")
	for _, page := range filesThat(t, func(name string) bool { return path.Ext(name) == ".md" }) {
		if !reached[page] {
			t.Errorf("no link leads from README.md to %s", page)
		}
	}
}

// hasHeading reports whether a page has a heading with that link.
func hasHeading(page, link string) bool {
	for _, m := range heading.FindAllStringSubmatch(page, -1) {
		if strings.ReplaceAll(notInLink.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == link {
			return true
		}
	}
	return false
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

package failpoint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/testenv"
)

// Without the build tag, a function with failpoints must have the same instructions as one
// without.
func TestFailpointsCostNothingWithoutTheTag(t *testing.T) {
	testenv.Long(t)
	testenv.PreventCaching()
	plain := probe(t, "")
	if !slices.Equal(plain["with"], plain["without"]) {
		t.Errorf("a function with points is compiled to\n%s\nthe same without them to\n%s",
			strings.Join(plain["with"], "\n"), strings.Join(plain["without"], "\n"))
	}
	// With the tag there must be a difference, or this test proves nothing.
	tagged := probe(t, "failpoints")
	if slices.Equal(tagged["with"], tagged["without"]) {
		t.Error("the failpoints are missing with the tag too")
	}
}

var (
	// instruction is a line of objdump: file, address, code, text.
	instruction = regexp.MustCompile(`^\s+\S+:\d+\s+0x[0-9a-f]+\s+[0-9a-f]+\s+(.+?)\s*$`)
	// address is the target of a jump, which differs between two functions.
	address = regexp.MustCompile(`0x[0-9a-f]+`)
)

// probe builds ./testdata/probe with the tags and returns the instructions of
// its functions with and without.
func probe(t *testing.T, tags string) map[string][]string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "probe")
	out, err := exec.Command("go", "build", "-tags", tags, "-o", binary, "./testdata/probe").CombinedOutput()
	if err != nil {
		t.Fatalf("build the probe: %v\n%s", err, out)
	}
	out, err = exec.Command("go", "tool", "objdump", "-s", `^main\.(with|without)$`, binary).Output()
	if err != nil {
		t.Fatalf("objdump: %v", err)
	}
	code := map[string][]string{}
	name := ""
	for line := range strings.Lines(string(out)) {
		if rest, ok := strings.CutPrefix(line, "TEXT main."); ok {
			name, _, _ = strings.Cut(rest, "(")
		} else if m := instruction.FindStringSubmatch(line); m != nil {
			code[name] = append(code[name], address.ReplaceAllString(m[1], "there"))
		}
	}
	if len(code["with"]) == 0 || len(code["without"]) == 0 {
		t.Fatalf("objdump shows no code:\n%s", out)
	}
	return code
}

// sources calls f with each Go file of the module, except tests and this package.
func sources(t *testing.T, f func(path string, text []byte)) {
	t.Helper()
	err := filepath.WalkDir("../..", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir():
			if slices.Contains([]string{"testdata", "failpoint", ".git", "bin", "data"}, d.Name()) {
				return filepath.SkipDir
			}
			return nil
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		text, err := os.ReadFile(path)
		if err == nil {
			f(path, text)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// `go test ./...` doesn't set the build tag, so this runs the tests that need it.
func TestWithTheTag(t *testing.T) {
	testenv.Long(t)
	testenv.PreventCaching()
	if Enabled {
		t.Skip("builds the tests a second time")
	}
	out, err := exec.Command(
		"go", "test", "-tags", "failpoints", "-count", "1", "-v", "-run", "Arm|Kill", ".",
	).CombinedOutput()
	if err != nil || strings.Count(string(out), "--- PASS") < 3 {
		t.Errorf("%v\n%s", err, out)
	}
}

// A crash test must know where the process dies.
func TestEachFailpointIsUsedOnce(t *testing.T) {
	used := callSites(t)
	for name, k := range points {
		want := map[kind]string{plain: "Hit", fallible: "Error", value: "Value"}[k]
		switch calls := used[name]; {
		case len(calls) == 0:
			t.Errorf("%s is never used", name)
		case len(calls) > 1 && k != value: // a value may be read in several places
			t.Errorf("%s is used in %d places", name, len(calls))
		case calls[0] != want:
			t.Errorf("%s is passed to %s, want %s", name, calls[0], want)
		}
	}
	values := 0
	for _, k := range points {
		if k == value {
			values++
		}
	}
	if n := len(Names()); n < 24 || n != len(points)-values {
		t.Errorf("there are %d points", n)
	}
}

// callSites returns the functions that each failpoint is passed to, in the whole module.
func callSites(t *testing.T) map[Name][]string {
	t.Helper()
	constants := constantNames(t)
	used := map[Name][]string{}
	sources(t, func(path string, text []byte) {
		file, err := parser.ParseFile(token.NewFileSet(), path, text, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) == 0 {
				return true
			}
			function, argument := selected(call.Fun), selected(call.Args[0])
			if slices.Contains([]string{"Hit", "Error", "Value"}, function) {
				name, known := constants[argument]
				if !known {
					t.Errorf("%s: failpoint.%s is called with %q, which is not a constant of this package", path, function, argument)
				}
				used[name] = append(used[name], function)
			}
			return true
		})
	})
	return used
}

// selected returns X of the expression failpoint.X, else "".
func selected(e ast.Expr) string {
	s, ok := e.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	if x, ok := s.X.(*ast.Ident); !ok || x.Name != "failpoint" {
		return ""
	}
	return s.Sel.Name
}

// constantNames maps the constants of points.go to the names of the failpoints.
func constantNames(t *testing.T) map[string]Name {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "points.go", nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]Name{}
	ast.Inspect(file, func(n ast.Node) bool {
		s, ok := n.(*ast.ValueSpec)
		if !ok || len(s.Values) != 1 {
			return true
		}
		if lit, ok := s.Values[0].(*ast.BasicLit); ok && lit.Kind == token.STRING {
			name := Name(strings.Trim(lit.Value, `"`))
			names[s.Names[0].Name] = name
			if _, known := points[name]; !known {
				t.Errorf("%s is missing in the map of all failpoints", name)
			}
		}
		return true
	})
	return names
}

func TestParse(t *testing.T) {
	got, err := parse(
		"log.store.before=kill@3, fsm.commit.after=sleep(50)@2+\npublish.rename.before=error\nfsm.expire.max_rows=set(9),",
	)
	if err != nil {
		t.Fatal(err)
	}
	want := []rule{
		{name: LogStoreBefore, action: actionKill, at: 3},
		{name: CommitAfter, action: actionSleep, pause: 50 * time.Millisecond, at: 2, from: true},
		{name: PublishBeforeRename, action: actionError, at: 1},
		{name: ExpireMaxRows, action: actionSet, number: 9, at: 1, from: true},
	}
	for i, r := range want {
		// Only a value needs its number.
		got[i].number *= map[bool]int64{true: 1}[r.action == actionSet]
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
	for _, wrong := range []string{
		"log.store.befor=kill", "log.store.before", "log.store.before=", "log.store.before=kil", "log.store.before=kill@0",
		"log.store.before=kill@x", "log.store.before=kill(3)", "log.store.before=sleep", "log.store.before=sleep(-1)",
		"log.store.before=sleep(1", "log.store.after=error", "log.store.before=set(1)", "fsm.expire.max_rows=kill", "=kill",
	} {
		if _, err := parse(wrong); err == nil {
			t.Errorf("%q is accepted", wrong)
		}
	}
}

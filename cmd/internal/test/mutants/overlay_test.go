package mutants

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/storage/testenv"
)

// root is the top of the repository.
const root = "../../../.."

// edit replaces a text that a file contains exactly once.
type edit struct{ file, old, new string }

func replace(file, old, new string) edit { return edit{file, old, new} }

// before inserts code before a text.
func before(file, text, code string) edit { return edit{file, text, code + "\n" + text} }

// after inserts code after a text.
func after(file, text, code string) edit { return edit{file, text, text + "\n" + code} }

// overlay returns the edited and added files, by their path in the repository.
func (m mutant) overlay() (map[string][]byte, error) {
	files := map[string][]byte{}
	for _, e := range m.edits {
		text := files[e.file]
		if text == nil {
			var err error
			if text, err = os.ReadFile(filepath.Join(root, e.file)); err != nil {
				return nil, err
			}
		}
		if n := bytes.Count(text, []byte(e.old)); n != 1 {
			return nil, fmt.Errorf("%s contains this text %d times instead of once:\n\t%s", e.file, n, e.old)
		}
		files[e.file] = bytes.Replace(text, []byte(e.old), []byte(e.new), 1)

		mistake, err := os.ReadFile("testdata/mistake.go")
		if err != nil {
			return nil, err
		}
		file, err := parser.ParseFile(token.NewFileSet(), e.file, text, parser.PackageClauseOnly)
		if err != nil {
			return nil, err
		}
		clause := []byte("\npackage " + file.Name.Name + "\n")
		files[path.Join(path.Dir(e.file), "mistake.go")] = bytes.Replace(mistake, []byte("\npackage mistake\n"), clause, 1)
	}
	if m.helper != "" {
		text, err := os.ReadFile(filepath.Join("testdata", m.helper))
		if err != nil {
			return nil, err
		}
		files[m.helper] = text
	}
	return files, nil
}

// writeOverlay writes the files to dir, and returns the flag that makes `go build` use them.
func (m mutant) writeOverlay(dir string) (flag string, err error) {
	files, err := m.overlay()
	if err != nil {
		return "", err
	}
	return proctest.Overlay(dir, root, files)
}

// Each mutant can be applied to the current sources, and the result compiles.
func TestMutantsFitTheSources(t *testing.T) {
	testenv.Long(t)
	l := newLoader(t)
	for _, m := range mutants {
		files, err := m.overlay()
		if err == nil {
			err = l.check(files)
		}
		if err != nil {
			t.Errorf("mutant %s: %v\n"+
				"Code that this mutant edits has changed. In cmd/internal/test/mutants/table_test.go, make the same mistake\n"+
				"(%s) in the new code, then see that it is still caught: make mutants MUTANT=%s",
				m.name, err, m.breaks, m.name)
		}
	}
}

// loader type-checks mutated packages. They import the compiled packages of the
// unchanged sources, which is much faster than a build.
type loader struct {
	fset     *token.FileSet
	packages map[string]*listed // by folder in the repository
	imports  types.Importer
}

// listed is what `go list` says of a package.
type listed struct {
	ImportPath, Dir, Export string
	Standard                bool
	GoFiles, CgoFiles       []string
}

func newLoader(t *testing.T) *loader {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list"}, proctest.BuildFlags()...)...)
	cmd.Args = append(cmd.Args, "-deps", "-export", "-json=ImportPath,Dir,Export,Standard,GoFiles,CgoFiles",
		"./cluster/...", "./fsm/...", "./httpapi/...", "./storage/...")
	cmd.Dir = root
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	top, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	l := &loader{fset: token.NewFileSet(), packages: map[string]*listed{}}
	exports := map[string]string{}
	for dec := json.NewDecoder(bytes.NewReader(out)); ; {
		p := new(listed)
		if err := dec.Decode(p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		exports[p.ImportPath] = p.Export
		if folder, err := filepath.Rel(top, p.Dir); err == nil && !p.Standard {
			l.packages[filepath.ToSlash(folder)] = p
		}
	}
	l.imports = importer.ForCompiler(l.fset, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	return l
}

// check returns the first type error of the packages that the files belong to.
func (l *loader) check(files map[string][]byte) error {
	checked := map[string]bool{}
	for name := range files {
		folder := path.Dir(name)
		if checked[folder] {
			continue
		}
		checked[folder] = true
		if err := l.checkPackage(folder, files); err != nil {
			return err
		}
	}
	return nil
}

func (l *loader) checkPackage(folder string, files map[string][]byte) error {
	p := l.packages[folder]
	if p == nil {
		return fmt.Errorf("there is no package in %s", folder)
	}
	sources := map[string]any{} // nil: the file in the repository
	for _, name := range append(p.GoFiles, p.CgoFiles...) {
		sources[name] = nil
	}
	for name, text := range files {
		if path.Dir(name) == folder {
			sources[path.Base(name)] = text
		}
	}
	var parsed []*ast.File
	for name, text := range sources {
		file, err := parser.ParseFile(l.fset, filepath.Join(p.Dir, name), text, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		parsed = append(parsed, file)
	}
	var first error
	config := types.Config{
		Importer: l.imports,
		// Types of C stay unknown. That causes false errors in the files that use
		// them, so only errors in the mutated files count.
		FakeImportC: true,
		Error: func(err error) {
			var typeError types.Error
			if first != nil || !errors.As(err, &typeError) {
				return
			}
			if file := l.fset.Position(typeError.Pos).Filename; sources[filepath.Base(file)] != nil {
				first = err
			}
		},
	}
	_, _ = config.Check(p.ImportPath, l.fset, parsed, nil)
	return first
}

package repo_test

import (
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// exportedList has a line for each name that another module can use.
const exportedList = "cmd/internal/test/repo/testdata/exported.txt"

// Once it is released, an exported name of an importable package can't be taken back. So adding one has to be a
// decision, which shows in the diff of the list.
func TestExportedNamesAreListed(t *testing.T) {
	var listed []string
	for line := range strings.Lines(read(t, exportedList)) {
		if !strings.HasPrefix(line, "#") {
			listed = append(listed, strings.TrimSpace(line))
		}
	}
	if !slices.IsSorted(listed) {
		t.Fatalf("%s is not sorted by bytes", exportedList)
	}
	var exported []string
	for _, p := range importablePackages(t) {
		exported = append(exported, p.exportedNames()...)
	}
	slices.Sort(exported)

	if added := without(exported, listed); len(added) > 0 {
		t.Errorf("these names are new. Unexport them, move them to an internal package, or add them to %s:\n%s",
			exportedList, strings.Join(added, "\n"))
	}
	if gone := without(listed, exported); len(gone) > 0 {
		t.Errorf("these names are gone. If a release has them, put them back; otherwise remove them from %s:\n%s",
			exportedList, strings.Join(gone, "\n"))
	}
}

// without returns the names that the sorted list others lacks.
func without(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, found := slices.BinarySearch(others, name)
		return found
	})
}

// compiledPackage is a package as the compiler has exported it. Unlike the syntax, that shows promoted methods, and
// what is behind an alias.
type compiledPackage struct {
	*types.Package
	positions *token.FileSet
}

// importablePackages returns the packages that the manual offers to other modules.
func importablePackages(t *testing.T) []compiledPackage {
	t.Helper()
	paths := []string{module + "httpapi/client", module + "httpapi/wire"}
	positions := token.NewFileSet()
	compiled := compiledImporter(t, positions, paths...)
	var all []compiledPackage
	for _, path := range paths {
		p, err := compiled.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, compiledPackage{p, positions})
	}
	return all
}

// compiledImporter compiles packages and their dependencies, and returns an importer of the results.
func compiledImporter(t *testing.T, positions *token.FileSet, packages ...string) types.Importer {
	t.Helper()
	args := []string{"-deps", "-export", "-f", "{{.ImportPath}} {{.Export}}"}
	list := exec.Command("go", slices.Concat([]string{"list"}, proctest.BuildFlags(), args, packages)...)
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	exportFiles := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exportFiles[path] = file
	}
	return importer.ForCompiler(positions, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exportFiles[path])
	})
}

// exportedNames returns the package's path, and lines such as "httpapi/client.New" and "httpapi/client.Client.Close".
func (p compiledPackage) exportedNames() []string {
	path := strings.TrimPrefix(p.Path(), module)
	names := []string{path}
	for _, name := range p.Scope().Names() {
		object := p.Scope().Lookup(name)
		if !object.Exported() {
			continue
		}
		names = append(names, path+"."+name)
		if _, isType := object.(*types.TypeName); isType {
			for _, member := range p.members(object.Type()) {
				names = append(names, path+"."+name+"."+member)
			}
		}
	}
	return names
}

// members returns the exported fields and methods of a type. It leaves out the methods that protoc generates, which
// follow from the fields.
func (p compiledPackage) members(typ types.Type) (names []string) {
	if structure, ok := typ.Underlying().(*types.Struct); ok {
		for field := range structure.Fields() {
			if field.Exported() {
				names = append(names, field.Name())
			}
		}
	}
	if !types.IsInterface(typ) {
		typ = types.NewPointer(typ) // a pointer has the methods of both kinds of receiver
	}
	for selection := range types.NewMethodSet(typ).Methods() {
		method := selection.Obj()
		generated := strings.HasSuffix(p.positions.Position(method.Pos()).Filename, ".pb.go")
		if method.Exported() && !generated {
			names = append(names, method.Name())
		}
	}
	return names
}

package files

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/build"
	"go/doc"
	"go/format"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/split"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// maxSignature is the maximum size of a declaration in bytes. Of a long table, the first lines are enough.
const maxSignature = 4 << 10

// goContext selects the files of one fixed platform, so that a tree gives the same documents on every machine.
func goContext() build.Context {
	return build.Context{
		GOOS: "linux", GOARCH: "amd64", Compiler: "gc", CgoEnabled: true,
		ToolTags: build.Default.ToolTags, ReleaseTags: build.Default.ReleaseTags,
	}
}

// Godoc yields a document per Go package below dir, sorted by import path,
// which is the id after the prefix. The package's comment comes first, split
// like any text; then a snippet for each exported declaration that has
// a comment. Packages without any comment, tests, testdata, vendor, hidden
// folders and other modules are left out, and so are internal packages unless
// internal is set.
func Godoc(dir string, o Options, internal bool) (Source, error) {
	root, err := importRoot(dir)
	if err != nil {
		return Source{}, err
	}
	type found struct{ dir, importPath string }
	var packages []found
	err = filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !entry.IsDir() {
			return nil
		}
		base := entry.Name()
		_, err = os.Stat(filepath.Join(name, "go.mod"))
		isModule := err == nil
		ignoredByGo := base == "testdata" || strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_")
		isUnwantedInternal := base == "internal" && !internal
		leftOut := isModule || ignoredByGo || isUnwantedInternal || base == "vendor"
		if leftOut && name != dir {
			return filepath.SkipDir
		}
		rel, err := filepath.Rel(dir, name)
		if err != nil {
			return err
		}
		importPath := path.Join(root, filepath.ToSlash(rel))
		if importPath != "." && hasGoFiles(name) {
			packages = append(packages, found{name, importPath})
		}
		return nil
	})
	if err != nil {
		return Source{}, fmt.Errorf("importer: walk %s: %w", dir, err)
	}
	if len(packages) == 0 {
		return Source{}, fmt.Errorf("importer: there is no Go package in %s", dir)
	}
	slices.SortFunc(packages, func(a, b found) int { return strings.Compare(a.importPath, b.importPath) })
	return listed(packages, func(p found) (item Item) {
		item.Doc, item.Err = packageDocument(p.dir, p.importPath, &o)
		return item
	}), nil
}

// importRoot returns the import path of dir, from the module that it is in. The standard library's module "std" adds no
// prefix. Without a go.mod in dir or above it, the result is "".
func importRoot(dir string) (string, error) {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return "", fmt.Errorf("importer: %w", err)
	}
	if info, err := os.Stat(abs); err != nil {
		return "", fmt.Errorf("importer: %w", err)
	} else if !info.IsDir() {
		return "", fmt.Errorf("importer: %s is not a folder", dir)
	}
	for at := abs; ; at = filepath.Dir(at) {
		module, err := moduleName(filepath.Join(at, "go.mod"))
		if err == nil {
			rel, err := filepath.Rel(at, abs)
			if module == "std" {
				module = ""
			}
			return strings.TrimPrefix(path.Join(module, filepath.ToSlash(rel)), "."), err
		}
		if at == filepath.Dir(at) {
			return "", nil
		}
	}
}

// moduleName reads the module's path from a go.mod.
func moduleName(file string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) >= 2 && fields[0] == "module" {
			return strings.Trim(fields[1], `"`), nil
		}
	}
	return "", fmt.Errorf("importer: %s names no module", file)
}

func hasGoFiles(dir string) bool {
	names, _ := filepath.Glob(filepath.Join(dir, "*.go"))
	return slices.ContainsFunc(names, func(name string) bool { return !strings.HasSuffix(name, "_test.go") })
}

// packageDocument parses one folder and makes its document.
func packageDocument(dir, importPath string, o *Options) (wire.DocumentInput, error) {
	out := wire.DocumentInput{ID: o.Prefix + importPath, Title: "package " + importPath}
	set, files, err := parsePackage(dir)
	if err != nil {
		return out, err
	}
	if len(files) == 0 {
		return out, ErrSkip
	}
	pkg, err := doc.NewFromFiles(set, files, importPath)
	if err != nil {
		return out, fmt.Errorf("read the comments of %s: %w", importPath, err)
	}
	sizes := o.splitOptions(out.Title)
	out.Content = append(split.Text(pkg.Doc, sizes), declarations(set, pkg, sizes)...)
	if len(out.Content) == 0 {
		return out, ErrSkip
	}
	meta := map[string]string{"kind": "go-package", "name": pkg.Name, "synopsis": pkg.Synopsis(pkg.Doc)}
	out.Metadata, err = json.Marshal(meta)
	return out, err
}

// parsePackage parses the files of dir that belong to goContext's platform.
// If a folder has several packages, it uses the one with the most files.
func parsePackage(dir string) (*token.FileSet, []*ast.File, error) {
	entries, err := os.ReadDir(dir) // sorted by name
	if err != nil {
		return nil, nil, err
	}
	context := goContext()
	set := token.NewFileSet()
	byName := map[string][]*ast.File{}
	var best string
	for _, entry := range entries {
		name := entry.Name()
		if entry.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			continue
		}
		if match, err := context.MatchFile(dir, name); err != nil || !match {
			continue
		}
		mode := parser.ParseComments | parser.SkipObjectResolution
		file, err := parser.ParseFile(set, filepath.Join(dir, name), nil, mode)
		if err != nil {
			return nil, nil, fmt.Errorf("parse: %w", err)
		}
		own := append(byName[file.Name.Name], file)
		byName[file.Name.Name] = own
		if len(own) > len(byName[best]) {
			best = file.Name.Name
		}
	}
	return set, byName[best], nil
}

// declarations returns two or more snippets for each exported declaration that has a comment, in the order of go doc:
// constants, variables, functions, and then each type with its own.
//
// The first snippet has only the comment's first sentence, which says what the declaration is for. Text search and
// vector search both do best on a short text about one thing, and embedding models for prose get worse with each line
// of code. The source without its body and the rest of the comment follow. Each snippet begins with the name, because
// hits are shown without their neighbours.
func declarations(set *token.FileSet, pkg *doc.Package, o split.Options) []string {
	var out []string
	add := func(name, comment string, node ast.Node) {
		comment = strings.TrimSpace(comment)
		if comment == "" {
			return
		}
		name = pkg.Name + name + "\n\n"
		first, rest := cutSentence(comment)
		named := o
		named.Title += "\n" + name // the name takes a part of the window too
		for _, text := range []string{first, signature(set, node) + "\n\n" + rest} {
			for _, piece := range named.Snippets(split.PlainSections(text, named)) {
				out = append(out, name+piece)
			}
		}
	}
	values := func(kind string, list []*doc.Value) {
		for _, v := range list {
			name := " " + kind
			if len(v.Names) == 1 {
				name = "." + v.Names[0]
			}
			v.Decl.Doc = nil
			add(name, v.Doc, v.Decl)
		}
	}
	functions := func(prefix string, list []*doc.Func) {
		for _, f := range list {
			f.Decl.Doc = nil
			f.Decl.Body = nil
			add(prefix+f.Name, f.Doc, f.Decl)
		}
	}
	values("constants", pkg.Consts)
	values("variables", pkg.Vars)
	functions(".", pkg.Funcs)
	for _, t := range pkg.Types {
		t.Decl.Doc = nil
		add("."+t.Name, t.Doc, t.Decl)
		values("constants", t.Consts)
		values("variables", t.Vars)
		functions(".", t.Funcs)
		functions("."+t.Name+".", t.Methods)
	}
	return out
}

// sentenceEnd matches the end of a sentence. It requires a capital letter, so that "e.g. one" doesn't end one.
var sentenceEnd = regexp.MustCompile(`[.:]\s+\p{Lu}|\n\n`)

// cutSentence cuts a comment after its first sentence.
func cutSentence(comment string) (first, rest string) {
	end := sentenceEnd.FindStringIndex(comment)
	if end == nil {
		return comment, ""
	}
	at := end[0] + 1
	return strings.TrimSpace(comment[:at]), strings.TrimSpace(comment[at:])
}

// signature prints a declaration as gofmt would.
func signature(set *token.FileSet, node ast.Node) string {
	var b bytes.Buffer
	if err := format.Node(&b, set, node); err != nil {
		return fmt.Sprintf("(source not printable: %v)", err)
	}
	return truncate(b.String(), maxSignature)
}

// truncate cuts s after the last complete line within max bytes, and marks that.
func truncate(s string, max int) string {
	if len(s) <= max {
		return s
	}
	at := strings.LastIndexByte(s[:max], '\n')
	if at <= 0 {
		at = split.CutPoint(s, max)
	}
	return strings.TrimRight(s[:at], "\n") + "\n…"
}

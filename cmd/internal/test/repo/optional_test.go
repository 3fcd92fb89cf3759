package repo_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"regexp"
	"strings"
	"testing"
)

// A released interface can't get another method, so callers look up newer methods by a type assertion. If such a method
// is renamed on one side, everything still compiles, and a feature is silently off. So each of them must also be in a
// compile-time assertion, `var _ I = T`. Where the implementer can't import I, it repeats the method, and this test
// keeps the two signatures equal.
func TestOptionalMethodsAreAssertedAtCompileTime(t *testing.T) {
	source := parseSource(t)
	asserted := map[string]bool{
		"Addr() (uintptr)": true, // the Go runtime implements it, for memory faults
	}
	lookedUp := map[string]token.Pos{}
	for _, file := range source.files {
		ast.Inspect(file, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.ValueSpec:
				if node.Names[0].Name == "_" {
					for _, method := range source.methods(file.Name.Name, node.Type) {
						asserted[method] = true
					}
				}
			case *ast.TypeAssertExpr:
				for _, method := range source.methods(file.Name.Name, node.Type) {
					lookedUp[method] = node.Pos()
				}
			}
			return true
		})
	}
	if len(lookedUp) == 0 {
		t.Fatal("found no type assertion for an interface")
	}
	for method, at := range lookedUp {
		if !asserted[method] {
			t.Errorf("%s looks up %s, but no type is asserted to have it; see cmd/internal/server/node/optional.go",
				source.positions.Position(at), method)
		}
	}
}

// parsedSource is the module's Go source without tests and generated code.
type parsedSource struct {
	positions  *token.FileSet
	files      []*ast.File
	interfaces map[string]*ast.InterfaceType // by "package.Name"
}

func parseSource(t *testing.T) parsedSource {
	t.Helper()
	source := parsedSource{positions: token.NewFileSet(), interfaces: map[string]*ast.InterfaceType{}}
	isSource := func(name string) bool {
		return path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go") && !strings.HasSuffix(name, ".pb.go")
	}
	for _, name := range filesThat(t, isSource) {
		file, err := parser.ParseFile(source.positions, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		source.files = append(source.files, file)
		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.TypeSpec); ok {
				if declared, ok := spec.Type.(*ast.InterfaceType); ok {
					source.interfaces[file.Name.Name+"."+spec.Name.Name] = declared
				}
			}
		}
	}
	return source
}

// methods returns the signatures of the methods of typ, which the package pkg mentions. It returns none unless typ is
// an interface of this module.
func (s parsedSource) methods(pkg string, typ ast.Expr) (signatures []string) {
	var declared *ast.InterfaceType
	switch typ := typ.(type) {
	case *ast.InterfaceType:
		declared = typ
	case *ast.Ident:
		declared = s.interfaces[pkg+"."+typ.Name]
	case *ast.SelectorExpr:
		pkg = types.ExprString(typ.X)
		declared = s.interfaces[pkg+"."+typ.Sel.Name]
	}
	if declared == nil {
		return nil
	}
	for _, member := range declared.Methods.List {
		if function, ok := member.Type.(*ast.FuncType); ok {
			signature := member.Names[0].Name + typeList(function.Params) + " " + typeList(function.Results)
			signatures = append(signatures, signature)
		} else {
			signatures = append(signatures, s.methods(pkg, member.Type)...) // an embedded interface
		}
	}
	return signatures
}

var packageQualifier = regexp.MustCompile(`\w+\.`)

// typeList formats parameters or results without their names and packages, which differ between the two sides.
func typeList(fields *ast.FieldList) string {
	if fields == nil {
		return "()"
	}
	var list []string
	for _, field := range fields.List {
		for range max(len(field.Names), 1) {
			list = append(list, packageQualifier.ReplaceAllString(types.ExprString(field.Type), ""))
		}
	}
	return "(" + strings.Join(list, ", ") + ")"
}

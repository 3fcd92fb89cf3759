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

// A released interface can't get another method, so callers look up newer methods with v.(I) or optional[I]. If such a
// method is renamed on one side, everything still compiles, and a feature is silently off. So each of them must also be
// in a compile-time assertion, `var _ I = T`. Where the implementer can't import I, it repeats the method, and this
// test keeps the two signatures equal, including the names of the parameters.
func TestOptionalMethodsAreAssertedAtCompileTime(t *testing.T) {
	declared := declaredTypes{}
	asserted, lookedUp := map[ast.Expr]string{}, map[ast.Expr]string{} // each type with the package that mentions it
	positions := token.NewFileSet()
	isSource := func(name string) bool {
		return path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go") && !strings.HasSuffix(name, ".pb.go")
	}
	for _, name := range append(filesThat(t, isSource), "httpapi/optional_test.go") {
		file, err := parser.ParseFile(positions, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			switch pkg := file.Name.Name; node := node.(type) {
			case *ast.TypeSpec:
				if _, ok := node.Type.(*ast.InterfaceType); ok {
					declared[pkg+"."+node.Name.Name] = node.Type
				}
			case *ast.ValueSpec:
				if node.Names[0].Name == "_" {
					asserted[node.Type] = pkg
				}
			case *ast.TypeAssertExpr:
				lookedUp[node.Type] = pkg
			case *ast.IndexExpr:
				if types.ExprString(node.X) == "optional" {
					lookedUp[node.Index] = pkg
				}
			}
		}
	}
	proved, needed := declared.methods(asserted), declared.methods(lookedUp)
	if len(needed) == 0 {
		t.Fatal("found no type assertion for an interface")
	}
	delete(needed, "Addr func() uintptr") // the Go runtime implements it, for memory faults
	for method, at := range needed {
		if !proved[method].IsValid() {
			t.Errorf("%s: %s is optional, but no type is asserted to have it; see cmd/internal/server/node/optional.go",
				positions.Position(at), method)
		}
	}
}

// declaredTypes has the interfaces of this module, by "package.Name".
type declaredTypes map[string]ast.Expr

// packageQualifier is removed from signatures, because it differs between the two sides.
var packageQualifier = regexp.MustCompile(`\w+\.`)

// methods returns the signature and position of each method of the types in packageOf. It ignores types that aren't
// interfaces of this module.
func (d declaredTypes) methods(packageOf map[ast.Expr]string) map[string]token.Pos {
	found := map[string]token.Pos{}
	for typ, pkg := range packageOf {
		d.collect(found, pkg, typ)
	}
	return found
}

func (d declaredTypes) collect(found map[string]token.Pos, pkg string, typ ast.Expr) {
	switch typ := typ.(type) {
	case *ast.Ident:
		d.collect(found, pkg, d[pkg+"."+typ.Name])
	case *ast.SelectorExpr:
		d.collect(found, types.ExprString(typ.X), typ.Sel)
	case *ast.InterfaceType:
		for _, member := range typ.Methods.List {
			d.collect(found, pkg, member.Type) // it may be an embedded interface
			for _, name := range member.Names {
				found[name.Name+" "+packageQualifier.ReplaceAllString(types.ExprString(member.Type), "")] = name.Pos()
			}
		}
	}
}

package repo_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/testenv"
)

// stringKeys are the released fields and functions that hold or take a document key as a string, where the compiler
// can't tell it from an id. The value says what to use instead.
var stringKeys = map[string]string{
	"snippet.Document.ID":          "Key",
	"feed.Change.ID":               "DocumentKey",
	"command.ResultDocument.Id":    "Key",
	"command.ResultDocument.GetId": "Key",
	"command.FoundDocument.Id":     "Key",
	"command.FoundDocument.GetId":  "Key",
	"command.Mutation.DocumentID":  "DocumentKey",
	"httpapi.View.Document":        "query.Document",
	"httpapi.View.Gather":          "query.Gather",
	"query.View.Document":          "query.Document",
	"query.View.Gather":            "query.Gather",
	"snippet.DocumentKey":          "snippet.KeyOf",
	"snippet.DocumentID":           "Key.ID",
}

// The API handles document keys as snippet.Key, so that none reaches a client in the place of an id.
func TestTheAPIReadsNoKeyAsAString(t *testing.T) {
	testenv.Long(t)
	fset := token.NewFileSet()
	config := types.Config{Importer: compiledImporter(t, fset, "./httpapi")}
	conversions := 0
	for name, p := range ours(t) {
		if name != "httpapi" && !strings.HasPrefix(name, "httpapi/internal/") {
			continue
		}
		var files []*ast.File
		for _, file := range p.GoFiles {
			parsed, err := parser.ParseFile(fset, filepath.Join(name, file), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, parsed)
		}
		info := &types.Info{Selections: map[*ast.SelectorExpr]*types.Selection{}}
		if _, err := config.Check(p.ImportPath, fset, files, info); err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			for _, read := range selectorsRead(file) {
				what, at := selectorName(info, read), fset.Position(read.Pos())
				switch instead, found := stringKeys[what]; {
				case !found:
				case at.Filename == "httpapi/internal/query/view.go":
					conversions++
				default:
					t.Errorf("%s: %s has a key as a string; use %s", at, what, instead)
				}
			}
		}
	}
	if conversions == 0 {
		t.Error("the conversions in query/view.go were not found, so this test sees nothing")
	}
}

// selectorsRead returns a file's expressions of the form x.y, except those that are assigned to.
func selectorsRead(file *ast.File) (all []*ast.SelectorExpr) {
	assigned := map[ast.Expr]bool{}
	for node := range ast.Preorder(file) {
		switch n := node.(type) {
		case *ast.AssignStmt:
			for _, left := range n.Lhs {
				assigned[left] = true
			}
		case *ast.SelectorExpr:
			if !assigned[n] {
				all = append(all, n)
			}
		}
	}
	return all
}

// selectorName returns package.Type.Member for a field or a method, and otherwise package.Name.
func selectorName(info *types.Info, e *ast.SelectorExpr) string {
	s := info.Selections[e]
	if s == nil {
		return types.ExprString(e)
	}
	receiver := types.TypeString(s.Recv(), (*types.Package).Name)
	return strings.TrimPrefix(receiver, "*") + "." + e.Sel.Name
}

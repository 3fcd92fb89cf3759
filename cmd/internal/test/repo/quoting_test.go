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

var (
	// formatsText matches the functions that return or write a text in which they may quote.
	formatsText = regexp.MustCompile(`^(fmt\.(Sprint|Append|Fprint)|strconv\.(Append)?Quote)`)
	// quotingVerb matches %q, but not %+q, which escapes all but ASCII and so needs no Unicode tables.
	quotingVerb = regexp.MustCompile(`%[-#0-9.\[\]]*q`)
)

// %q and strconv.Quote depend on the compiler's Unicode tables. If the state machine stored their output, nodes that
// different versions of Go have built would diverge. The tests of a single Go can't see that, so this one reads the
// source of the packages that word refusals.
func TestTheStateMachineFormatsStoredTextsWithoutTheCompilersTables(t *testing.T) {
	wordsRefusals := func(name string) bool {
		folder := path.Dir(name)
		return (folder == "fsm" || folder == "storage/snippet") && name != "storage/snippet/sprintf.go"
	}
	for _, call := range callsIn(t, wordsRefusals) {
		// An error with the package's prefix stops the node or fails a read, and never becomes a refusal.
		mayBeStored := call.function == "fmt.Errorf" && !strings.HasPrefix(call.arguments, `"fsm: `)
		if formatsText.MatchString(call.function) || mayBeStored && quotingVerb.MatchString(call.arguments) {
			t.Errorf("%s: use snippet.Sprintf instead of %s", call.position, call.function)
		}
	}
}

// Hashes are stored as ids, as idempotency keys, and as the origins of synchronised files.
func TestHashesDontDependOnTheCompilersTables(t *testing.T) {
	hashes := func(name string) bool { return strings.Contains(read(t, name), `"crypto/sha256"`) }
	for _, call := range callsIn(t, hashes) {
		quotes := strings.HasPrefix(call.function, "strconv.") || quotingVerb.MatchString(call.arguments)
		if formatsText.MatchString(call.function) && quotes {
			t.Errorf("%s: quote with snippet.Sprintf if a release has stored this hash, and otherwise with %%+q",
				call.position)
		}
	}
}

// sourceCall is a call of a function, as the source has it.
type sourceCall struct {
	position            token.Position
	function, arguments string
}

// callsIn returns the calls in the wanted Go files, apart from tests.
func callsIn(t *testing.T, wanted func(name string) bool) (calls []sourceCall) {
	t.Helper()
	isWanted := func(name string) bool {
		return path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go") && wanted(name)
	}
	positions := token.NewFileSet()
	for _, name := range filesThat(t, isWanted) {
		source := read(t, name)
		file, err := parser.ParseFile(positions, name, source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if call, ok := node.(*ast.CallExpr); ok {
				arguments := source[positions.Position(call.Lparen).Offset+1 : positions.Position(call.Rparen).Offset]
				calls = append(calls, sourceCall{
					position:  positions.Position(call.Pos()),
					function:  types.ExprString(call.Fun),
					arguments: strings.TrimSpace(arguments),
				})
			}
		}
	}
	if len(calls) == 0 {
		t.Fatal("found no call")
	}
	return calls
}

package reach

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestMain(m *testing.M) { os.Exit(proctest.MainOfLongTests(m, 2)) }

type frontEnd struct {
	name   string
	start  func(*testing.T, *proctest.Node) driver
	calls  []call
	others string
	// ignores matches the warning that the front end gives when it ignores an unknown option. If ignores is empty, the
	// front end must refuse unknown options.
	ignores string
	// refusesNull is set if the front end can tell null from an argument that is left out. See mustRefuseNull.
	refusesNull bool
}

var frontEnds = []frontEnd{
	{name: "snipctl", start: startSnipctl, calls: snipctlCalls, others: snipctlOthers},
	{name: "mcp", start: startMCP, calls: mcpCalls, ignores: "unknown arguments were ignored"},
	{name: "http", start: startHTTP, calls: httpCalls, others: httpOthers},
	{name: "go", start: startGo, calls: goCalls, others: goOthers},
	{name: "python", start: python("python", "sync"), calls: clientCalls, others: clientOthers, refusesNull: true},
	{name: "asyncio", start: python("python", "async"), calls: clientCalls, others: clientOthers, refusesNull: true},
	{name: "typescript", start: typescript("client"), calls: clientCalls, others: clientOthers, refusesNull: true},
	{name: "langchain-js", start: typescript("langchain"), calls: langChainJSCalls, refusesNull: true},
	{
		name: "langchain", start: python("python-langchain"), calls: langChainCalls, others: langChainOthers,
		refusesNull: true,
	},
	{name: "llamaindex", start: python("python-llamaindex"), calls: llamaIndexCalls, ignores: "ignores it"},
	{name: "langgraph", start: python("python-langgraph"), calls: langGraphCalls, others: langGraphOthers},
}

// driver makes the calls of a front end.
type driver struct {
	// offered has the names of all calls, as the front end itself lists them.
	offered []string
	call    func(*testing.T, request) outcome
}

type request struct {
	call
	collection string
	args       arguments
	// file is the path of the file to upload, which is alone in its folder.
	file string
}

type outcome struct {
	// Output is the result, in any form.
	Output   string
	Refusal  string
	Warnings string
	// Inexpressible means that the call wasn't made, because the front end has no way to express these arguments.
	Inexpressible bool
}

var inexpressible = outcome{Inexpressible: true}

const fileName = "notes.ndjson"

func TestCalls(t *testing.T) {
	cluster := proctest.Start(t, proctest.Options{Nodes: 1})
	cluster.AddShard("b", 1)
	node := cluster.Nodes[0]
	for _, f := range frontEnds {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			d := f.start(t, node)
			f.checkRows(t, d.offered)
			global := newCollection(t, node, f.name, "global")
			perOwner := newCollection(t, node, f.name, "per_owner")
			for _, row := range f.calls {
				docs := global
				if row.kind == uploads {
					docs = perOwner
				}
				t.Run(row.name, func(t *testing.T) {
					for _, c := range f.columns(row) {
						f.checkCell(t, d, docs, row, c)
					}
					if changed := docs.changes(t); len(changed) > 0 {
						t.Errorf("a read has changed %v", changed)
						docs.restore(t, changed)
					}
				})
			}
		})
	}
}

// checkRows compares the table with the calls that the front end has.
func (f frontEnd) checkRows(t *testing.T, offered []string) {
	known := strings.Fields(f.others)
	for _, row := range f.calls {
		known = append(known, method(row.name))
		if !slices.Contains(offered, method(row.name)) {
			t.Errorf("the table has a row for %q, which is not among the calls %q", row.name, offered)
		}
	}
	for _, name := range offered {
		if !slices.Contains(known, name) {
			t.Errorf("%q is new: give it a row in table_test.go, or list it there if it takes no condition", name)
		}
	}
}

// checkCell makes one call with one condition, and then restores the documents.
func (f frontEnd) checkCell(t *testing.T, d driver, docs *collection, row call, c condition) {
	args := parseArguments(c.arguments)
	r := request{call: row, collection: docs.name, args: args.without("file", "earlier")}
	if row.kind.needsIDs() && !args.has("ids") {
		r.args["ids"] = strings.ReplaceAll(all, " ", ",")
	}
	if args.has("earlier") {
		docs.send(t, http.MethodPost, "/files?sync=true&name="+fileName, args.records("earlier"))
		defer docs.restore(t, docs.changes(t))
	}
	if args.has("file") {
		r.file = filepath.Join(t.TempDir(), fileName)
		if err := os.WriteFile(r.file, args.records("file"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := f.expect(row, c)
	got := d.call(t, r)
	if got.Inexpressible {
		if !want.mayRefuse {
			t.Errorf("{%s}: the call must obey this, but its driver can't pass it", c.arguments)
		}
		return
	}
	var changed []string
	if row.kind.writes() {
		changed = docs.changes(t)
	}
	if err := want.check(row.kind, got, changed); err != nil {
		t.Errorf("{%s}: %v", c.arguments, err)
	}
	docs.restore(t, changed)
}

// newCollection stores the six documents in a collection whose name puts Ana and the team into different shards.
func newCollection(t *testing.T, node *proctest.Node, prefix, ids string) *collection {
	c := &collection{node: node, name: prefix + "-" + ids, ids: ids}
	inSecondShard := func(id string) bool { // the second shard gets the lower half of the slots
		return command.Slot(c.name, command.OwnerKey(snippet.Owner(user(id)))) < 128
	}
	for inSecondShard("ana") == inSecondShard("team") {
		c.name += "x"
	}
	c.restore(t, strings.Fields(all))
	return c
}

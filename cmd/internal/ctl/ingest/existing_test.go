package ingest_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func vectorLine(id, vector string) string {
	return `{"id":"` + id + `","snippets":[{"content":"x","vector":` + vector + `}]}`
}

func TestAnImportComparesTheSettingsWithAnExistingCollection(t *testing.T) {
	t.Parallel()
	base := nodetest.Serve(t)
	const perOwner, dot, undo = `{"ids":"per_owner"}`, `{"metric":"dot"}`, "--only-missing"
	const stops = "no report"
	one := exportLine("d", "a", "x")
	shared := one + "\n" + exportLine("d", "b", "y")
	long := vectorLine("d", "[3,4]")
	for i, tt := range []struct{ name, settings, lines, flags, report, message string }{
		{"owners share an id", perOwner, shared, undo, stops, "snipctl export"},
		{
			"the way out repeats the flags", perOwner, exportLine("ter", "b", "y"),
			undo + " --prefix la --owner agent/b --drop-vectors",
			stops, `--only-missing --prefix "la" --owner "agent/b" --drop-vectors &&`,
		},
		{"a dry run stops too", perOwner, shared, undo + " --dry-run", stops, "per_owner"},
		{"a later write has taken an id", perOwner, exportLine("later", "b", "y"), undo, stops, `"later"`},
		{"the owner has written its own id", perOwner, exportLine("later", "a", "y"), undo, "0 0 0 0", "in text"},
		{"no ids collide", perOwner, one, undo, "1 0 0 0", `keeps its ids "global"`},
		{"forced", perOwner, shared, undo + " --force", "1 0 0 0", "the id is taken"},
		{"vectors would be scaled", dot, long, undo, stops, "--metric dot"},
		{"vectors have length 1", dot, vectorLine("d", "[0.6,0.8]"), undo, "1 0 0 0", "keeps its metric"},
		{"vectors are dropped", dot, long, undo + " --drop-vectors", "1 0 0 0", "keeps its metric"},
		{"a plain import only warns", dot, long, "", "1 0 0 0", "keeps its metric"},
		{"another analyzer", `{"analyzer":"german"}`, one, undo, "1 0 0 0", "--analyzer=german"},
		{"a quota", `{"quota":{"documents":5}}`, one, undo, "1 0 0 0", "--quota-documents=5"},
		{"indexes of points", `{"point_indexes":{"town":"keyword"}}`, one, undo, "1 0 0 0", "point_indexes"},
		{"a damaged file", `{`, one, undo, "1 0 0 0", "not compared"},
		{"the same settings", `{"ids":"global","metric":"cosine","embedder":"","alpha":0}`, one, "", "1 0 0 0", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newFolder(t, base, fmt.Sprint("c", i), exportOf(t, tt.settings, tt.lines))
			nodetest.Request(t, http.MethodPut, f.URL()+"/docs/later", exportLine("later", "a", "new"))
			result := importFolder(f, strings.Fields(tt.flags)...)
			messages := f.Check(result, tt.report)
			if tt.report == stops {
				messages = result.Err.Error()
				nodetest.Holds(t, f.URL(), "", "later@a=new")
			}
			wantText(t, messages, tt.message)
			if tt.message == "" && messages != "" {
				t.Errorf("the import says: %s", messages)
			}
		})
	}
}

func TestDropVectorsAppliesToAnExport(t *testing.T) {
	t.Parallel()
	file := exportOf(t, `{"dimension":3}`, vectorLine("list", "[1,2,3]"),
		`{"id":"b","more":1,"snippets":[{"content":"x","vector_base64":"AACAPwAAAAAAAAAA","embedded_by":"client"}]}`)
	f := newFolder(t, nodetest.Serve(t), "c", file)
	f.Run("2 0 0 0", "--drop-vectors")
	got := nodetest.Decode[wire.Collection](t, nodetest.Request(t, http.MethodGet, f.URL(), ""))
	if got.Embedded != 0 || got.Dimension != 0 {
		t.Errorf("the collection is %+v", got)
	}
}

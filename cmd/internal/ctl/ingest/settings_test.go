package ingest_test

import (
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestAnExportWhoseVectorsWereReplacedGetsTheirDimension(t *testing.T) {
	t.Parallel()
	base := nodetest.Serve(t)
	for i, tt := range []struct{ embedder, vector string }{
		{"", `"vector":[1,0,0]`},
		{"", `"vector_base64":"AACAPwAAAAAAAAAA","model":"m","embedded_by":"embedder"`},
		{"old", `"vector":[1,0,0]`},
	} {
		file := exportOf(t, fmt.Sprintf(`{"dimension":2,"ids":"per_owner","embedder":%q}`, tt.embedder),
			exportLine("a", "x", "no vector"), `{"id":"b","snippets":[{"content":"text",`+tt.vector+`}]}`)
		f := newFolder(t, base, fmt.Sprint("c", i), file)
		wantText(t, f.Run("2 0 0 0"), "dimension 3")
		got := nodetest.Decode[wire.Collection](t, nodetest.Request(t, "GET", f.URL(), ""))
		if got.Dimension != 3 || got.IDs != wire.IDsPerOwner {
			t.Errorf("%v: the collection is %+v", tt, got)
		}
	}
}

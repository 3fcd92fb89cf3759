package content

import (
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestImportOfALargeDocumentReportsItsVectors(t *testing.T) {
	url := ctltest.FakeNode(t, "n1", func(w http.ResponseWriter, r *http.Request) any {
		if strings.HasSuffix(r.URL.Path, "/import") {
			return wire.ImportResult{Done: true}
		}
		if r.Method == http.MethodPut {
			w.Header().Set(wire.HeaderReembedded, "3")
		}
		return struct{}{}
	})
	file := `{"id":"a","snippets":[` + strings.Repeat(`{"content":"x"},`, 1500) + `{"content":"last"}]}` + "\n"
	got := snipctl(t, url, file, "import", "c", "-")
	if got.Code != cli.ExitOK || !strings.Contains(got.ErrOut, "embeds 3 texts again") {
		t.Errorf("got %+v", got)
	}
}

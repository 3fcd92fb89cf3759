package content

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// answeringServer is a node that gives each line of an import the result that answer returns for its document.
func answeringServer(t *testing.T, answer func(doc wire.DocumentInput) wire.ImportResult) (url string) {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/collections/c", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(wire.Collection{Name: "c", IDs: wire.IDsGlobal})
	})
	mux.HandleFunc("POST /v1/collections/c/import", func(w http.ResponseWriter, r *http.Request) {
		var results []wire.ImportResult
		for in := json.NewDecoder(r.Body); in.More(); {
			var doc wire.DocumentInput
			_ = in.Decode(&doc)
			result := answer(doc)
			result.Line = len(results) + 1
			results = append(results, result)
		}
		for _, result := range append(results, wire.ImportResult{Done: true}) {
			_ = json.NewEncoder(w).Encode(result)
		}
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

func TestAnImportThatTheNodeKeepsRefusingSaysWhy(t *testing.T) {
	t.Parallel()
	const why = "the cluster is below the format level"
	// The second document is refused too, or stored behind the refused one.
	for second, mayBeApplied := range map[string]bool{"refused": false, "stored": true} {
		url := answeringServer(t, func(doc wire.DocumentInput) wire.ImportResult {
			if doc.ID == "stored" {
				return wire.ImportResult{Status: http.StatusCreated}
			}
			return wire.ImportResult{
				Status: http.StatusServiceUnavailable, Code: string(wire.CodeNotReady),
				Detail: why, Outcome: "not_applied",
			}
		})
		file := `{"id":"a","content":"x"}` + "\n" + `{"id":"` + second + `","content":"x"}`
		var got ctltest.Result
		saysWhy := func(timeout string) bool {
			got = snipctl(t, url, file, "--timeout", timeout, "import", "c", "-")
			lines := strings.Split(strings.TrimSpace(got.ErrOut), "\n")
			last := lines[len(lines)-1]
			return got.Code == cli.ExitUnavailable && strings.Contains(last, why) &&
				!strings.Contains(got.ErrOut, "no answer") &&
				strings.Contains(last, "may have been applied") == mayBeApplied
		}
		// On a busy machine an attempt may itself time out, and its outcome is then rightly unknown.
		if !saysWhy("200ms") && !saysWhy("2s") && !saysWhy("10s") {
			t.Errorf("%s: got %+v", second, got)
		}
	}
}

// On standard input, an export with ids per owner comes without the settings that create such a collection.
func TestAnExportWhoseOwnersShareAnIDSaysWhatItNeeds(t *testing.T) {
	url := answeringServer(t, func(doc wire.DocumentInput) wire.ImportResult {
		if doc.Owner.ID == "ann" {
			return wire.ImportResult{Status: http.StatusCreated}
		}
		return wire.ImportResult{Status: http.StatusConflict, Code: string(wire.CodeOwnerConflict), Detail: "fixed"}
	})
	line := func(owner string) string {
		return `{"id":"a","owner":{"type":"user","id":"` + owner + `"},"snippets":[{"content":"x"}]}` + "\n"
	}
	got := snipctl(t, url, line("ann")+line("bob"), "import", "c", "-")
	if got.Code != cli.ExitFailed || !strings.Contains(got.ErrOut, "--ids per_owner") ||
		strings.Contains(got.Out, "replaces") {
		t.Errorf("got %+v", got)
	}
}

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// book returns a text of about so many KiB, in which every paragraph names its version.
func book(version string, kib int) string {
	var text strings.Builder
	for i := range kib {
		fmt.Fprintf(&text, "%s %d %s\n\n", version, i, strings.Repeat("filler ", 140))
	}
	return text.String()
}

// By whichever way a large document comes, it replaces the stored one whole, or a quota refuses it whole.
func TestEveryWayOfWritingALargeDocumentIsAtomic(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	base := "http://" + proctest.Start(t, proctest.Options{Nodes: 1}).Nodes[0].HTTPAddr
	f := &syncedFolder{t: t, base: base, collection: "books", dir: t.TempDir()}
	const owner = "owner_type=user&owner_id=ann"
	nodetest.Request(t, http.MethodPut, f.url(), `{"ids":"per_owner","quota":{"bytes":2600000}}`)
	document := func(text string, split bool) string {
		in := wire.DocumentInput{ID: "b.txt", Owner: &wire.Owner{Type: "user", ID: "ann"}, Split: split}
		if in.Content = (wire.Content{text}); !split {
			in.Content = strings.SplitAfterN(text, "\n\n", strings.Count(text, "\n\n"))
		}
		body, _ := json.Marshal(in) // texts always encode
		return string(body)
	}
	send := func(method, path, contentType, body string) string {
		r, _ := http.NewRequestWithContext(t.Context(), method, f.url()+path, strings.NewReader(body))
		r.Header.Set("Content-Type", contentType)
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		var first struct{ Code, Outcome string } // of a problem, or of an import's first line
		_ = json.NewDecoder(response.Body).Decode(&first)
		return strings.TrimSpace(first.Code + " " + first.Outcome)
	}
	for way, write := range map[string]func(text string) (refusal string){
		"put":    func(text string) string { return send("PUT", "/docs/b.txt", wire.TypeJSON, document(text, false)) },
		"split":  func(text string) string { return send("PUT", "/docs/b.txt", wire.TypeJSON, document(text, true)) },
		"import": func(text string) string { return send("POST", "/import", wire.TypeNDJSON, document(text, false)) },
		"upload": func(text string) string { return send("POST", "/files?name=b.txt&"+owner, wire.TypeFile, text) },
		"snipctl": func(text string) string {
			f.write("b.txt", text)
			out, _ := f.command("--owner", "user/ann").Output()
			var report struct{ Failures []struct{ Code string } }
			if err := json.Unmarshal(out, &report); err != nil || len(report.Failures) == 0 {
				return ""
			}
			return report.Failures[0].Code + " not_applied"
		},
	} {
		if refusal := write(book(way, 2200)); refusal != "" {
			t.Fatalf("%s: %s", way, refusal)
		}
		if refusal := write(book("refused", 2800)); refusal != "quota_exceeded not_applied" {
			t.Errorf("%s: beyond the quota: %q", way, refusal)
		}
		stored := string(nodetest.Request(t, http.MethodGet, f.url()+"/docs/b.txt?"+owner, ""))
		if strings.Contains(stored, "refused") || !strings.Contains(stored, way+" 0 ") ||
			!strings.Contains(stored, way+" 2199 ") {
			t.Errorf("%s: the stored version is not whole", way)
		}
	}
}

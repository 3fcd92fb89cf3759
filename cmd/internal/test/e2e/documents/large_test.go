package documents

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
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
	BuildPrograms(t)
	t.Parallel()
	base := "http://" + proctest.Start(t, proctest.Options{Nodes: 1}).Nodes[0].HTTPAddr
	f := newFolder(t, base, "books", t.TempDir())
	const owner = "owner_type=user&owner_id=ann"
	nodetest.Request(t, http.MethodPut, f.URL(), `{"ids":"per_owner","quota":{"bytes":2600000}}`)
	document := func(text string, split bool) string {
		in := wire.DocumentInput{ID: "b.txt", Owner: &wire.Owner{Type: "user", ID: "ann"}, Split: split}
		if in.Content = (wire.Content{text}); !split {
			in.Content = strings.SplitAfterN(text, "\n\n", strings.Count(text, "\n\n"))
		}
		body, _ := json.Marshal(in) // texts always encode
		return string(body)
	}
	send := func(method, path, contentType, body string) string {
		r, _ := http.NewRequestWithContext(t.Context(), method, f.URL()+path, strings.NewReader(body))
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
		"upload": func(text string) string {
			return send("POST", "/files?name=b.txt&replace=true&"+owner, wire.TypeFile, text)
		},
		"snipctl": func(text string) string {
			f.Write("b.txt", text)
			out, _ := importCommand(f, "--owner", "user/ann", "--replace").Output()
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
		stored := string(nodetest.Request(t, http.MethodGet, f.URL()+"/docs/b.txt?"+owner, ""))
		if strings.Contains(stored, "refused") || !strings.Contains(stored, way+" 0 ") ||
			!strings.Contains(stored, way+" 2199 ") {
			t.Errorf("%s: the stored version is not whole", way)
		}
	}
}

// A text of more than 10,000 snippets is several documents. A quota that refuses one of them leaves the stored text.
func TestALongTextBeyondAQuotaLeavesTheStoredOne(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	base := "http://" + proctest.Start(t, proctest.Options{Nodes: 1}).Nodes[0].HTTPAddr
	f := newFolder(t, base, "books", t.TempDir())
	const owner = "owner_type=user&owner_id=ann"
	sections := func(version string, n int) string {
		return strings.Repeat("# A\n\n"+version+" "+strings.Repeat("x", 10)+"\n\n", n)
	}
	for way, write := range map[string]func(text string){
		"upload":  func(text string) { nodetest.Send(t, http.MethodPost, f.URL()+"/files?name=b.md&"+owner, text) },
		"snipctl": func(text string) { f.Write("b.md", text); _ = importCommand(f, "--owner", "user/ann").Run() },
	} {
		snippets := func() (n []int) {
			var list wire.DocumentList
			_ = json.Unmarshal(nodetest.Request(t, http.MethodGet, f.URL()+"/docs?order=id&"+owner, ""), &list)
			for _, d := range list.Items {
				n = append(n, d.SnippetCount)
			}
			return n
		}
		nodetest.Send(t, http.MethodDelete, f.URL(), "")
		nodetest.Request(t, http.MethodPut, f.URL(), `{"quota":{"bytes":300000}}`)
		write(sections("old", 100))
		if write(sections("new", 20_100)); fmt.Sprint(snippets()) != "[100]" {
			t.Errorf("%s: beyond the quota, the documents have %v snippets", way, snippets())
		}
		if write(sections("new", 10_100)); fmt.Sprint(snippets()) != "[10000 100]" {
			t.Errorf("%s: within the quota, the documents have %v snippets", way, snippets())
		}
	}
}

package content

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// exportedKeys has the ids and owners of a collection with ids per owner, in their order.
var exportedKeys = [][2]string{{"a", "1"}, {"b $x's", "1"}, {"b $x's", "2"}, {"c", "1"}}

func exportedLines(from, to int) (text string) {
	for _, key := range exportedKeys[from:to] {
		text += fmt.Sprintf(`{"id":%q,"owner":{"type":"user","id":%q}}`+"\n", key[0], key[1])
	}
	return text
}

// exportServer returns the URL of a node whose exports break off after limit documents.
func exportServer(t *testing.T, limit int) string {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/collections/c/export", func(w http.ResponseWriter, r *http.Request) {
		after := r.FormValue(wire.ParamAfter) + "\x01" + r.FormValue(wire.ParamAfterOwnerID)
		sent := 0
		for i, key := range exportedKeys {
			if key[0]+"\x01"+key[1] <= after {
				continue
			}
			if sent == limit {
				_ = http.NewResponseController(w).Flush()
				panic(http.ErrAbortHandler)
			}
			fmt.Fprint(w, exportedLines(i, i+1))
			sent++
		}
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

// advisedFlags returns the flags at the end of a message, as a shell reads them.
func advisedFlags(t *testing.T, message string) []string {
	t.Helper()
	flags := regexp.MustCompile(`--after .*`).FindString(message)
	out, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\n' `+flags).Output()
	if err != nil || flags == "" {
		t.Fatalf("no usable advice in %q: %v", message, err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

func TestFollowingTheAdviceCompletesAnExport(t *testing.T) {
	url := exportServer(t, 1)
	for _, target := range []string{filepath.Join(t.TempDir(), "docs.ndjson"), "-"} {
		got := snipctl(t, url, "", "export", "c", target)
		if strings.Contains(got.ErrOut, ">>") != (target == "-") {
			t.Errorf("to %s, the advice is %q", target, got.ErrOut)
		}
		text := got.Out
		// An attempt that receives no documents must leave the partial file intact.
		snipctl(t, exportServer(t, 0), "", "export", "c", target)
		for range len(exportedKeys) - 1 {
			got = snipctl(t, url, "", append([]string{"export", "c", target}, advisedFlags(t, got.ErrOut)...)...)
			text += got.Out
		}
		if target != "-" {
			data, _ := os.ReadFile(target)
			text = string(data)
		}
		if got.Code != cli.ExitOK || text != exportedLines(0, 4) {
			t.Errorf("to %s: %+v, and the export is\n%s", target, got, text)
		}
	}
}

func TestExportBesideAPartialFile(t *testing.T) {
	url := exportServer(t, len(exportedKeys))
	all := exportedLines(0, 4)
	for _, tt := range []struct{ name, partial, flags, want string }{
		{"the last line is torn", exportedLines(0, 1) + `{"id":`, "--after a --after-owner user/1", all},
		{"the advice is an earlier one", exportedLines(0, 3), "--after a --after-owner user/1", all},
		{"nothing is left", all + `{"id":`, "--after c", all},
		{"a new start", all + all, "", all},
		{"only the rest is wanted", "", "--after b", exportedLines(1, 4)},
		{"an export of the rest is repeated", exportedLines(1, 2), "--after b", exportedLines(1, 4)},
		{"a gap is refused", exportedLines(0, 1), "--after c", ""},
	} {
		file := filepath.Join(t.TempDir(), "docs.ndjson")
		if err := os.WriteFile(file+".partial", []byte(tt.partial), 0o600); err != nil {
			t.Fatal(err)
		}
		got := snipctl(t, url, "", append([]string{"export", "c", file}, strings.Fields(tt.flags)...)...)
		text, _ := os.ReadFile(file)
		if string(text) != tt.want || (got.Code == cli.ExitOK) != (tt.want != "") {
			t.Errorf("%s: %+v, and the export is\n%s", tt.name, got, text)
		}
		if left, _ := os.ReadFile(file + ".partial"); tt.want == "" && string(left) != tt.partial {
			t.Errorf("%s: the partial file has %q", tt.name, left)
		}
	}
}

// The file gets its name only when the export is complete.
func TestExportRenamesACompleteFile(t *testing.T) {
	broken := true
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/export") {
			w.Header().Set("Content-Type", wire.TypeJSON)
			fmt.Fprint(w, `{"name":"c","analyzer":"english","metric":"cosine","approximate":true}`)
			return
		}
		w.Header().Set("Content-Type", wire.TypeNDJSON)
		fmt.Fprint(w, "{\"id\":\"a\"}\n{\"id\":\"b\"}\n")
		if broken {
			_ = http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		}
	}))
	t.Cleanup(s.Close)
	file := filepath.Join(t.TempDir(), "docs.ndjson")
	got := snipctl(t, s.URL, "", "export", "c", file)
	if _, err := os.Stat(file); got.Code == cli.ExitOK || !strings.Contains(got.ErrOut, `--after "b"`) ||
		!errors.Is(err, os.ErrNotExist) {
		t.Errorf("broken off: got %+v, and the file: %v", got, err)
	}
	broken = false
	got = snipctl(t, s.URL, "", "export", "c", file)
	if text, err := os.ReadFile(file); got.Code != cli.ExitOK || err != nil || strings.Count(string(text), "\n") != 2 ||
		!strings.Contains(got.ErrOut, file+".snipdb-settings") {
		t.Errorf("got %+v; %q, %v", got, text, err)
	}
	if text, err := os.ReadFile(file + ".snipdb-settings"); !strings.Contains(string(text), `"analyzer":"english"`) {
		t.Errorf("the settings are %q, %v", text, err)
	}
	const create = `snipctl collection create NAME --analyzer english --embedder "" --approximate` + "\n"
	got = snipctl(t, s.URL, "", "export", "c", "-")
	if strings.Count(got.Out, "\n") != 2 || !strings.Contains(got.ErrOut, create) {
		t.Errorf("export to standard output: %+v", got)
	}
}

// "collection create" has no flag for points, and a collection without that setting has other ids and payloads.
func TestExportOfPointsToStandardOutputPrintsAllSettings(t *testing.T) {
	var stderr strings.Builder
	p := &display.Printer{Stderr: &stderr}
	indexes := json.RawMessage(`{"user":"keyword"}`)
	err := exportSettings(p, &wire.Collection{Metric: "dot", PointVector: new("dense"), PointIndexes: &indexes}, "")
	const want = `"point_vector":"dense","point_indexes":{"user":"keyword"}`
	if got := stderr.String(); err != nil || !strings.Contains(got, want) {
		t.Errorf("%v: %s", err, got)
	}
}

package ingest_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestANewCollectionScalesNoVectorUnasked(t *testing.T) {
	t.Parallel()
	base := serveWithModel(t, new(tunedModel))
	for name, text := range map[string]string{
		"table.csv":  "id,content,embedding\na,one,\"[0.6,0.8]\"\nb,two,\"[3,4]\"\n",
		"rows.jsonl": `{"id":"a","text":"one","vector":[0.6,0.8]}` + "\n" + `{"id":"b","text":"two","vector":[3,4]}`,
		"all.ndjson": `{"id":"b","snippets":[{"content":"two","vector_base64":"AABAQAAAgEA="}]}`,
	} {
		wantVector := func(url string) {
			t.Helper()
			stored := nodetest.Request(t, "GET", url+"/docs/b?with_embeddings=true", "")
			if got := nodetest.Decode[wire.Document](t, stored).Snippets[0].Vector; fmt.Sprint(got) != "[3 4]" {
				t.Errorf("%s: the vector is %v", name, got)
			}
		}
		f := newFolder(t, base, strings.ReplaceAll(name, ".", "-"), t.TempDir())
		f.Write(name, text)
		f.Write("a.md", "A text comes first.")
		for _, flags := range [][]string{nil, {"--sync"}, {"--only-missing"}, {"--ids", "per_owner"}} {
			wantText(t, fmt.Sprint(importFolder(f, flags...).Err), `"b" has the length 5`, "--metric")
		}
		if status, _ := nodetest.Send(t, "GET", f.URL(), ""); status != http.StatusNotFound {
			t.Errorf("%s: the collection is created", name)
		}
		importFolder(f, "--metric", "euclidean")
		wantVector(f.URL())

		f.Collection += "-pipe"
		f.Dir = "-"
		for _, flags := range [][]string{nil, {"--metric", "dot"}} {
			j, _ := newJob(f, io.Discard, flags)
			j.Stdin = func() io.Reader { return strings.NewReader(text) }
			if err := j.Configure(t.Context()); err != nil {
				t.Fatal(err)
			}
			if _, err := j.Import(t.Context()); strings.Contains(fmt.Sprint(err), "--metric") != (flags == nil) {
				t.Errorf("%s from a pipe with %v: %v", name, flags, err)
			}
			if flags == nil {
				nodetest.Send(t, "DELETE", f.URL(), "")
			}
		}
		wantVector(f.URL())
	}
}

// If the first rows created the collection, a repetition would scale the vector.
func TestALateVectorKeepsTheCollectionFromBeingCreated(t *testing.T) {
	t.Parallel()
	base := serveWithModel(t, new(tunedModel))
	for name, earlier := range map[string]string{"unit": `,"vector":[0.6,0.8]`, "null": `,"vector":null`, "none": ""} {
		var text strings.Builder
		for i := range 6000 {
			fmt.Fprintf(&text, `{"id":"a%d","text":"one"%s}`+"\n", i, earlier)
		}
		f := newFolder(t, base, name, t.TempDir())
		f.Write("rows.jsonl", text.String()+`{"id":"b","text":"two","vector":[3,4]}`)
		f.Dir += "/rows.jsonl"
		for _, flags := range [][]string{nil, {"--sync"}, {"--only-missing"}, {"--ids", "per_owner"}} {
			wantText(t, fmt.Sprint(importFolder(f, flags...).Err), `"b" has the length 5`, "--metric")
			if status, _ := nodetest.Send(t, "GET", f.URL(), ""); status != http.StatusNotFound {
				t.Fatalf("%s with %v: the collection is created", name, flags)
			}
		}
	}
}

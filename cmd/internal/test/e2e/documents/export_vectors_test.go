package documents

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// An export has a small document, one that is too large for a line of an import, and a client's own vector. It goes
// into collections with the same model and with another one.
func TestAnExportKeepsWhoseItsVectorsAre(t *testing.T) {
	t.Parallel()
	same, other := NewModelServer(t), NewModelServer(t)
	other.Model = "other"
	yaml := same.Config("same") + strings.Replace(other.Embedder("other"), "model: words", "model: other", 1)
	base, stop := RunningWith(t, yaml, t.TempDir(), nodetest.Log(t))
	defer stop()
	s, collections := Shell{T: t, Base: base}, base+"/v1/collections/"
	const owner, large = `"owner":{"type":"agent","id":"a1"}`, 500
	var texts []string
	for i := range large {
		texts = append(texts, fmt.Sprintf(`"%d %s"`, i, strings.Repeat("word ", 180)))
	}
	s.Run(0, "", "collection create first --embedder same --quota-bytes 1MB")
	s.Run(0, `{`+owner+`,"content":"a text"}`, "doc put first small")
	s.Run(0, `{`+owner+`,"content":[`+strings.Join(texts, ",")+`]}`, "doc put first large")
	s.Run(0, `{`+owner+`,"snippets":[{"content":"own","model":"words","vector":[1`+strings.Repeat(",0", 31)+`]}]}`,
		"doc put first own")
	WaitEmbedded(t, collections+"first", 0)
	file := filepath.Join(t.TempDir(), "first.ndjson")
	s.Run(0, "", "export first "+file)
	usage := s.Run(0, "", "collection usage first -o json")

	if out := s.Run(0, "", "import copy "+file); strings.Contains(out, "again") {
		t.Errorf("the import with the same model says:\n%s", out)
	}
	WaitEmbedded(t, collections+"copy", 0)
	if _, again := same.Times(); again != 1 {
		t.Errorf("the same model has embedded %d texts again, want only the import's sample", again)
	}
	WantText(t, s.Run(0, "", "import moved --embedder other "+file), fmt.Sprintf("embeds %d texts again", large+1))
	WaitEmbedded(t, collections+"moved", 0)
	for name, model := range map[string]string{"copy": "words", "moved": "other"} {
		if got := s.Run(0, "", "collection usage -o json "+name); got != usage {
			t.Errorf("the usage of %s is %s, and was %s", name, got, usage)
		}
		for id, want := range map[string]string{"small": model, "large": model, "own": "words"} {
			doc := Decode[wire.Document](t, []byte(s.Run(0, "", "doc get -o json "+name+" "+id)))
			if got := doc.Snippets[len(doc.Snippets)-1].Model; got != want {
				t.Errorf("%s of %s has a vector of %q, want %q", id, name, got, want)
			}
		}
	}
}

func TestSnipctlSetsTheDefaultQuota(t *testing.T) {
	t.Parallel()
	base, stop := nodetest.StartIn(t, t.TempDir())
	defer stop()
	s := Shell{T: t, Base: base}
	s.Run(0, "", "limits set --collection notes=100")
	s.Run(0, "", "limits set --default-quota-documents 1")
	WantText(t, s.Run(0, "", "limits set --default-quota-bytes 1KiB"), "notes", "default quota: 1 documents and 1.0KiB")
	s.Run(0, "", "limits set --collection news=100")
	WantText(t, s.Run(0, "", "limits set --none"), "default quota: 1 documents and 1.0KiB")
	s.Token = Decode[wire.Token](t, []byte(s.Run(0, "", "token create -o json --role admin"))).Token
	s.Token = Decode[wire.Token](t, []byte(s.Run(0, "", "token create -o json --role write --owner agent/a1"))).Token
	s.Run(0, "one", "doc put new a")
	WantText(t, s.Run(1, `{"id":"b","content":"two"}`, "import new -"), "the quota of collection")
}

package files

import (
	"bytes"
	"encoding/json"
	"testing"
	"unicode/utf8"
)

// Whatever the input is, each document has an id, the numbers grow, and the reading ends.
func FuzzStream(f *testing.F) {
	for _, text := range []string{
		"{\"id\":\"a\",\"content\":\"x\"}\n\n{\"id\":\"b\"}\r\nx\n{}",
		`{"id":"a","snippets":[{"vector":[1,2],"content":null}]}`,
		`{"ids":[["a"]],"documents":[["x"]],"metadatas":[[null]],"embeddings":null}`,
		`[{"page_content":"x","metadata":{"id":1e999}},{"hits":[{"_id":"1","_source":{"text":["a",{"text":"b"}]}}]}]`,
		`{"current_node":"a","m":{"a":{"parent":"b","message":{"author":{"role":"user"},"ts":1e9,"text":"x"}},` +
			`"c":{"parent":"b"}}}`,
		"id;text;price\n1;x;1,5\n2;\"y;1.234,5\n",
		"sep=|\nText|date\na|31/01/2024\nb|01/31/2024\n",
		"From a Mon Jan  1 10:00:00 2024\nSubject: =?utf-8?q?x?=\nMessage-ID: <1@a>\n\n>From x\n\n" +
			"From b Mon Jan  1 10:00:00 2024\n\ny",
		"Subject: x\nMIME-Version: 1.0\nContent-Type: multipart/mixed; boundary=a\n\n" +
			"--a\nContent-Type: text/html\n\n<p>x",
		"---\ntitle: [x\n---\n# y\n", "+++\na=1\n+++\nx", "<html><title>x</title><table><tr><td>y", "\xff\xfea\x00",
		"\x1f\x8b\x08x",
	} {
		f.Add([]byte(text))
	}
	f.Add([]byte(`{"title":"C","messagesTree":[{"messageId":"a","text":"x","children":[{"text":"y","children":[]}]}]}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if isPDF(raw) {
			return // that is up to pdftotext
		}
		source, err := Stream(bytes.NewReader(raw), Options{Prefix: "p/"})
		if err != nil {
			t.Fatal(err)
		}
		last := 0
		for item := range source.Items {
			if item.Number <= last {
				t.Errorf("document %d comes after %d", item.Number, last)
			}
			last = item.Number
			if item.Err == nil && (len(item.Doc.ID) < 3 || !utf8.ValidString(item.Doc.Title)) {
				t.Errorf("document %d: id %q, title %q", item.Number, item.Doc.ID, item.Doc.Title)
			}
		}
	})
}

// checkFile reads a file that may be anything. It must end without a panic, and its documents must be valid.
func checkFile(t *testing.T, name string, data []byte) {
	result, err := ReadFile(name, data, Options{Window: 64})
	if err != nil {
		return
	}
	for _, doc := range result.Documents {
		if doc.ID == "" || !utf8.ValidString(doc.Title) || len(doc.Metadata) > 0 && !json.Valid(doc.Metadata) {
			t.Errorf("got %+v", doc)
		}
	}
}

// FuzzNamedFile reaches the readers that only a file's name selects.
func FuzzNamedFile(f *testing.F) {
	names := []string{"f.html", "f.md", "f.ipynb", "f.py", "f.csv", "f.json"}
	for i, content := range []string{
		"<h1><a href=#>¶</a></h1><table><caption>c<tr><td rowspan=2 colspan=2><b>x<td><img alt=y><tr><td><ul>" +
			"<li>z</table><pre>a",
		"---\na: &x [1, {b: !!str 01}]\nc: *x\n? d\n: |\n  e\n---\n# T\n![](data:a/b;base64,AAAA)",
		`{"cells":[{"cell_type":"code","source":["x"]}]}`,
		"@a\nclass B:\n  # c\n  def d(e):\n    f\n",
		"id,title,n\n1,x,1e9\n",
		`{"r":[{"_id":1,"_source":{"a":{"text":"x"}}},{"id":1,"values":[1,2],"metadata":{"_node_content":"{}"}}]}`,
	} {
		f.Add(uint(i), []byte(content))
	}
	f.Fuzz(func(t *testing.T, name uint, data []byte) {
		if !isPDF(data) {
			checkFile(t, names[name%uint(len(names))], data)
		}
	})
}

func FuzzParquet(f *testing.F) {
	f.Add([]byte(parquetOf(f, parquetRows())))
	f.Add([]byte(oldLZ4File(f, hadoopLZ4, 2)))
	f.Fuzz(func(t *testing.T, data []byte) {
		if !isPDF(data) {
			checkFile(t, "f.parquet", data)
		}
	})
}

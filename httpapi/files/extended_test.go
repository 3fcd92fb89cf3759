package files

import (
	"encoding/json"
	"testing"
)

func TestAnObjectWithIDAndSnippetsIsOneDocument(t *testing.T) {
	const (
		head     = `{"id":"a","owner":{"type":"user","id":"ana"},"title":"T",`
		snippets = `"snippets":[{"content":"One.","vector":[1,0]},{"content":"Two."}]`
		tail     = snippets + `,"created_at":"2020-01-01T00:00:00.000Z"}`
	)
	tests := map[string]string{
		head + `"k":2,"metadata":{"k":1},` + tail:   head + `"metadata":{"k":1,"k_2":2},` + tail,
		`{"docs":[` + head + `"k":2,` + tail + `]}`: head + `"metadata":{"k":2},` + tail,
		`{"id":7,"k":2,"snippets":[{"text":"One.","at":0},{"text":"Two."}]}`: `{"id":"7","metadata":{"k":2},` +
			`"snippets":[{"content":"One."},{"content":"Two."}]}`,
		`{"id":"a","text":"All.","snippets":["x"]}`: `{"id":"a","metadata":{"snippets":["x"]},"content":["All."]}`,
	}
	for _, key := range []string{
		`"remarks":"checked"`, `"review":"fine"`, `"split":"train"`, `"payload":{"text":"x"}`,
		`"comments":[{"text":"x"}]`, `"Title":"U","k":null`,
	} {
		tests[head+key+","+tail] = head + `"metadata":{` + key + "}," + tail
	}
	for line, want := range tests {
		result, err := ReadFile("f.ndjson", []byte(line), Options{})
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := json.Marshal(result.Documents); string(got) != "["+want+"]" {
			t.Errorf("%s\n got %s %v\nwant [%s]", line, got, result.Failures, want)
		}
	}
}

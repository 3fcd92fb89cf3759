package qdrant

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestADottedKeyMayNotHideANestedOne(t *testing.T) {
	for payload, hiding := range map[string]string{
		`{"a.b":1,"a":{"b":null}}`:                      "a.b",
		`{"a.b.c":1,"a":[3,{"x":1},{"b":[{"c":2}]}]}`:   "a.b.c",
		`{"a-":1,"a.":1,"a.a":1,"a/.b":1,"a":{"":2}}`:   "a.",
		`{".":1,"":{"":2}}`:                             ".",
		`{"a.b":1,"a.bc":1,"ab.c":1,"a":{"bc":2}}`:      "a.bc",
		`{"a.b":1,"a":{"c":2},"b":3}`:                   "",
		`{"a.b":1,"a":[[{"b":2}]]}`:                     "",
		`{"a.b.c":1,"a":{"b.c":2,"b":{"cd":1}},"ab":1}`: "",
		`{"a.b.c":1,"a.b":{"c":2}}`:                     "",
	} {
		_, err := checkPayload("payload", []byte(payload))
		named := strings.Contains(fmt.Sprint(err), fmt.Sprintf("the key %q", hiding))
		if hiding == "" && err != nil || hiding != "" && !named {
			t.Errorf("%s: got %v, want the key %q", payload, err, hiding)
		}
	}
}

// With one walk of the payload for each key, this would take minutes.
func TestAPayloadFullOfDottedKeys(t *testing.T) {
	var keys []string
	for i := range 70_000 {
		keys = append(keys, fmt.Sprintf(`"z.%d":0`, i))
	}
	_, err := checkPayload("payload", []byte(`{`+strings.Join(keys, ",")+`,"z":{"9999":1}}`))
	if !strings.Contains(fmt.Sprint(err), `"z.9999"`) {
		t.Errorf("got %v", err)
	}
}

// Upsert relies on this to make progress.
func TestTheLargestPointFitsIntoOneCommand(t *testing.T) {
	payload := `{"text":"x` + strings.Repeat("é", (snippet.MaxMetadataBytes-len(`{"text":"x"}`))/2) + `"}`
	point := pointInput{Payload: []byte(payload), Vector: vectorInput{values: make(wire.Floats, snippet.MaxDimension)}}
	d := point.document()
	d.Title = strings.Repeat("t", snippet.MaxTitleBytes)
	name := strings.Repeat("n", snippet.MaxIDBytes)
	if e := putEdit(name, name, snippet.Owner{Type: name, ID: name}, d, true); e.bytes > batchBytes {
		t.Errorf("it has %d bytes, and a command %d", e.bytes, batchBytes)
	}
	if text := d.Snippets[0].Content; len(text) != maxTextBytes-1 || !utf8.ValidString(text) {
		t.Errorf("the text is cut to %d bytes, and ends with %q", len(text), text[len(text)-4:])
	}
}

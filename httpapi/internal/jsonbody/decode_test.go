package jsonbody

import (
	"bytes"
	stdjson "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"io"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// decodeStandard does the same as Decode, with encoding/json.
func decodeStandard(body []byte, into any) error {
	dec := stdjson.NewDecoder(bytes.NewReader(bytes.TrimPrefix(body, []byte("\uFEFF"))))
	dec.DisallowUnknownFields()
	if err := dec.Decode(into); err != nil {
		return err
	}
	if _, err := dec.Token(); !errors.Is(err, io.EOF) {
		return errors.New("more than one value")
	}
	return nil
}

// surrogate finds escaped surrogates. Decode refuses those without a partner, encoding/json replaces
// them.
var surrogate = regexp.MustCompile(`(?i)\\ud[89a-f]`)

// compareDecoders checks that Decode decodes like encoding/json. It may only be stricter about invalid
// text. Bodies with duplicate names are not compared: encoding/json mixes the items of duplicate lists.
func compareDecoders[T any](t *testing.T, body []byte) {
	t.Helper()
	var own, standard T
	err, standardErr := Decode(t.Context(), body, &own), decodeStandard(body, &standard)
	switch {
	case err == nil && standardErr != nil:
		t.Fatalf("%T: Decode accepts %q; encoding/json: %v", own, body, standardErr)
	case err == nil && !reflect.DeepEqual(own, standard) &&
		!errors.Is(json.Unmarshal(body, new(T), json.MatchCaseInsensitiveNames(true)), jsontext.ErrDuplicateName):
		t.Fatalf("%q: %+v, encoding/json returns %+v", body, own, standard)
	case err != nil && standardErr == nil && utf8.Valid(body) && !surrogate.Match(body) &&
		!bytes.HasPrefix(bytes.TrimSpace(body), []byte("null")):
		t.Fatalf("%T: encoding/json accepts %q; Decode: %v", own, body, err)
	}
}

func FuzzDecode(f *testing.F) {
	for _, body := range []string{
		`{"model":"m","embeddings":[{"index":0,"vector":[0.1,-2e3,0,1E+2]},{"index":1,"vector_base64":"AACAPw=="}]}`,
		" {\n\"embeddings\" : [ { \"vector\" : [ 1 , 2 ] , \"index\" : 7 } ] , \"model\" : \"m\" } \n",
		`{"embeddings":null}`, `{"model":"m","model":"n"}`, `{"Model":"m"}`, `{"mo_del":"m"}`, `{"x":1}`, `{} {}`, `{"embeddings":[{"index":1.0}]}`,
		`{"embeddings":[{"vector":[01]}]}`, `{"embeddings":[{"vector":[1,]}]}`, `{"embeddings":[{"vector":[1e39]}]}`, `{"embeddings":[{"vector":[null]}]}`,
		`{"embeddings":[{"index":99999999999999999999}]}`, `[]`, ``, `null`, "{\"model\":\"a\x7fb\"}", "{\"model\":\"a\xffb\"}",
		`{"id":"a","owner":{"type":"t","id":"i"},"title":"é\n\ud83d\ude00","metadata":{"a":[1,{"b":null}],"a":2},"content":"x"}`,
		`{"id":"a","content":["x","y"],"created_at":"2024-02-29T12:00:00.5+01:00"}`, `{"content":null,"metadata":null,"owner":null,"snippets":null,"created_at":null}`,
		`{"owner":{"type":"a"},"OWNER":{"id":"b"},"snippets":[{"content":"a","model":"m"}],"snippets":[{"content":"b"}]}`, `{"title":"\ud800"}`,
		"\uFEFF{}",
	} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		compareDecoders[wire.DocumentInput](t, body)
		compareDecoders[write.EmbeddingsBody](t, body)
	})
}

func TestWrongTimesAreExplained(t *testing.T) {
	for _, body := range []string{
		`{"expires_at":"2030-01-01"}`, `{"expires_at":1900000000}`, `{"created_at":"2030-01-01T00:00:00"}`,
	} {
		err := Decode(t.Context(), []byte(body), new(wire.DocumentInput))
		if err == nil || !strings.HasSuffix(err.Error(), "must be a time as in 2026-01-31T12:00:00Z") {
			t.Errorf("%s: %v", body, err)
		}
	}
}

package mcpserver

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/jsonschema-go/jsonschema"
)

func TestArgumentsAreTakenAsModelsSendThem(t *testing.T) {
	schema := &jsonschema.Schema{Required: []string{"text"}, Properties: map[string]*jsonschema.Schema{
		"text": {Type: "string"}, "tags": {Type: "array"}, "limit": {Type: "integer"},
		"min_relevance": {Type: "number"}, "filter": {Type: "object"}, "history": {Type: "boolean"},
	}}
	for arguments, want := range map[string]string{
		`{"text":" a ","tags":["x"],"limit":3}`:               `{"limit":3,"tags":["x"],"text":" a "} []`,
		`"{\"text\":\"a\"}"`:                                  `{"text":"a"} []`,
		`{"Text":42,"tags":"x","limit":"5"}`:                  `{"limit":5,"tags":["x"],"text":"42"} []`,
		`{"text":["a"],"tags":"[\"x\", 7, null]"}`:            `{"tags":["x","7"],"text":"a"} []`,
		`{"content":"a","top_k":5.0,"minRelevance":"0.5"}`:    `{"limit":5,"min_relevance":0.5,"text":"a"} []`,
		`{"text":"a","tags":null,"limit":"","filter":"None"}`: `{"text":"a"} []`,
		`{"text":"null","where":"{\"a\":1}"}`:                 `{"filter":{"a":1},"text":"null"} []`,
		`{"content":"b","text":"a","why":"c"}`:                `{"text":"a"} [content why]`,
		`{"text":"a","limit":"many"}`:                         `limit must be a number`,
		`{"text":"a","filter":"a=1"}`:                         `filter must be a JSON object`,
		`{"text":"a","include_history":"True"}`:               `{"history":true,"text":"a"} []`,
		`{"text":"a","history":"all"}`:                        `history must be true or false`,
		`{"txt":"a"}`:                                         `text is missing`,
		`null`:                                                `text is missing`,
		`[1]`:                                                 `must be a JSON object`,
	} {
		var into map[string]any
		ignored, err := decodeArguments(json.RawMessage(arguments), schema, &into)
		encoded, _ := json.Marshal(into)
		got := fmt.Sprint(string(encoded), " ", slices.Sorted(maps.Keys(ignored)))
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", arguments, got, want)
		}
	}
}

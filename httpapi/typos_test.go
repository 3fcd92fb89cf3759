package httpapi

import (
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// Only other owners have the word "hidden". An owner's token must not learn that from a correction.
func TestTyposAreCorrectedWithTheWordsThatATokenSees(t *testing.T) {
	n := startSecured(t)
	a1 := n.token(t, `{"role":"read","owner":{"type":"agent","id":"a1"}}`)
	for _, test := range []struct {
		token, body, corrections string
		hits                     int
	}{
		{rootToken, `{"text":"hiddne"}`, "[{hiddne hidden}]", 2},
		{rootToken, `{"text":"hiddne","typos":true}`, "[{hiddne hidden}]", 2},
		{rootToken, `{"text":"hiddne","typos":false}`, "[]", 0},
		{a1, `{"text":"hiddne"}`, "[]", 0},
		{a1, `{"text":"Appel hiddne"}`, "[{Appel apple}]", 1},
	} {
		var result wire.SearchResult
		n.want(t, 200, &result, "POST", "/v1/collections/notes/search", test.body, n.as(test.token)...)
		if fmt.Sprint(result.Corrections) != test.corrections || len(result.Hits) != test.hits {
			t.Errorf("%s: the corrections are %v, with %d hits; want %s with %d",
				test.body, result.Corrections, len(result.Hits), test.corrections, test.hits)
		}
	}
}

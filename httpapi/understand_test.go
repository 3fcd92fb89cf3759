package httpapi

import (
	"encoding/json"
	"testing"
)

// Only another owner has the speaker Bo, and documents from March. An owner's token must learn neither.
func TestASearchUnderstandsWithTheDocumentsThatATokenSees(t *testing.T) {
	n := startSecured(t)
	for id, body := range map[string]string{
		"my-chat": `{"owner":{"type":"agent","id":"a1"},"created_at":"2020-07-01T00:00:00Z",
			"content":["Ana: I like pears.","Cy: I like pears, Ana!","Ana: Do you?"]}`,
		"their-chat": `{"owner":{"type":"agent","id":"bob"},"created_at":"2020-03-01T00:00:00Z",
			"content":["Bo: I like pears.","Bo: Do you?"]}`,
	} {
		n.want(t, 201, nil, "PUT", "/v1/collections/notes/docs/"+id, body, n.as(rootToken)...)
	}
	a1 := n.token(t, `{"role":"read","owner":{"type":"agent","id":"a1"}}`)
	const march = `"around":{"from":"2020-03-01T00:00:00.000Z","to":"2020-04-01T00:00:00.000Z"}`
	for _, test := range []struct{ token, body, want string }{
		{rootToken, `{"text":"Did Bo like pears in March 2020?"}`, `{"speakers":["Bo"],` + march + `}`},
		{rootToken, `{"text":"pears in March 2020"}`, `{` + march + `}`},
		{rootToken, `{"text":"Did Bo like pears in March 2020?","understand":false}`, ``},
		{rootToken, `{"text":"Do Ana and Bo like pears?"}`, `{"speakers":["Ana","Bo"]}`},
		{a1, `{"text":"Did Bo like pears in March 2020?"}`, ``},
		{a1, `{"text":"Do Ana and Bo like pears?"}`, `{"speakers":["Ana"]}`},
	} {
		for _, call := range []string{"search", "recall"} {
			var result map[string]json.RawMessage
			n.want(t, 200, &result, "POST", "/v1/collections/notes/"+call, test.body, n.as(test.token)...)
			if string(result["understood"]) != test.want {
				t.Errorf("%s %s: understood %s, want %s", call, test.body, result["understood"], test.want)
			}
		}
	}
}

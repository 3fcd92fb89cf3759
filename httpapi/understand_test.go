package httpapi

import (
	"encoding/json"
	"strings"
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

func TestTheUsersTimeDecidesTheDayButNotWhatHasExpired(t *testing.T) {
	n := startNode(t, nil)
	for day, text := range map[string]string{"10": "We decide.", "11": "In the end we decided on tea.", "12": "Decide!"} {
		body := `{"content":"` + text + `","created_at":"2020-02-` + day + `T17:00:00-08:00",` +
			`"expires_at":"2900-01-01T00:00:00Z"}`
		n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/"+day, body)
	}
	n.wantFacts(t, `{"text":"What did we decide yesterday?","now":"2020-02-12T18:00:00-08:00","limit":1}`,
		"In the end we decided on tea.")
	n.wantFacts(t, `{"text":"tea","now":"2999-01-01T00:00:00Z"}`, "In the end we decided on tea.")
	for _, call := range []string{"search", "recall"} {
		path := "/v1/collections/c/" + call
		var result map[string]json.RawMessage
		n.want(t, 200, &result, "POST", path, `{"text":"What did we decide today?","now":"2020-02-12T18:00:00-08:00"}`)
		const want = `{"around":{"from":"2020-02-12T08:00:00.000Z","to":"2020-02-13T08:00:00.000Z"}}`
		if string(result["understood"]) != want {
			t.Errorf("%s understood %s", call, result["understood"])
		}
		for _, now := range []string{`"2020-02-12T18:00:00"`, `"2020-02-12"`, `""`, `1581559200`} {
			problem := n.want(t, 400, nil, "POST", path, `{"text":"tea","now":`+now+`}`).problem(t)
			if problem.Field != "now" || !strings.Contains(problem.Detail, "offset") {
				t.Errorf("%s with the time %s: %+v", call, now, problem)
			}
		}
		for _, now := range []string{"0000-01-01T00:00:00+23:59", "9999-12-31T23:59:59-23:59"} {
			for _, when := range []string{"today", "last month", "on 29 February"} {
				n.want(t, 200, nil, "POST", path, `{"text":"What did we decide `+when+`?","now":"`+now+`"}`)
			}
		}
	}
}

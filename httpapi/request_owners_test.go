package httpapi

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	eveJSON   = `{"type":"agent","id":"eve"}`
	annAndBob = `"owners":[` + bobJSON + `,` + annJSON + `,` + bobJSON + `]`
)

func TestReadsKeepToSeveralOwners(t *testing.T) {
	n := startNode(t, nil)
	for _, ids := range []string{wire.IDsGlobal, wire.IDsPerOwner} {
		path := "/v1/collections/" + ids
		n.want(t, 201, nil, "PUT", path, fmt.Sprintf(`{"ids":%q}`, ids))
		for i, owner := range []string{annJSON, eveJSON, bobJSON, "null", annJSON} {
			body := fmt.Sprintf(`{"content":"apple","owner":%s,"metadata":{"n":%d}}`, owner, i%4)
			n.want(t, 201, nil, "PUT", fmt.Sprint(path, "/docs/", i), body)
		}
		for _, c := range []struct{ query, body, want string }{
			{"limit=1", annAndBob, "0/ann 2/bob 4/ann"},
			{"limit=1&order=-created_at", annAndBob, "4/ann 2/bob 0/ann"},
			{"limit=1&order_by=-n", annAndBob, "2/bob 0/ann 4/ann"},
			{"", annAndBob + `,"filter":{"n":{"$gt":0}}`, "2/bob"},
			{"", annAndBob + `,"ids":["4","3","2","1"]`, "4/ann 2/bob"},
			{"", `"owners":[` + bobJSON + `],"ids":["4","3","2","1"]`, "2/bob"},
		} {
			if got := n.namesIn(t, "POST", path+"/list?"+c.query, "{"+c.body+"}"); got != c.want {
				t.Errorf("%s: list?%s with %s: %s, want %s", ids, c.query, c.body, got, c.want)
			}
		}
		for query, groups := range map[string]int{"": 0, "group_by=n": 2, "group_by=n&limit=1": 1} {
			var count wire.CountResult
			n.want(t, 200, &count, "POST", path+"/count?"+query, "{"+annAndBob+"}")
			if count.Documents != 3 || len(count.Groups) != groups {
				t.Errorf("%s: count?%s: %+v", ids, query, count)
			}
		}
		for _, rest := range []string{"", `,"text":"apple"`, `,"ids":["0","1","2","3","4"]`} {
			var recalled wire.RecallResult
			n.want(t, 200, &recalled, "POST", path+"/recall", "{"+annAndBob+rest+"}")
			var got []string
			for _, fact := range recalled.Facts {
				got = append(got, fact.ID)
			}
			slices.Sort(got)
			if !slices.Equal(got, []string{"0", "2", "4"}) {
				t.Errorf("%s: recall with %s: %v", ids, rest, got)
			}
		}
	}
}

func TestACursorBelongsToItsOwners(t *testing.T) {
	n := startMemories(t)
	var page wire.DocumentList
	n.want(t, 200, &page, "POST", memories+"/list?limit=1", "{"+annAndBob+"}")
	next := memories + "/list?cursor=" + page.NextCursor
	n.want(t, 200, nil, "POST", next, `{"owners":[`+annJSON+`,`+bobJSON+`]}`)
	n.want(t, 400, nil, "POST", next, `{"owners":[`+annJSON+`,`+eveJSON+`]}`)
	n.want(t, 400, nil, "POST", next, `{}`)
}

func TestUnclearOwnersAreRefused(t *testing.T) {
	n := startMemories(t)
	tooMany, _ := json.Marshal(slices.Repeat([]wire.Owner{{Type: "a", ID: "b"}}, snippet.MaxSearchOwners+1))
	refused := func(route, fields string) {
		t.Helper()
		a := n.do(t, "POST", memories+route, "{"+fields+"}")
		if a.status/100 != 4 || !strings.Contains(a.problem(t).Detail, "owners") {
			t.Errorf("%s with %.80s: status %d: %s", route, fields, a.status, a.body)
		}
	}
	for _, route := range []string{"/list", "/count", "/recall"} {
		for _, owners := range []string{`[]`, `[{}]`, `[null]`, `[` + annJSON + `,{"type":"agent"}]`, string(tooMany)} {
			refused(route, `"owners":`+owners)
		}
	}
	refused("/recall", annAndBob+`,"owner":`+annJSON)
	for _, route := range []string{"/list?" + ofAnn, "/count?" + ofAnn, "/export", "/delete", "/patch", "/forget"} {
		refused(route, annAndBob)
	}
}

// A request without owners returns everybody's documents. So a program that dropped the empty list of a user's teams
// would show that user all documents.
func TestErrorsNeverAdviseToDropAnEmptyListOfOwners(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c", `{}`)
	for route, rest := range map[string]string{"list": "", "count": "", "recall": "", "search": `,"text":"a"`} {
		var problem wire.Problem
		n.want(t, 422, &problem, "POST", "/v1/collections/c/"+route, `{"owners":[]`+rest+`}`)
		if !strings.HasSuffix(problem.Detail, "is empty: name an owner, or skip the request") {
			t.Errorf("%s: %s", route, problem.Detail)
		}
	}
}

// Deleting the collection would erase the documents of all other owners too.
func TestADeletionForAnOwnerIsNeverAdvisedToDeleteTheCollection(t *testing.T) {
	n := startSecured(t)
	root := n.as(rootToken)
	own := n.as(n.token(t, `{"role":"write","owner":{"type":"agent","id":"a1"}}`))
	const owner = "owner_type=agent&owner_id=a1"
	for _, c := range []struct {
		query, advice string
		headers       []string
	}{
		{"filter={}", "delete the collection", root},
		{"filter={}&" + owner, "leave out the filter", root},
		{"filter={}", "leave out the filter", own},
	} {
		got := n.want(t, 400, nil, "DELETE", notes+"/docs?"+c.query, "", c.headers...).problem(t).Detail
		if !strings.Contains(got, c.advice) || strings.Contains(got, "collection") && strings.Contains(got, "owner") {
			t.Errorf("%s is refused with %q, want only the advice %q", c.query, got, c.advice)
		}
	}
	n.want(t, 200, nil, "DELETE", notes+"/docs?"+owner, "", own...)
	n.want(t, 404, nil, "GET", notes+"/docs/mine", "", root...)
	n.want(t, 200, nil, "GET", notes+"/docs/theirs", "", root...)
}

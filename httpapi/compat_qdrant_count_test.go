package httpapi

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestQdrantCountsReadOnlyTheOddPoints(t *testing.T) {
	// snipdb's filters see other values in these than Qdrant's do.
	odd := []string{
		`{"m":[{"source":"s1"}]}`, `{"m.source":"s1"}`, `{"m.source":"s0","m":{"n":4}}`, `{"n":1.0,"m":[{"n":3}]}`,
		`{"user":["u1","u1",["u0"],null,2.5,true,{"a":1}],"n":[0,9007199254740993]}`, `{"user":"2024-03-01","n":"7"}`,
		`{"at":"2024-03-01T00:00:00Z"}`, `{"at":"2024-03-01T01:00:00+01:00"}`,
		`{"n":[1.0,1],"at":["2024-03-01 never","2024-03-01 00:00:02.0000019 UTC"]}`, `{"n":1e0,"at":"2024-03-01"}`,
	}
	var points []string
	for i := range 300 {
		payload := fmt.Sprintf(
			`{"user":"u%d","n":%d,"m":{"source":"s%d","n":%[2]d},"at":"2024-03-01T00:00:0%[2]d%[4]s"}`,
			i%2, i%10, i%3, []string{"Z", "", ".5+00:00"}[i%3])
		if i < len(odd) {
			payload = odd[i]
		}
		points = append(points, fmt.Sprintf(`{"id":%d,"vector":[1,1],"payload":%s}`, i, payload))
	}
	n := startNode(t, nil)
	var listed atomic.Int64
	n.onList = func(_ snippet.ListQuery, page *snippet.ListPage) { listed.Add(int64(len(page.Documents))) }
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, `{"points":[`+strings.Join(points, ",")+`]}`)
	ask := func(key, filter string) (result string, read int) {
		listed.Store(0)
		if key == "" {
			result = n.result(t, "POST", pointsPath+"/count", `{"filter":`+filter+`}`)
		} else {
			result = n.result(t, "POST", "/collections/c/facet", `{"key":"`+key+`","filter":`+filter+`}`)
		}
		return result, int(listed.Load())
	}
	const user = `{"key":"user","match":{"value":"u1"}}`
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		if _, read := ask("", user); read == 0 {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("a count never uses the filter index")
		}
	}
	const source = `{"key":"m.source","match":{"any":["s1","s2"]}}`
	for filter, indexed := range map[string]bool{
		`{}`: true, user: true, source: true, `{"must_not":` + source + `}`: true,
		`{"must":[` + user + `,` + source + `]}`:     true,
		`{"should":[` + user + `,` + source + `]}`:   true,
		`{"key":"n","range":{"gt":0,"lte":7}}`:       true,
		`{"key":"n","range":{"gte":1e15,"lt":1e18}}`: true,
		`{"key":"m.n","range":{"gte":3}}`:            true,
		`{"is_empty":{"key":"m.source"}}`:            true,
		`{"key":"n","match":{"value":1}}`:            true,
		`{"key":"m.n","match":{"any":[3,4]}}`:        true,
		`{"should":[` + user + `,{"has_id":[2,9]}]}`: false,

		`{"must_not":{"key":"n","match":{"value":1}}}`:                                 true,
		`{"key":"at","match":{"value":"2024-03-01T00:00:00Z"}}`:                        true,
		`{"key":"at","range":{"gt":"2024-03-01","lte":"2024-03-01T00:00:02.000001Z"}}`: true,
		`{"key":"at","range":{"gte":"2024-03-01T00:00:02Z"}}`:                          true,
		`{"key":"at","range":{"lt":"2024-03-01T01:00:07+01:00"}}`:                      true,
	} {
		// No index has values_count, and every point meets this one.
		scanned := `{"must":[` + filter + `,{"key":"n","values_count":{"gte":0}}]}`
		for key, hasGroups := range map[string]bool{
			"": true, "user": true, "m.source": true, "n": false, "at": false, "m[0].source": false,
		} {
			want, _ := ask(key, scanned)
			got, read := ask(key, filter)
			if got != want || indexed && hasGroups && read > len(odd) {
				t.Errorf("%s by %q: %s after reading %d points, want %s", filter, key, got, read, want)
			}
		}
	}
}

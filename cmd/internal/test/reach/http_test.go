package reach

import (
	"maps"
	"net/http"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// httpBodies has what the operations need besides their conditions.
var httpBodies = map[string]object{
	"search":                  {"text": "secret"},
	"recallFacts (text)":      {"text": "secret"},
	"patchDocuments":          {"metadata": object{"new": 1}},
	"patchDocumentsByPost":    {"metadata": object{"new": 1}},
	"patchDocument":           {"title": "new"},
	"rememberFact":            {"id": target, "text": "new"},
	"rememberFact (replaces)": {"id": "successor", "replaces": []string{target}, "text": "new"},
	"rememberFact (replaces for a day)": {
		"id": "successor", "replaces": []string{target}, "text": "new", "days": 1,
	},
	"putDocument":     {"content": "new"},
	"importDocuments": {"id": target, "content": "new"},
	"batch":           {"op": wire.OpDeleteDoc, "id": target},
	"appendSnippets":  {"content": "new"},
	"putSnippet":      {"content": "new"},
	"patchSnippet":    {"content": "new"},
	"putEmbeddings":   {"embeddings": []object{{"index": 0, "vector": []int{0, 1}}}},
}

// operation is an operation in openapi.json.
type operation struct {
	OperationID string
	Tags        []string
	Parameters  []struct {
		Ref string `json:"$ref"`
	}
	RequestBody any

	method, route string
}

func (op operation) hasParameter(name string) bool {
	for _, p := range op.Parameters {
		if path.Base(p.Ref) == name+"-query" {
			return true
		}
	}
	return false
}

func startHTTP(_ *testing.T, node *proctest.Node) driver {
	var api struct {
		Paths map[string]map[string]operation
	}
	node.Must(http.StatusOK, http.MethodGet, "/openapi.json", nil, &api)
	operations := map[string]operation{}
	for route, methods := range api.Paths {
		for method, op := range methods {
			op.method = strings.ToUpper(method)
			op.route = route
			if !slices.Contains([]string{"health", "cluster", "tokens"}, op.Tags[0]) {
				operations[op.OperationID] = op
			}
		}
	}
	return driver{slices.Collect(maps.Keys(operations)), func(t *testing.T, r request) outcome {
		return operations[method(r.name)].send(t, node, r)
	}}
}

func (op operation) send(t *testing.T, node *proctest.Node, r request) outcome {
	query, fields := op.place(r)
	var body any
	if op.RequestBody != nil {
		body = fields
	}
	contentType := wire.TypeJSON
	switch r.name {
	case "countDocumentsByPost (groups)":
		query.Set("group_by", "marker")
	case "batch":
		body = object{"operations": []object{fields}}
	case "importDocuments":
		contentType = wire.TypeNDJSON
	case "importFile":
		query.Set("name", fileName)
		contentType = wire.TypeFile
		body = readFile(t, r.file)
	}
	route := strings.NewReplacer("{collection}", r.collection, "{id}", target, "{index}", "0").Replace(op.route)
	answer, err := node.Do(t.Context(), op.method, route+"?"+query.Encode(), body, "Content-Type", contentType)
	if err != nil {
		t.Fatal(err)
	}
	text := string(answer.Body)
	switch {
	case answer.Status >= 500:
		t.Errorf("%v: %s", r.args, text)
	// An import reports a refused line in the response body, not in the status.
	case answer.Status >= 400, strings.Contains(text, `"code":`):
		return outcome{Refusal: text}
	}
	return outcomeWithNotes(text)
}

// place divides the arguments between the query string and the JSON body. An argument goes into the body, unless the
// operation has no JSON body or has a query parameter of that name.
func (op operation) place(r request) (url.Values, object) {
	query := url.Values{}
	body := object{}
	maps.Copy(body, httpBodies[r.name])
	hasFields := op.RequestBody != nil && r.kind != uploads
	for name := range r.args {
		field := strings.Replace(name, "where", "filter", 1)
		isParameter := op.hasParameter(field) || name == "owner" && op.hasParameter("owner_id")
		switch {
		case hasFields && !isParameter:
			body[field] = r.args.value(name)
		case r.args[name] == absent:
		case name == "owner":
			query.Set("owner_type", user(r.args[name]).Type)
			query.Set("owner_id", r.args[name])
		case name == "ids":
			query["id"] = strings.Split(r.args[name], ",")
		default:
			query.Set(field, r.args.text(name))
		}
	}
	return query, body
}

// outcomeWithNotes returns the outcome of a successful call, and takes the field "notes" of its JSON result as the
// warnings.
func outcomeWithNotes(result string) outcome {
	_, notes, _ := strings.Cut(result, `"notes":["`)
	return outcome{Output: result, Warnings: notes}
}

func readFile(t *testing.T, name string) []byte {
	content, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

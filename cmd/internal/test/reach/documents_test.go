package reach

import (
	"cmp"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Each document has a marker in its text and in its metadata, so the test can tell which documents a result contains,
// whatever the result's format. Looking for ids wouldn't work, because a response may repeat ids that weren't found.
var (
	marker = regexp.MustCompile(`secret of (\w+)`)
	count  = regexp.MustCompile(`(?:^|"documents": ?|documents=|'\), )(\d+)`)
)

func documentsIn(output string) (ids []string) {
	for _, match := range marker.FindAllStringSubmatch(output, -1) {
		ids = append(ids, match[1])
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// countIn returns the count in a call's output. The output is either a plain number, or has fields named "documents",
// which are added up.
func countIn(output string) (sum int) {
	if _, groups, ok := strings.Cut(output, `"groups"`); ok { // they follow their total
		output = groups
	}
	for _, match := range count.FindAllStringSubmatch(output, -1) {
		n, _ := strconv.Atoi(match[1]) // can't fail, because the pattern matches only digits
		sum += n
	}
	return sum
}

func ownerOf(id string) string { return strings.TrimRight(id, "12") }

// original returns the initial version of one of the six test documents.
func original(id string) *wire.DocumentInput {
	text := "secret of " + id
	color, year := "red", 2020
	if strings.Contains(blue, id) {
		color, year = "blue", 2022
	}
	metadata := object{
		"marker": text, "color": color, "tags": []string{color},
		// With these fields, the document is also a valid LlamaIndex node and a valid LangGraph item.
		"ref_doc_id": id, "_node_type": "TextNode", "_node_content": toJSON(object{"id_": id}),
		"key": id, "namespaces": []string{"notes"}, "value": object{"marker": text, "color": color},
	}
	return &wire.DocumentInput{
		Owner:     new(user(ownerOf(id))),
		Metadata:  []byte(toJSON(metadata)),
		Snippets:  []wire.SnippetInput{{Content: text, Vector: wire.Floats{1, 0}}},
		CreatedAt: &wire.Time{Time: time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)},
	}
}

// collection has the six documents, and tells which of them a call has changed.
type collection struct {
	node      *proctest.Node
	name, ids string
	// seen holds the documents as they were last read, keyed by their names in table_test.go. It is nil if the
	// collection doesn't exist.
	seen map[string]wire.Document
}

// send sends a request to the collection, and returns the response if it is a success or "not found".
func (c *collection) send(t *testing.T, method, path string, body any) *proctest.Answer {
	t.Helper()
	answer, err := c.node.Do(t.Context(), method, "/v1/collections/"+c.name+path, body)
	if err != nil {
		t.Fatal(err)
	}
	isGone := method == http.MethodGet && answer.Status == http.StatusNotFound
	if answer.Status/100 != 2 && !isGone {
		t.Fatalf("%s %s: %s", method, path, answer.Body)
	}
	return answer
}

// changes returns the documents that were created, changed or deleted since it was last called.
func (c *collection) changes(t *testing.T) []string {
	before := c.seen
	c.seen = nil
	if answer := c.send(t, http.MethodGet, "/docs?consistency=linearizable", nil); answer.Status == http.StatusOK {
		var list wire.DocumentList
		if err := answer.JSON(&list); err != nil {
			t.Fatal(err)
		}
		c.seen = map[string]wire.Document{}
		for _, doc := range list.Items {
			c.seen[nameOf(doc)] = doc
		}
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(c.seen))
	names = slices.DeleteFunc(names, func(name string) bool { return before[name].Revision == c.seen[name].Revision })
	slices.Sort(names)
	return slices.Compact(names)
}

func nameOf(doc wire.Document) string {
	if owner := cmp.Or(doc.Owner, &wire.Owner{}).ID; owner != ownerOf(doc.ID) {
		return owner + ":" + doc.ID
	}
	return doc.ID
}

// restore undoes the changes of these documents.
func (c *collection) restore(t *testing.T, names []string) {
	if len(names) == 0 {
		return
	}
	if c.seen == nil {
		c.send(t, http.MethodPut, "", wire.CollectionInput{IDs: &c.ids})
	}
	var deletions, puts []wire.Operation
	for _, name := range names {
		if slices.Contains(strings.Fields(all), name) {
			puts = append(puts, wire.Operation{Op: wire.OpPutDoc, ID: name, Doc: original(name)})
		} else if doc, exists := c.seen[name]; exists {
			deletion := wire.Operation{Op: wire.OpDeleteDoc, ID: doc.ID}
			if doc.Owner != nil { // a node refuses null
				deletion.Owner = doc.Owner
			}
			deletions = append(deletions, deletion)
		}
	}
	c.send(t, http.MethodPost, "/batch", wire.BatchInput{Operations: append(deletions, puts...)})
	c.changes(t)
}

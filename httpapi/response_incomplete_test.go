package httpapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// purgeResults removes from the stored results what the documents no longer have.
func (n *node) purgeResults(t *testing.T) {
	t.Helper()
	for after := []byte(nil); ; {
		v, err := n.state.View(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}
		purge, next, err := v.ResultsToPurge(t.Context(), after, math.MaxUint64, nil)
		v.Close()
		if err == nil {
			_, err = n.apply(&command.Command{Op: &command.Command_Purge{Purge: purge}})
		}
		if err != nil {
			t.Fatal(err)
		}
		if after = next; next == nil {
			return
		}
	}
}

// lostFields returns the names of the fields that a replay lacks. It fails the test if the replay has another value for
// a field, or lacks one without saying so.
func lostFields(t *testing.T, whole, replay []byte) string {
	t.Helper()
	var objects [2]map[string]any
	for i, body := range [][]byte{whole, replay} {
		if err := json.Unmarshal(body, &objects[i]); err != nil && len(body) > 0 {
			t.Fatalf("%v: %.300s", err, body)
		}
		delete(objects[i], "deleted_at") // Julep's API gives the time of each response
		delete(objects[i], "notes")
	}
	isIncomplete := objects[1]["incomplete"] == true
	delete(objects[1], "incomplete")
	for name, value := range objects[1] {
		if !reflect.DeepEqual(value, objects[0][name]) {
			t.Errorf("the replay has %s %.200v, want %.200v", name, value, objects[0][name])
		}
		delete(objects[0], name)
	}
	lost := strings.Join(slices.Sorted(maps.Keys(objects[0])), " ")
	if isIncomplete != (lost != "") {
		t.Errorf("the replay lacks %q, and incomplete is %v", lost, isIncomplete)
	}
	return lost
}

// A replay has the first status and revision, changes nothing, and says nothing untrue.
func TestAReplayIsTheFirstResponseOrSaysThatItIsIncomplete(t *testing.T) {
	const (
		c     = "/v1/collections/julep"
		chat  = c + "/docs/chat"
		ann   = `"owner":{"type":"user","id":"ann"}`
		ofAnn = "owner_type=user&owner_id=ann"
	)
	long := strings.Repeat("word ", 400)
	metadata := `"metadata":{"note":"` + long + `"}`
	doc := `{` + ann + `,"title":"A trip",` + metadata + `,"content":["` + long + `","Bye."]}`
	operations := `{"operations":[{"op":"patch_doc","id":"chat","patch":{"title":"Home"},` + ann + `},` +
		`{"op":"put_doc","id":"new","doc":` + doc + `},{"op":"delete_doc","id":"new",` + ann + `}]}`
	var manyIDs, manyPuts, manyPatches, manyLines []string
	for i := range 40 {
		id := fmt.Sprintf(`"%0100d"`, i)
		manyIDs = append(manyIDs, id)
		manyPuts = append(manyPuts, `{"op":"put_doc","id":`+id+`,"doc":{`+ann+`,"content":"x"}}`)
		manyPatches = append(manyPatches, `{"op":"patch_doc","id":`+id+`,"patch":{"title":"Home"},`+ann+`}`)
		manyLines = append(manyLines, `{"id":`+id+`,`+ann+`,"content":"y"}`)
	}
	batchOf := func(ops []string) string { return `{"operations":[` + strings.Join(ops, ",") + `]}` }
	trip := `{` + ann + `,` + metadata +
		`,"id":"rome","text":"Rome","days":7,"replaces":["lyon"],"keep_permanent":true}`
	writes := []struct {
		name, method, path, body string
		selects                  bool // the write selects documents by their owner
		// lost lists the fields that the replay lacks once the documents have changed.
		lost string
	}{
		{name: "post", method: "POST", path: c + "/docs", body: doc},
		{name: "put", method: "PUT", path: chat, body: doc},
		{name: "patch", method: "PATCH", path: chat, body: `{"metadata":{"seen":1}}`, lost: "metadata title"},
		{name: "patch of the title", method: "PATCH", path: chat, body: `{"title":"Home"}`, lost: "metadata title"},
		{name: "append", method: "POST", path: chat + "/snippets", body: `{"content":["More."]}`,
			lost: "metadata title"},
		{name: "deletion", method: "DELETE", path: chat},
		{name: "put of a snippet", method: "PUT", path: chat + "/snippets/2", body: `{"content":"More."}`},
		{name: "patch of a text", method: "PATCH", path: chat + "/snippets/0", body: `{"content":"Hi ` + long + `"}`},
		{name: "patch of a vector", method: "PATCH", path: chat + "/snippets/0", body: `{"vector":[1,2,3]}`,
			lost: "content content_hash"},
		{name: "deletion of a snippet", method: "DELETE", path: chat + "/snippets/0"},
		{name: "embeddings", method: "PUT", path: chat + "/embeddings",
			body: `{"model":"m","embeddings":[{"index":0,"vector":[1,2,3]}]}`},
		{name: "batch", method: "POST", path: c + "/batch", body: operations},
		{name: "batch of many puts", method: "POST", path: c + "/batch", body: batchOf(manyPuts)},
		{name: "batch of many patches", method: "POST", path: c + "/batch", body: batchOf(manyPatches)},
		{name: "upload of many", method: "POST", path: c + "/files?name=a.jsonl&replace=true",
			body: strings.Join(manyLines, "\n")},
		{name: "upload", method: "POST", path: c + "/files?name=a.jsonl",
			body: `{"id":"a","content":"x",` + metadata + "}\n" + `{"id":"b","content":"y",` + metadata + "}\n"},
		{name: "remember", method: "POST", path: c + "/remember", body: trip, lost: "returning"},
		{name: "forget", method: "POST", path: c + "/forget", body: `{` + ann + `,"ids":["lyon"]}`},
		{name: "forget of many", method: "POST", path: c + "/forget",
			body: `{` + ann + `,"ids":[` + strings.Join(manyIDs, ",") + `]}`},
		{name: "Julep's creation", method: "POST", path: "/julep/users/ann/docs",
			body: `{"title":"A trip",` + metadata + `,"content":["Hello."]}`},
		{name: "Julep's deletion", method: "DELETE", path: "/julep/users/ann/docs/chat"},
		{name: "patch by filter", method: "PATCH", path: c + "/docs", body: `{"metadata":{"seen":1}}`, selects: true},
		{name: "deletion by ids", method: "POST", path: c + "/delete", body: `{"ids":["chat"]}`, selects: true},
		{name: "deletion by owner", method: "DELETE", path: c + "/docs", selects: true},
		{name: "refusal", method: "PUT", path: chat + "/snippets/9", body: `{"content":"A gap."}`},
	}
	for _, ids := range []string{wire.IDsGlobal, wire.IDsPerOwner} {
		n := startNode(t, nil)
		for _, w := range writes {
			t.Run(ids+"/"+w.name, func(t *testing.T) {
				n.do(t, "DELETE", c, "")
				n.want(t, 201, nil, "PUT", c, `{"ids":"`+ids+`"}`)
				n.want(t, 201, nil, "PUT", chat, doc)
				n.want(t, 200, nil, "POST", c+"/remember", `{`+ann+`,`+metadata+`,"id":"lyon","text":"Lyon"}`)
				n.want(t, 200, nil, "POST", c+"/batch", batchOf(manyPuts))
				path := w.path
				if strings.HasPrefix(path, chat) || w.selects {
					path += "?" + ofAnn
				}
				send := func() answer { return n.do(t, w.method, path, w.body, wire.HeaderIdempotencyKey, t.Name()) }
				documents := func() string {
					return string(n.want(t, 200, nil, "GET", c+"/docs?with_snippets=true", "").body)
				}

				first := send()
				replay := func() []byte {
					t.Helper()
					before := documents()
					again := send()
					if again.status != first.status || again.header.Get("ETag") != first.header.Get("ETag") ||
						again.header.Get(wire.HeaderReplayed) != "true" {
						t.Errorf("the replay is %d %v, the first response %d %v", again.status, again.header,
							first.status, first.header)
					}
					if documents() != before {
						t.Error("the replay has changed the documents")
					}
					return again.body
				}

				n.do(t, "POST", chat+"/snippets?"+ofAnn, `{"content":["Later."]}`)
				whole := replay()
				// These also report what they have read before their write: see RememberResult.Status and
				// FileResult.Replaced.
				readsFirst := w.name == "remember" || w.name == "upload of many"
				if !readsFirst && lostFields(t, first.body, whole) != "" {
					t.Errorf("after an append, the replay is %.500s", whole)
				}
				// This also gives a deletion that is applied again something to delete.
				n.do(t, "PUT", chat, `{`+ann+`,"content":"Another text."}`)
				n.do(t, "PATCH", c+"/docs/lyon?"+ofAnn, `{"title":"Lyon"}`)
				if got := lostFields(t, whole, replay()); got != w.lost {
					t.Errorf("after a change, the replay lacks %q, want %q", got, w.lost)
				}
			})
		}
	}
}

func TestAReplayAfterAPurgeSaysNothingUntrue(t *testing.T) {
	const c = "/v1/collections/c"
	const doc = `{"title":"Secret","metadata":{"secret":1},"content":"A secret."}`
	for _, w := range []struct{ method, path, body, lost string }{
		{"PUT", "/docs/a", doc, ""},
		{"POST", "/docs", doc, "id"},
		{"PATCH", "/docs/a", `{"title":"Other"}`, "metadata title"},
		{"PATCH", "/docs/a/snippets/0", `{"vector":[1,2]}`, "content content_hash"},
		{"PUT", "/docs/a/snippets/0", `{"content":"Other."}`, ""},
	} {
		n := startNode(t, nil)
		n.want(t, 201, nil, "PUT", c+"/docs/a", doc)
		send := func() []byte { return n.do(t, w.method, c+w.path, w.body, wire.HeaderIdempotencyKey, "k").body }
		first := send()
		n.do(t, "DELETE", c, "")
		n.want(t, 201, nil, "PUT", c+"/docs/a", `{"content":"A document without title and metadata."}`)
		n.purgeResults(t)
		if got := lostFields(t, first, send()); got != w.lost {
			t.Errorf("the replay of %s %s lacks %q, want %q", w.method, w.path, got, w.lost)
		}
	}
}

// Julep's response can't leave the id out.
func TestAPurgedCreationInJulepsAPIInventsNoID(t *testing.T) {
	const path, doc = "/julep/users/ann/docs", `{"title":"A trip","content":["Hello."]}`
	n := startNode(t, nil)
	n.want(t, 201, nil, "POST", path, doc, wire.HeaderIdempotencyKey, "k")
	n.do(t, "DELETE", "/v1/collections/julep", "")
	n.purgeResults(t)
	n.want(t, 504, nil, "POST", path, doc, wire.HeaderIdempotencyKey, "k")
}

// The retry of a forget plans its operations anew, so their ids say nothing about the items of the stored result.
func TestAPurgedForgetNamesOnlyWhatItKnows(t *testing.T) {
	const c, request = "/v1/collections/c", `{"ids":["a","b","missing"]}`
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", c+"/docs/a", `{"content":"x"}`)
	n.want(t, 201, nil, "PUT", c+"/docs/b", `{"content":"x"}`)
	n.want(t, 200, nil, "POST", c+"/forget", request, wire.HeaderIdempotencyKey, "k")
	n.purgeResults(t)

	var replay wire.ForgetResult
	n.want(t, 200, &replay, "POST", c+"/forget", request, wire.HeaderIdempotencyKey, "k")
	replay.Notes = nil
	if want := (wire.ForgetResult{Forgotten: []string{"a"}, Incomplete: true}); !reflect.DeepEqual(replay, want) {
		t.Errorf("the replay is %+v, want %+v", replay, want)
	}
}

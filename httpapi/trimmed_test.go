package httpapi

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// trimAll trims every large stored result, as the leader does on a crowded disk, and returns their number.
func (n *node) trimAll(t *testing.T) (trimmed int) {
	t.Helper()
	for {
		trim, more, err := n.state.ResultsToTrim(t.Context(), 1)
		if err != nil {
			t.Fatal(err)
		}
		if !more {
			return trimmed
		}
		if trim != nil {
			result, err := n.apply(trim)
			if err != nil {
				t.Fatal(err)
			}
			trimmed += int(result.GetUpdated())
		}
	}
}

// differentFields returns the names of the fields in which two JSON objects differ. An empty body has no fields.
func differentFields(t *testing.T, a, b []byte) string {
	t.Helper()
	var objects [2]map[string]any
	for i, body := range [][]byte{a, b} {
		if err := json.Unmarshal(body, &objects[i]); err != nil && len(body) > 0 {
			t.Fatalf("%v: %.300s", err, body)
		}
		delete(objects[i], "deleted_at") // Julep's API gives the time of each response
	}
	different := map[string]bool{}
	for _, object := range objects {
		for name := range object {
			if !reflect.DeepEqual(objects[0][name], objects[1][name]) {
				different[name] = true
			}
		}
	}
	return strings.Join(slices.Sorted(maps.Keys(different)), " ")
}

// A trimmed replay has the first status and revision, changes nothing, and loses only what the manual says.
func TestTheReplayOfATrimmedResponse(t *testing.T) {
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
	// Without metadata, only their ids make the results of these documents large.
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
		// small is set if the stored result copies no document, and so isn't trimmed.
		small bool
		// differs lists the fields in which the replay differs from one before the trimming.
		differs string
	}{
		{name: "post", method: "POST", path: c + "/docs", body: doc},
		{name: "put", method: "PUT", path: chat, body: doc},
		{name: "patch", method: "PATCH", path: chat, body: `{"metadata":{"seen":1}}`, differs: "metadata title"},
		{name: "patch of the title", method: "PATCH", path: chat, body: `{"title":"Home"}`, differs: "metadata"},
		{name: "append", method: "POST", path: chat + "/snippets", body: `{"content":["More."]}`,
			differs: "metadata title"},
		{name: "deletion", method: "DELETE", path: chat},
		{name: "put of a snippet", method: "PUT", path: chat + "/snippets/2", body: `{"content":"More."}`},
		{name: "patch of a text", method: "PATCH", path: chat + "/snippets/0", body: `{"content":"Hello."}`},
		{name: "patch of a vector", method: "PATCH", path: chat + "/snippets/0", body: `{"vector":[1,2,3]}`,
			differs: "content content_hash"},
		{name: "deletion of a snippet", method: "DELETE", path: chat + "/snippets/0"},
		{name: "embeddings", method: "PUT", path: chat + "/embeddings",
			body: `{"model":"m","embeddings":[{"index":0,"vector":[1,2,3]}]}`},
		{name: "batch", method: "POST", path: c + "/batch", body: operations},
		{name: "batch of many puts", method: "POST", path: c + "/batch", body: batchOf(manyPuts)},
		{name: "batch of many patches", method: "POST", path: c + "/batch", body: batchOf(manyPatches)},
		{name: "upload of many", method: "POST", path: c + "/files?name=a.jsonl", body: strings.Join(manyLines, "\n")},
		{name: "upload", method: "POST", path: c + "/files?name=a.jsonl",
			body: `{"id":"a","content":"x",` + metadata + "}\n" + `{"id":"b","content":"y",` + metadata + "}\n"},
		{name: "remember", method: "POST", path: c + "/remember", body: trip, differs: "returning"},
		{name: "forget", method: "POST", path: c + "/forget", body: `{` + ann + `,"ids":["lyon"]}`},
		{name: "forget of many", method: "POST", path: c + "/forget",
			body:    `{` + ann + `,"ids":[` + strings.Join(manyIDs, ",") + `]}`,
			differs: "forgotten former_versions not_found notes"},
		{name: "Julep's creation", method: "POST", path: "/julep/users/ann/docs",
			body: `{"title":"A trip",` + metadata + `,"content":["Hello."]}`},
		{name: "Julep's deletion", method: "DELETE", path: "/julep/users/ann/docs/chat"},
		{name: "patch by filter", method: "PATCH", path: c + "/docs", body: `{"metadata":{"seen":1}}`, small: true},
		{name: "deletion by ids", method: "POST", path: c + "/delete", body: `{"ids":["chat"]}`, small: true},
		{name: "deletion by owner", method: "DELETE", path: c + "/docs", small: true},
		{name: "refusal", method: "PUT", path: chat + "/snippets/9", body: `{"content":"A gap."}`, small: true},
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
				if strings.HasPrefix(path, chat) || w.small {
					path += "?" + ofAnn
				}
				send := func() answer { return n.do(t, w.method, path, w.body, wire.HeaderIdempotencyKey, t.Name()) }
				documents := func() string {
					return string(n.want(t, 200, nil, "GET", c+"/docs?with_snippets=true", "").body)
				}

				first := send()
				n.do(t, "PUT", chat, doc) // so that a deletion that is applied again has something to delete
				before := documents()
				whole := send()
				if trimmed := n.trimAll(t); (trimmed == 0) != w.small {
					t.Fatalf("%d results were trimmed after %d %.300s", trimmed, first.status, first.body)
				}
				again := send()
				if again.status != first.status || again.header.Get("ETag") != first.header.Get("ETag") ||
					again.header.Get(wire.HeaderReplayed) != "true" {
					t.Errorf("the replay is %d %v, the first response %d %v", again.status, again.header, first.status,
						first.header)
				}
				if got := differentFields(t, whole.body, again.body); got != w.differs {
					t.Errorf("the replay differs in %q, want %q:\n%.500s\n%.500s",
						got, w.differs, whole.body, again.body)
				}
				if documents() != before {
					t.Error("the replay has changed the documents")
				}
			})
		}
	}
}

// The retry of a forget plans its operations anew, so their ids say nothing about the items of the stored result.
func TestATrimmedForgetNamesOnlyWhatItHasForgotten(t *testing.T) {
	const c = "/v1/collections/c"
	n := startNode(t, nil)
	var ids []string
	for i := range 40 {
		ids = append(ids, fmt.Sprintf("%0100d", i))
	}
	put := func(ids []string) {
		for _, id := range ids {
			n.want(t, 201, nil, "PUT", c+"/docs/"+id, `{"content":"x"}`)
		}
	}
	request := `{"ids":["` + strings.Join(ids, `","`) + `"]}`
	put(ids[:20])
	put(ids[21:])
	n.want(t, 200, nil, "POST", c+"/forget", request, wire.HeaderIdempotencyKey, "k")
	if trimmed := n.trimAll(t); trimmed != 1 {
		t.Fatalf("%d results were trimmed", trimmed)
	}
	put(ids)

	var replay wire.ForgetResult
	n.want(t, 200, &replay, "POST", c+"/forget", request, wire.HeaderIdempotencyKey, "k")
	if !slices.Equal(replay.Forgotten, ids[:11]) {
		t.Errorf("the replay names %d forgotten ids, want the first KiB: %q", len(replay.Forgotten), replay.Forgotten)
	}
	if len(replay.Notes) != 1 || !strings.Contains(replay.Notes[0], "may have been forgotten") {
		t.Errorf("the replay's notes are %q", replay.Notes)
	}
}

package httpapi

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestNoUploadReplacesAnotherSourcesText(t *testing.T) {
	n := startNode(t, nil)
	for _, step := range []struct {
		query, file string
		status      int
	}{
		{"name=tickets.csv&source=/a", "id,text\n1,refund\n", 200},
		{"name=products.csv&source=/a", "id,text\n2,toaster\n1,kettle\n", 409},
		{"name=products.jsonl", `{"id":"1","content":"kettle"}`, 409},
		{"name=tickets.csv&source=/b&sync=true", "id,text\n1,other\n", 409},
		{"name=tickets.csv&source=/b&in_folder=true", "id,text\n1,other\n", 409},
		{"name=tickets.csv", "id,text\n1,paid\n", 409},
		{"name=copy.csv&source=/b", "id,text\n1,refund\n", 409},
		{"name=tickets.csv&source=/a", "id,text\n1,paid\n", 200},
		{"name=products.csv&replace=true", "id,text\n1,kettle\n", 200},
		{"name=e.ndjson", `{"id":"1","snippets":[{"content":"exported"}]}`, 200},
		{"name=tickets.csv&source=", "id,text\n1,refund\n", 400},
	} {
		a := n.want(t, step.status, nil, "POST", filesPath+"?"+step.query, step.file)
		if step.status == 409 {
			p := a.problem(t)
			if p.Code != wire.CodeSourceConflict || p.Outcome != "not_applied" || !strings.Contains(p.Detail, `"/a"`) {
				t.Errorf("%s: %+v", step.query, p)
			}
		}
		n.wantIDs(t, "1")
	}
}

func TestARefusalRevealsNoOtherOwnersSource(t *testing.T) {
	n := startNode(t, nil)
	n.upload(t, "name=a.csv&source=/secret&owner_type=user&owner_id=ann", "id,text\n1,one\n")
	p := n.want(t, 409, nil, "POST", filesPath+"?name=b.csv"+asGuest, "id,text\n1,two\n").problem(t)
	if p.Code != wire.CodeOwnerConflict || strings.Contains(p.Detail, "secret") {
		t.Errorf("%+v", p)
	}
}

func TestFilesOfOneNameInTwoSourcesKeepTheirRows(t *testing.T) {
	n := startNode(t, nil)
	n.upload(t, "name=t.csv&sync=true&source=a", "id,text\na1,one\na2,two\n")
	n.upload(t, "name=t.csv&sync=true&source=b", "id,text\nb1,one\n")
	n.upload(t, "name=t.csv&sync=true&source=a", "id,text\na1,one\n")
	n.wantIDs(t, "a1 b1")
}

func TestAnUploadRecordsItsFileAndLines(t *testing.T) {
	n := startNode(t, func(o *settings) { o.Embedders = denseModel{} })
	n.upload(t, "name=a.md", "# a\n"+strings.Repeat("qqq ", 50)+"\n\n# b\nText\n", wire.HeaderFolder, "/n%C3%B6tes")
	var doc wire.Document
	n.want(t, 200, &doc, "GET", "/v1/collections/c/docs/a.md", "")
	from := store.OriginOf("a.md", snippet.Owner{}, doc.Metadata)
	if from.File != "a.md" || from.Folder != "/nötes" || from.Lines != "2,0,5" {
		t.Errorf("%d snippets have %s", doc.SnippetCount, doc.Metadata)
	}
}

// syncedFolder is a client of the route sync.
type syncedFolder struct {
	*node
	t       *testing.T
	query   string
	headers []string
	files   map[string]string
}

// sync takes the steps of a sync, and checks the files sent, and the documents deleted and held back.
func (f *syncedFolder) sync(in wire.SyncInput, want string) {
	f.t.Helper()
	in.Files = []wire.SyncFile{}
	for _, name := range slices.Sorted(maps.Keys(f.files)) {
		hash := fmt.Sprintf("%x", sha256.Sum256([]byte(f.files[name])))
		in.Files = append(in.Files, wire.SyncFile{Path: name, SHA256: hash})
	}
	compare := func() (plan wire.SyncResult) {
		body, _ := json.Marshal(in)
		f.want(f.t, 200, &plan, "POST", "/v1/collections/c/sync?"+f.query, string(body), f.headers...)
		return plan
	}
	plan := compare()
	sent, deleted := len(plan.Send), 0
	for _, file := range plan.Send {
		query := url.Values{"name": {file.Path}, "takes_over": {file.TakesOver}, "in_folder": {"true"}, "sync": {"true"}}
		a := f.do(f.t, "POST", filesPath+"?"+query.Encode()+"&"+f.query, f.files[file.Path], f.headers...)
		if a.status != 200 {
			in.Failed = append(in.Failed, file.Path)
		}
		var stored wire.FileResult
		if json.Unmarshal(a.body, &stored) == nil {
			deleted += stored.Deleted
		}
	}
	if len(plan.Missing) > 0 {
		in.Delete = true
		in.MissingRevisions = plan.MissingRevisions
		plan = compare()
	}
	if got := fmt.Sprintf("%d sent, %d deleted, %d held", sent, deleted+plan.Deleted, plan.HeldBack); got != want {
		f.t.Fatalf("got %s, want %s: %+v", got, want, plan)
	}
}

func TestTheRouteSync(t *testing.T) {
	f := &syncedFolder{node: startNode(t, nil), t: t, query: "source=wiki", files: map[string]string{
		"a.md": "A", "b.csv": "id,text\n1,one\n2,two\n", "c.csv": "id,text\n1,one\n", "logo.png": "x", "d/e.txt": "E",
	}}
	var plain wire.SyncInput
	f.sync(plain, "4 sent, 0 deleted, 0 held")
	f.wantIDs(t, "1 2 a.md c.csv#1 d/e.txt")
	before := f.index
	f.sync(plain, "0 sent, 0 deleted, 0 held")
	if f.index != before {
		t.Error("a repetition has written")
	}

	// A half-stored file is sent again, and added metadata stays.
	f.want(t, 204, nil, "DELETE", "/v1/collections/c/docs/2", "")
	f.want(t, 200, nil, "PATCH", "/v1/collections/c/docs/1", `{"metadata":{"tag":1}}`)
	f.sync(plain, "1 sent, 0 deleted, 0 held")
	f.want(t, 200, nil, "GET", "/v1/collections/c/docs/2", "")

	// A renamed table gets its ids back, and the upload of one file leaves it in the sync.
	f.files["z.csv"] = "id,text\n1,one\n"
	delete(f.files, "b.csv")
	f.upload(t, "name=a.md&source=wiki", "Edited")
	delete(f.files, "a.md")
	f.sync(plain, "1 sent, 2 deleted, 0 held")
	f.wantIDs(t, "1 c.csv#1 d/e.txt")
	if a := f.want(t, 200, nil, "GET", "/v1/collections/c/docs/1", ""); !strings.Contains(string(a.body), `"tag":1`) {
		t.Errorf("the added metadata is lost: %s", a.body)
	}

	f.query += "&metadata=" + url.QueryEscape(`{"commit":2}`)
	f.files["c.csv"] = "id,text\n"
	f.sync(plain, "3 sent, 1 deleted, 0 held")
	f.wantIDs(t, "1 d/e.txt")

	// Files that are skipped, can't be read, or may have been renamed to one that fails, keep their documents.
	delete(f.files, "c.csv")
	delete(f.files, "d/e.txt")
	f.sync(wire.SyncInput{Skipped: []string{"d"}}, "0 sent, 0 deleted, 1 held")
	f.sync(wire.SyncInput{Failed: []string{"d"}, Force: true}, "0 sent, 0 deleted, 0 held")
	f.files["f.txt"] = "E\x00"
	f.sync(plain, "1 sent, 0 deleted, 1 held")
	f.wantIDs(t, "1 d/e.txt")

	f.files = map[string]string{"new.md": "Another folder"}
	f.sync(plain, "0 sent, 0 deleted, 2 held")
	f.sync(wire.SyncInput{Force: true}, "1 sent, 1 deleted, 0 held")
	f.wantIDs(t, "1") // the new file may be the labelled one's successor
	f.query += "&drop_added=true"
	f.sync(wire.SyncInput{Force: true}, "1 sent, 1 deleted, 0 held")
	f.wantIDs(t, "new.md")
}

func TestTheRouteSyncHoldsBackManyFilesUnlessTheyAreRenamed(t *testing.T) {
	f := &syncedFolder{node: startNode(t, nil), t: t, query: "source=wiki"}
	for _, step := range []struct {
		dir   string
		files int
		want  string
	}{
		{"a", 22, "22 sent, 0 deleted, 0 held"},
		{"b", 22, "22 sent, 22 deleted, 0 held"},
		{"b", 1, "0 sent, 0 deleted, 21 held"},
		{"b", 2, "0 sent, 20 deleted, 0 held"},
	} {
		f.files = map[string]string{}
		for i := range step.files {
			f.files[fmt.Sprintf("%s/%d.md", step.dir, i)] = fmt.Sprint("Note ", i)
		}
		f.sync(wire.SyncInput{}, step.want)
	}
}

func TestAFileThatIsRenamedToAnUnknownFormatIsMissing(t *testing.T) {
	f := &syncedFolder{node: startNode(t, nil), t: t, query: "source=wiki"}
	f.files = map[string]string{"a.md": "A", "b.md": "B"}
	f.sync(wire.SyncInput{}, "2 sent, 0 deleted, 0 held")
	f.files = map[string]string{"a.md.part": "A", "b.md.part": "B"}
	f.sync(wire.SyncInput{}, "0 sent, 0 deleted, 2 held")
}

func TestAClientsFolderGetsANameAndThenMoves(t *testing.T) {
	f := &syncedFolder{node: startNode(t, nil), t: t, query: "source=/old", headers: []string{wire.HeaderFolder, "/old"}}
	f.files = map[string]string{"a.md": "A", "b.md": "B"}
	f.sync(wire.SyncInput{}, "2 sent, 0 deleted, 0 held")
	f.query = "source=wiki"
	f.sync(wire.SyncInput{}, "2 sent, 0 deleted, 0 held")
	f.headers = []string{wire.HeaderFolder, "/new"}
	delete(f.files, "b.md")
	f.sync(wire.SyncInput{}, "0 sent, 1 deleted, 0 held")
}

func TestTheRouteSyncStaysWithItsOwnerAndPrefix(t *testing.T) {
	n := startSecured(t)
	root := []string{"Authorization", "Bearer " + rootToken}
	guest := n.as(n.token(t, `{"role":"write","owner":{"type":"user","id":"guest"}}`))
	n.want(t, 201, nil, "PUT", "/v1/collections/c", `{"ids":"per_owner"}`, root...)
	folders := []*syncedFolder{
		{query: "source=wiki", headers: guest},
		{query: "source=wiki", headers: root},
		{query: "source=wiki&id_prefix=p/", headers: root},
		{query: "source=wiki&owner_type=user&owner_id=ann", headers: root},
	}
	for _, f := range folders {
		f.node, f.t, f.files = n.node, t, map[string]string{"a.md": "A", "b.md": "B"}
		f.sync(wire.SyncInput{}, "2 sent, 0 deleted, 0 held")
	}
	n.want(t, 403, nil, "POST", "/v1/collections/c/sync?"+folders[3].query, `{"files":[],"delete":true}`, guest...)
	n.want(t, 422, nil, "POST", "/v1/collections/c/sync?source=wiki", `{"delete":true,"force":true}`, guest...)
	for _, f := range folders {
		delete(f.files, "b.md")
		f.sync(wire.SyncInput{}, "0 sent, 1 deleted, 0 held")
	}
}

func TestARefusedTableNamesTheParameterThatMendsIt(t *testing.T) {
	n := startNode(t, nil)
	for _, test := range []struct{ name, content, field string }{
		{"a.csv", "text,due\nOne,03/05/2024\n", wire.ParamDates},
		{"a.csv", "text,price\nOne,\"1,250\"\n", wire.ParamDecimals},
		{"a.jsonl", `{"id":"a","n":1}`, wire.ParamTextFields},
	} {
		var problem wire.Problem
		n.want(t, 422, &problem, "POST", "/v1/collections/c/files?name="+test.name, test.content)
		if problem.Field != test.field {
			t.Errorf("%q: the field is %q, want %q: %s", test.content, problem.Field, test.field, problem.Detail)
		}
	}
}

func TestATextOfAnotherEncodingNamesThatParameter(t *testing.T) {
	const target = "/v1/collections/c/files?name="
	const good, bad = "From a@b.c Mon Jan  1 00:00:00 2024\nSubject: Hi\n\nTea\n\n",
		"From a@b.c Tue Jan  2 00:00:00 2024\nSubject: Ho\n\nCaf\xe9 au lait\n\n"
	n := startNode(t, nil)
	for name, content := range map[string]string{
		"a.txt": "Caf\xe9", "a.md": "Caf\xe9", "a.html": "<p>Caf\xe9", "a.csv": "text\nCaf\xe9\n",
		"a.jsonl": "{\"text\":\"Caf\xe9\"}", "a.json": "[{\"text\":\"Caf\xe9\"}]", "a.mbox": bad,
	} {
		var problem wire.Problem
		n.want(t, 422, &problem, "POST", target+name, content)
		if problem.Code != wire.CodeInvalidFile || problem.Field != wire.ParamEncoding {
			t.Errorf("%s is refused with %+v", name, problem)
		}
	}
	var result wire.FileResult
	n.want(t, 200, &result, "POST", target+"b.mbox", good+bad)
	if len(result.Failures) != 1 || result.Failures[0].Field != wire.ParamEncoding {
		t.Errorf("the failures are %+v", result.Failures)
	}
}

func TestTheCallersMetadataDatesAFile(t *testing.T) {
	const target, page = "/v1/collections/c/files?name=a.md&metadata=", "---\ndate: 2019-01-01\n---\nText"
	n := startNode(t, nil)
	for _, c := range []struct {
		value       string
		year, notes int
	}{{`"2020-01-02"`, 2020, 0}, {`"week 7"`, 2019, 1}, {`1609545600`, 2021, 0}} {
		var result wire.FileResult
		var doc wire.Document
		n.want(t, 200, &result, "POST", target+strings.ReplaceAll(`{"created_at":`+c.value+`}`, " ", "+"), page)
		n.want(t, 200, &doc, "GET", "/v1/collections/c/docs/a.md", "")
		if doc.CreatedAt.Year() != c.year || len(result.Notes) != c.notes {
			t.Errorf("%s: created at %v, with the notes %q", c.value, doc.CreatedAt, result.Notes)
		}
	}
}

func TestAnUploadedTextCitesOnlyTrueLines(t *testing.T) {
	n := startNode(t, nil)
	n.upload(t, "name=a.md", "# Rent\n\nowed\n\n# Notice\n\nnotice\n")
	var doc wire.Document
	n.want(t, 200, &doc, "GET", "/v1/collections/c/docs/a.md", "")
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/copy",
		`{"content":"summary","metadata":`+string(doc.Metadata)+`}`)
	n.want(t, 204, nil, "DELETE", "/v1/collections/c/docs/a.md/snippets/1", "")
	n.want(t, 200, nil, "POST", "/v1/collections/c/docs/a.md/snippets", `{"content":"pets"}`)
	for text, want := range map[string]wire.Hit{
		"owed": {File: "a.md", Line: 3}, "pets": {File: "a.md"}, "summary": {},
	} {
		var found wire.SearchResult
		n.want(t, 200, &found, "POST", "/v1/collections/c/search", `{"text":"`+text+`"}`)
		if hit := found.Hits[0]; hit.File != want.File || hit.Line != want.Line {
			t.Errorf("%s is cited in %q at line %d", text, hit.File, hit.Line)
		}
	}
}

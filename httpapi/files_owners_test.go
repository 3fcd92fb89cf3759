package httpapi

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

// ownedRows returns JSON lines for rows that are given as OWNER or OWNER/ID. The owner "-" is none.
func ownedRows(rows string) string {
	var file strings.Builder
	for row := range strings.FieldsSeq(rows) {
		owner, id, _ := strings.Cut(row, "/")
		file.WriteString(`{"text":"A row."`)
		if owner != "-" {
			fmt.Fprintf(&file, `,"owner":{"type":"user","id":%q}`, owner)
		}
		if id != "" {
			fmt.Fprintf(&file, `,"id":%q`, id)
		}
		file.WriteString("}\n")
	}
	return file.String()
}

// ownersAndIDs returns the documents of the collection c as OWNER/ID, sorted by id.
func (n *node) ownersAndIDs(t *testing.T) string {
	t.Helper()
	var list wire.DocumentList
	n.want(t, 200, &list, "GET", "/v1/collections/c/docs?order=id", "")
	var all []string
	for _, d := range list.Items {
		owner := "-"
		if d.Owner != nil {
			owner = d.Owner.ID
		}
		all = append(all, owner+"/"+d.ID)
	}
	return strings.Join(all, " ")
}

// storeAsReleased stores the rows of f.jsonl in one batch, as the upload of an earlier release did.
func (n *node) storeAsReleased(t *testing.T, rows, metadata string) {
	var operations []string
	for i, row := range strings.Fields(rows) {
		owner, id, _ := strings.Cut(row, "/")
		doc := `"content":"A row.","metadata":` + metadata
		if owner != "-" {
			doc += fmt.Sprintf(`,"owner":{"type":"user","id":%q}`, owner)
		}
		id = cmp.Or(id, fmt.Sprint("f.jsonl:", i+1))
		operations = append(operations, fmt.Sprintf(`{"op":"put_doc","id":%q,"doc":{%s}}`, id, doc))
	}
	n.want(t, 200, nil, "POST", "/v1/collections/c/batch", `{"operations":[`+strings.Join(operations, ",")+`]}`)
}

func TestSyncOfRowsThatNameTheirOwner(t *testing.T) {
	testenv.Long(t)
	const (
		global   = `{"ids":"global"}`
		perOwner = `{"ids":"per_owner"}`
		asAnn    = "&owner_type=user&owner_id=ann"
	)
	for _, tt := range []struct {
		name, settings string
		// The file is uploaded twice, each time with a query and rows.
		firstQuery, first, secondQuery, second string
		want                                   string
		deleted                                int
	}{
		{
			name: "rows with ids", settings: global,
			first: "ann/a ann/b bob/c", second: "ann/a", want: "ann/a", deleted: 2,
		},
		{name: "numbered rows", settings: global, first: "ann bob -", second: "ann", want: "ann/f.jsonl:1", deleted: 2},
		{
			name: "two owners have an id", settings: perOwner,
			first: "ann/a bob/a", second: "bob/a", want: "bob/a", deleted: 1,
		},
		{
			name: "a row keeps its number and its owner", settings: perOwner,
			first: "ann bob", second: "bob", want: "bob/f.jsonl:2", deleted: 1,
		},
		{
			name: "a row gets another owner, or none", settings: global,
			first: "ann/a bob/b", second: "-/a eve/b", want: "-/a eve/b",
		},
		{
			name: "a new row takes the room of a deleted one", settings: `{"quota":{"documents":1}}`,
			first: "ann/a bob/b", second: "ann/c bob/d", want: "ann/c bob/d", deleted: 2,
		},
		{
			name: "a file without owners leaves an owner's file", settings: perOwner,
			firstQuery: asAnn, first: "-/a -/b", second: "-/a", want: "-/a ann/a ann/b",
		},
		{
			name: "an owner's upload leaves the rows of another uploader", settings: perOwner,
			first: "bob/a eve/c", secondQuery: asAnn + byField, second: "bob/b", want: "bob/a bob/b eve/c",
		},
		{
			name: "an owner's upload leaves the owner's row in another file", settings: perOwner,
			first: "ann/a", secondQuery: asAnn, second: "-/b", want: "ann/a ann/b",
		},
		{name: "one owner", settings: perOwner, first: "ann/a ann/b ann/c", second: "ann/a", want: "ann/a", deleted: 2},
		{name: "numbered", settings: global, first: "ann ann ann", second: "ann", want: "ann/f.jsonl:1", deleted: 2},
		{
			name: "an owner's upload names another owner", settings: perOwner,
			firstQuery: asAnn + byField, first: "bob/a eve/c", secondQuery: asAnn + byField, second: "bob/b",
			want: "bob/b", deleted: 2,
		},
		{
			name: "no row names an owner any more", settings: global,
			first: "ann/a", second: "-/b", want: "-/b", deleted: 1,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n := startNode(t, nil)
			n.want(t, 201, nil, "PUT", "/v1/collections/c", tt.settings)
			n.upload(t, "name=f.jsonl&sync=true"+tt.firstQuery, ownedRows(tt.first))
			got := n.upload(t, "name=f.jsonl&sync=true"+tt.secondQuery, ownedRows(tt.second))
			if stored := n.ownersAndIDs(t); stored != tt.want {
				t.Errorf("the collection has %s, want %s", stored, tt.want)
			}
			isAboutColumns := func(note string) bool { return strings.HasPrefix(note, "the columns became") }
			notes := strings.Join(slices.DeleteFunc(got.Notes, isAboutColumns), "\n")
			if got.Deleted != tt.deleted || got.Stale+got.Failed != 0 || notes != "" {
				t.Errorf("got %+v", got)
			}
		})
	}
}

// Bob and Eve each upload their own f.jsonl. A third f.jsonl has rows for several owners, including Bob. Syncing the
// third file must leave the first two alone.
func TestSyncOfRowsThatNameTheirOwnerLeavesTheOwnersOwnFiles(t *testing.T) {
	testenv.Long(t)
	const file = "name=f.jsonl&sync=true"
	now := func(t *testing.T, n *node, rows string) { n.upload(t, file, ownedRows(rows)) }
	released := func(t *testing.T, n *node, rows string) {
		n.storeAsReleased(t, rows, `{"_upload":"f.jsonl","_upload_by":""}`)
	}
	for name, store := range map[string]func(*testing.T, *node, string){"now": now, "level 12": released} {
		for _, ids := range []string{wire.IDsGlobal, wire.IDsPerOwner} {
			t.Run(name+", "+ids, func(t *testing.T) {
				n := startNode(t, nil)
				n.want(t, 201, nil, "PUT", "/v1/collections/c", `{"ids":"`+ids+`"}`)
				n.upload(t, file+"&owner_type=user&owner_id=bob", ownedRows("bob/x"))
				n.upload(t, file+"&owner_type=user&owner_id=eve", ownedRows("-/y"))
				store(t, n, "bob/a bob/b ann/c")
				n.want(t, 409, nil, "POST", filesPath+"?"+file, ownedRows("bob/a bob/x"))
				n.upload(t, file, strings.ReplaceAll(ownedRows("bob/a"), "A row", "An edited row"))
				n.wantOwnersAndIDs(t, "bob/a bob/x eve/y")
			})
		}
	}
}

// Up to format level 12, an upload without sync left no origin.
func TestUnmarkedRowsAreTheFilesIfItStillHasOneOfThem(t *testing.T) {
	n := startNode(t, nil)
	n.storeAsReleased(t, "ann bob -", "{}")
	n.want(t, 409, nil, "POST", filesPath+"?name=f.jsonl", strings.ReplaceAll(ownedRows("ann"), "A row", "Another"))
	n.upload(t, "name=f.jsonl", `{"text":"A new row."}`+"\n"+ownedRows("ann bob"))
	n.wantOwnersAndIDs(t, "ann/f.jsonl:1 bob/f.jsonl:2 -/f.jsonl:4")
}

func TestAnOwnersFileDoesNotKeepTheUploaderOfAnExport(t *testing.T) {
	n := startNode(t, nil)
	const exported = `{"id":"x","snippets":[{"content":"A row."}],"metadata":{"_upload":"g.jsonl","_upload_by":""}}`
	n.upload(t, "name=f.jsonl&sync=true&owner_type=user&owner_id=eve", exported)
	n.upload(t, "name=f.jsonl&sync=true", ownedRows("ann/a"))
	if stored := n.ownersAndIDs(t); stored != "ann/a eve/x" {
		t.Errorf("the collection has %s", stored)
	}
}

func TestAnOwnersTokenFindsNoStaleRowsOfOthers(t *testing.T) {
	n := startSecured(t)
	const file = "/v1/collections/notes/files?name=f.jsonl&sync=true"
	tokenOf := func(owner string) []string {
		return n.as(n.token(t, `{"role":"write","owner":{"type":"user","id":"`+owner+`"}}`))
	}
	n.want(t, 200, nil, "POST", file, ownedRows("-/b1 -/b2"), tokenOf("bob")...)
	var got wire.FileResult
	ann := tokenOf("ann")
	n.want(t, 422, nil, "POST", file+"&owner_type=user&owner_id=ann", ownedRows("ann/a1 bob/b1"), ann...)
	n.want(t, 200, &got, "POST", file, ownedRows("ann/a1 bob/b1"), ann...)
	if got.Failed != 1 || got.Stale+got.Deleted+len(got.Notes) != 0 {
		t.Errorf("got %+v", got)
	}
}

package httpapi

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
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

// inDoubt is a part of the note about documents that may be from another uploader's file.
const inDoubt = "may be another uploader's file"

//test:long
func TestSyncOfRowsThatNameTheirOwner(t *testing.T) {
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
		note                                   string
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
			name: "a number goes to another owner's row", settings: perOwner,
			first: "ann bob", second: "bob", want: "bob/f.jsonl:1", deleted: 2,
		},
		{
			name: "a row that names no owner keeps its owner", settings: global,
			first: "ann/a bob/b", second: "-/a bob/b", want: "ann/a bob/b",
		},
		{
			name: "a new row takes the room of a deleted one", settings: `{"quota":{"documents":1}}`,
			first: "ann/a bob/b", second: "ann/c bob/d", want: "ann/c bob/d", deleted: 2,
		},
		{
			name: "a file without owners leaves an owner's file", settings: perOwner,
			firstQuery: asAnn, first: "-/a -/b", second: "-/a", want: "-/a ann/a ann/b", note: inDoubt,
		},
		{
			name: "an owner's upload leaves the rows of another uploader", settings: perOwner,
			first: "bob/a eve/c", secondQuery: asAnn + byField, second: "bob/b", want: "bob/a bob/b eve/c",
		},
		{
			name: "a row has the number of one in its owner's own file", settings: perOwner,
			firstQuery: asAnn, first: "- - - -", second: "bob ann",
			want: "ann/f.jsonl:1 bob/f.jsonl:1 ann/f.jsonl:2 ann/f.jsonl:3 ann/f.jsonl:4", note: inDoubt,
		},
		{
			name: "a row has an id of its owner's own file", settings: global,
			firstQuery: asAnn, first: "-/a -/b", second: "ann/a", want: "ann/a ann/b", note: inDoubt,
		},
		{
			name: "an owner's own file names another owner too", settings: global,
			firstQuery: asAnn + byField, first: "-/a -/b bob/c", second: "ann/a bob/c",
			want: "ann/a ann/b bob/c", note: inDoubt,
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
			wrongNotes := !strings.Contains(notes, tt.note) || tt.note == "" && notes != ""
			if got.Deleted != tt.deleted || got.Stale+got.Failed != 0 || wrongNotes {
				t.Errorf("got %+v", got)
			}
		})
	}
}

// Bob and Eve each upload their own f.jsonl. A third f.jsonl has rows for several owners, including Bob. Syncing the
// third file must leave the first two alone.
//
//test:long
func TestSyncOfRowsThatNameTheirOwnerLeavesTheOwnersOwnFiles(t *testing.T) {
	const file = "name=f.jsonl"
	withSync := func(t *testing.T, n *node, rows string) { n.upload(t, file+"&sync=true", ownedRows(rows)) }
	as5a00bf7 := func(t *testing.T, n *node, rows string) { // it writes the mark, but not the uploader
		n.storeAsReleased(t, rows, `{"_upload":"f.jsonl"}`)
	}
	for name, store := range map[string]func(*testing.T, *node, string){"with sync": withSync, "5a00bf7": as5a00bf7} {
		for _, ids := range []string{wire.IDsGlobal, wire.IDsPerOwner} {
			t.Run(name+", "+ids, func(t *testing.T) {
				n := startNode(t, nil)
				n.want(t, 201, nil, "PUT", "/v1/collections/c", `{"ids":"`+ids+`"}`)
				n.upload(t, file+"&sync=true&owner_type=user&owner_id=bob", ownedRows("bob/x"))
				n.upload(t, file+"&sync=true&owner_type=user&owner_id=eve", ownedRows("-/y"))
				store(t, n, "bob/a bob/b ann/c")
				got := n.upload(t, file+"&sync=true", strings.ReplaceAll(ownedRows("bob/a"), "A row", "An edited row"))
				if stored := n.ownersAndIDs(t); stored != "bob/a bob/x eve/y" {
					t.Errorf("the collection has %s", stored)
				}
				if got.Deleted != 2 || len(got.Notes) != 1 || !strings.Contains(got.Notes[0], inDoubt+": 2;") {
					t.Errorf("got %+v", got)
				}
			})
		}
	}
}

func TestSyncFindsTheUnmarkedRowsOfOtherOwners(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c", `{"ids":"per_owner"}`)
	n.upload(t, "name=f.jsonl&owner_type=user&owner_id=eve", ownedRows("- -"))
	n.storeAsReleased(t, "ann ann bob", "{}")
	if got := n.upload(t, "name=f.jsonl", ownedRows("ann")); got.Deleted != 2 {
		t.Errorf("without sync: %+v", got)
	}
	if stored := n.ownersAndIDs(t); stored != "ann/f.jsonl:1 eve/f.jsonl:1 eve/f.jsonl:2" {
		t.Errorf("the collection has %s", stored)
	}
}

// Up to format level 12, an upload without sync wrote no mark. A sync can tell such rows from an owner's own file of
// the same name only if they were written in a batch for several owners.
//
//test:long
func TestSyncAfterAnUploadWithoutSync(t *testing.T) {
	for first, deleted := range map[string]int{"ann bob eve": 2, "ann bob ann": 2, "ann ann -": 2, "ann ann ann": 0} {
		t.Run(first, func(t *testing.T) {
			const withSync = "name=f.jsonl&sync=true"
			n := startNode(t, nil)
			n.storeAsReleased(t, first, "{}")
			got := n.upload(t, withSync, ownedRows("ann"))
			hasRemedy := strings.Contains(strings.Join(got.Notes, "\n"), "once more with sync=true")
			if got.Deleted != deleted || hasRemedy != (deleted == 0) {
				t.Errorf("got %+v", got)
			}
			if hasRemedy {
				n.upload(t, withSync, ownedRows(first))
				n.upload(t, withSync, ownedRows("ann"))
			}
			if stored := n.ownersAndIDs(t); stored != "ann/f.jsonl:1" {
				t.Errorf("the collection has %s", stored)
			}
		})
	}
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

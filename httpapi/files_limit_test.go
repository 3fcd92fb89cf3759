package httpapi

import (
	"fmt"
	"sort"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

// folderList returns the body of a sync of n files.
func folderList(n int) string {
	files := make([]string, n)
	for i := range files {
		files[i] = fmt.Sprintf(`{"path":"docs/section-%d/chapter-%d/note-%d.md","sha256":"%064x"}`, i/1000, i/50, i, i)
	}
	return `{"files":[` + strings.Join(files, ",") + `]}`
}

const wikiSyncPath = "/v1/collections/c/sync?source=wiki"

func TestASmallNodeComparesALargeFolder(t *testing.T) {
	testenv.Long(t)
	n := startNode(t, func(o *settings) {
		o.MemoryLimit = 256 << 20
		o.BodyMemory = 16 << 20
	})
	var plan wire.SyncResult
	n.want(t, 200, &plan, "POST", wikiSyncPath, folderList(100_000))
	if len(plan.Send) != 100_000 {
		t.Errorf("%d files are to be sent", len(plan.Send))
	}
}

// A part of the list would make the other files missing, so no refusal may advise one.
func TestAFolderThatIsTooLargeGetsTrueAdvice(t *testing.T) {
	n := startNode(t, func(o *settings) {
		o.MemoryLimit = 2 << 20
		o.BodyMemory = 16 << 20
	})
	for step, body := range map[string]string{
		"reading":   strings.Repeat(" ", maxCommandBody+1),
		"decoding":  `{"files":[{}` + strings.Repeat(",{}", 20_000) + `]}`,
		"comparing": folderList(12_000),
	} {
		p := n.want(t, 413, nil, "POST", wikiSyncPath, body).problem(t)
		if !strings.HasSuffix(p.Detail, "raise --memory-limit, "+folderAdvice) {
			t.Errorf("%s: %s", step, p.Detail)
		}
	}
}

func TestTheLargestTableThatANodeTakesCanBeUploadedAgain(t *testing.T) {
	n := startNode(t, func(o *settings) { o.BodyMemory = 1 << 20 })
	const path = "/v1/collections/c/files?name=t.csv"
	table := func(rows int) string { return "text\n" + strings.Repeat("A\n", rows) }
	const tooMany = 2000
	n.want(t, 422, nil, "POST", path, table(tooMany))
	rows := sort.Search(tooMany, func(rows int) bool {
		status := n.do(t, "POST", path+"&dry_run=true", table(rows+1)).status
		if status != 200 && status != 422 {
			t.Fatalf("%d rows get the status %d", rows+1, status)
		}
		return status == 422
	})
	n.want(t, 200, nil, "POST", path, table(rows))
	n.want(t, 200, nil, "POST", path, strings.Replace(table(rows), "A", "B", 1))
	for _, prefix := range []string{"january/", "february/"} { // the files of other prefixes don't count
		n.want(t, 200, nil, "POST", path+"&id_prefix="+prefix, table(rows/2))
	}
}

// snipctl, or a node with more memory, can store a table whose listing doesn't fit into this node's memory for uploads.
func TestAnUploadDoesNotReplaceAFarLargerStoredTable(t *testing.T) {
	const collection = "/v1/collections/c"
	const upload = collection + "/files?name=t.csv"
	const rows = 2000
	roomy := startNode(t, nil)
	roomy.want(t, 200, nil, "POST", upload, "text\n"+strings.Repeat("old\n", rows))
	small := startNode(t, func(o *settings) { o.BodyMemory = 1 << 20 })
	for cursor, more := "", true; more; {
		var page wire.DocumentList
		roomy.want(t, 200, &page, "GET", collection+"/docs?limit=100&cursor="+cursor, "")
		var puts []string
		for _, doc := range page.Items {
			puts = append(puts,
				fmt.Sprintf(`{"op":"put_doc","id":%q,"doc":{"metadata":%s,"content":"old"}}`, doc.ID, doc.Metadata))
		}
		small.want(t, 200, nil, "POST", collection+"/batch", `{"operations":[`+strings.Join(puts, ",")+`]}`)
		cursor, more = page.NextCursor, page.NextCursor != ""
	}

	p := small.want(t, 422, nil, "POST", upload, "text\nnew\n").problem(t)
	if !strings.HasSuffix(p.Detail, "use snipctl import") {
		t.Errorf("the refusal has no advice: %s", p.Detail)
	}
	if count := small.documentCount(t); count != rows {
		t.Errorf("the refused upload has left %d of %d rows", count, rows)
	}
}

package main

import (
	"bytes"
	"io"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/doctor"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestTablesFitTheTerminal(t *testing.T) {
	hits := newTable(">SCORE", "DOCUMENT", ">INDEX", "TEXT")
	text := strings.TrimSpace(strings.Repeat("the quick brown fox ", 8))
	hits.add("0.5", whole("guide/"+strings.Repeat("x", 40)+".md"), 3, styled("\x1b[1mthe quick\x1b[0m "+text))
	hits.add("0.4", "漢字", 12, "漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字")
	for name, table := range map[string]*table{
		"status": statusTable(sampleStatus()), "storage": storageTable(sampleStatus()), "hits": hits,
		"fields": fields("metadata", strings.Repeat(`"name":"value",`, 20), "id", "a"),
	} {
		var free, fitted bytes.Buffer
		t.Setenv("COLUMNS", "")
		if err := table.render(&free); err != nil {
			t.Fatal(err)
		}
		t.Setenv("COLUMNS", "80")
		if err := table.render(&fitted); err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(fitted.String()) {
			if cellWidth(strings.TrimSuffix(line, "\n")) > 80 {
				t.Errorf("%s: a line is too wide: %s", name, line)
			}
		}
		if strings.Count(free.String(), "\n") != len(table.rows)+1 {
			t.Errorf("%s: in a pipe, a row has several lines:\n%s", name, &free)
		}
		if name == "status" && !strings.Contains(fitted.String(), "\nADDRESS    http://127.0.0.1:1  http://127.0.0.1:2") {
			t.Errorf("the status has no column per node:\n%s", &fitted)
		}
		for _, row := range table.rows {
			for _, c := range row {
				for _, word := range strings.Fields(c.text) {
					if len(word) < minColumnWidth && !strings.Contains(fitted.String(), word) {
						t.Errorf("%s: %q is missing in\n%s", name, word, &fitted)
					}
				}
			}
		}
	}
}

// At every width, what people copy is in one piece, and a line is too wide only if it has nothing else.
func TestWhatPeopleCopyStaysWhole(t *testing.T) {
	const (
		address = "https://snipdb-0.snipdb-nodes.default.svc.cluster.local:8001"
		id      = "Meeting notes/2024/The plan for the third quarter, final.md"
		chinese = "文档/运维手册/备份与恢复的说明.md"
		folder  = "/var/lib/snipdb/a folder with spaces/data"
		secret  = "snip_0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
		backup  = "20261218T101500Z-0000000000001200"
		cluster = "0f8fad5b-d9cb-469f-a165-70867728950e"
	)
	owner := &wire.Owner{Type: "user", ID: "Ana Maria de la Cruz"}
	status := sampleStatus()
	status.Nodes[0].HTTPAddr = address
	status.Nodes[1].Errors = []string{"can't reach http://10.100.200.30:8001 since a minute"}
	metadata := []byte(`{"a":1,"path":"` + chinese + `"}`)
	document := wire.Document{ID: id, Owner: owner, Title: "The plan", Metadata: metadata}
	documents := &wire.DocumentList{Items: []wire.Document{document, {ID: chinese}, {ID: ">" + cluster}, {ID: "a"}}}
	hits := []wire.Hit{{ID: id, Owner: owner, Content: "A text."}, {ID: chinese, Content: "A text."}}
	checks := []doctor.Check{{Name: "disk", Where: folder, Found: "it is slow", Advice: "ask " + address + " why"}}
	backups := []wire.Backup{{ID: backup, ClusterID: cluster}, {ID: backup, ClusterID: cluster}}
	appOf := func(w io.Writer) *app { return &app{stdout: w, output: "table"} }

	for name, c := range map[string]struct {
		print  func(io.Writer) error
		copied []string
	}{
		"status":   {statusTable(status).render, []string{address, "http://127.0.0.1:2", "http://10.100.200.30:8001"}},
		"backups":  {backupTable(backups).render, []string{backup, cluster}},
		"token":    {fields("token", secret, "role", "read").render, []string{secret}},
		"document": {documentFields(&document, client.Meta{}).render, []string{id, "user/" + owner.ID, chinese}},
		"documents": {
			documentTable(documents.Items, nil).render,
			[]string{id, "user/" + owner.ID, chinese, ">" + cluster},
		},
		"table of hits": {
			func(w io.Writer) error { return appOf(w).hitTable(hits, true) },
			[]string{id, "user/" + owner.ID, chinese},
		},
		"page of hits": {
			func(w io.Writer) error { return hitPage{columns: terminalWidth(w), owners: true}.render(w, hits) },
			[]string{id, "user/" + owner.ID, chinese},
		},
		"doctor": {func(w io.Writer) error { return appOf(w).printChecks(checks) }, []string{folder, address}},
	} {
		for columns := 20; columns <= 200; columns++ {
			t.Setenv("COLUMNS", strconv.Itoa(columns))
			var out strings.Builder
			if err := c.print(&out); err != nil {
				t.Fatal(err)
			}
			for _, value := range c.copied {
				if !strings.Contains(out.String(), value) {
					t.Fatalf("%s, %d columns: %q is broken in\n%s", name, columns, value, &out)
				}
			}
			for line := range strings.SplitSeq(out.String(), "\n") {
				isOneValue := slices.Contains(c.copied, line) || !strings.Contains(line, " ")
				if cellWidth(line) > columns && !isOneValue {
					t.Fatalf("%s, %d columns: the line %q is too wide in\n%s", name, columns, line, &out)
				}
			}
		}
	}
}

// A long id doesn't cost a list its form.
func TestALongValueTakesALineOfItsOwn(t *testing.T) {
	t.Setenv("COLUMNS", "40")
	list := newTable("ID", "TITLE", ">SNIPPETS")
	list.add(whole("a.md"), "Raft", 3)
	list.add(whole("papers/consensus/paxos made simple.md"), "Paxos", 12)
	list.add(whole("c.md"), "Zab", 1)
	var out strings.Builder
	const want = `
ID                       TITLE  SNIPPETS
a.md                     Raft          3
papers/consensus/paxos made simple.md
                         Paxos        12
c.md                     Zab           1
`
	if err := list.render(&out); err != nil || "\n"+out.String() != want {
		t.Errorf("%v: got\n%swant%s", err, &out, want)
	}
}

// Metadata can have a megabyte, and in a pipe it stays on one line.
func TestALongLineIsNotCopiedForEachWord(t *testing.T) {
	text := strings.Repeat("word ", 20_000)
	for _, columns := range []string{"", "80"} {
		t.Setenv("COLUMNS", columns)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if err := fields("metadata", text, "id", "a").render(io.Discard); err != nil {
			t.Fatal(err)
		}
		runtime.ReadMemStats(&after)
		if copies := int(after.TotalAlloc-before.TotalAlloc) / len(text); copies > 1000 {
			t.Errorf("with COLUMNS=%s, the table has allocated %d times the size of its text", columns, copies)
		}
	}
}

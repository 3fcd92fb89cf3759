package admin

import (
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/doctor"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestTablesFitTheTerminal(t *testing.T) {
	hits := display.NewTable(">SCORE", "DOCUMENT", ">INDEX", "TEXT")
	text := strings.TrimSpace(strings.Repeat("the quick brown fox ", 8))
	hits.Add("0.5", display.Whole("guide/"+strings.Repeat("x", 40)+".md"), 3,
		display.Styled("\x1b[1mthe quick\x1b[0m "+text))
	hits.Add("0.4", "漢字", 12, "漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字漢字")
	for name, table := range map[string]*display.Table{
		"status": statusTable(ctltest.SampleStatus()), "storage": storageTable(ctltest.SampleStatus()), "hits": hits,
		"fields": display.Fields("metadata", strings.Repeat(`"name":"value",`, 20), "id", "a"),
	} {
		var free, fitted bytes.Buffer
		t.Setenv("COLUMNS", "")
		if err := table.Render(&free); err != nil {
			t.Fatal(err)
		}
		t.Setenv("COLUMNS", "80")
		if err := table.Render(&fitted); err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(fitted.String()) {
			if display.CellWidth(strings.TrimSuffix(line, "\n")) > 80 {
				t.Errorf("%s: a line is too wide: %s", name, line)
			}
		}
		if strings.Count(free.String(), "\n") != len(table.Rows)+1 {
			t.Errorf("%s: in a pipe, a row has several lines:\n%s", name, &free)
		}
		if name == "status" && !strings.Contains(fitted.String(), "\nADDRESS    http://127.0.0.1:1  http://127.0.0.1:2") {
			t.Errorf("the status has no column per node:\n%s", &fitted)
		}
		for _, row := range table.Rows {
			for _, c := range row {
				for word := range strings.FieldsSeq(c.Text) {
					if len(word) < display.MinColumnWidth && !strings.Contains(fitted.String(), word) {
						t.Errorf("%s: %q is missing in\n%s", name, word, &fitted)
					}
				}
			}
		}
	}
}

func TestWhatPeopleCopyStaysWhole(t *testing.T) {
	const (
		address = "https://snipdb-0.snipdb-nodes.default.svc.cluster.local:8001"
		folder  = "/var/lib/snipdb/a folder with spaces/data"
		secret  = "snip_0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
		backup  = "20261218T101500Z-0000000000001200"
		cluster = "0f8fad5b-d9cb-469f-a165-70867728950e"
	)
	status := ctltest.SampleStatus()
	status.Nodes[0].HTTPAddr = address
	status.Nodes[1].Errors = []string{"can't reach http://10.100.200.30:8001 since a minute"}
	checks := []doctor.Check{{Name: "disk", Where: folder, Found: "it is slow", Advice: "ask " + address + " why"}}
	backups := []wire.Backup{{ID: backup, ClusterID: cluster}, {ID: backup, ClusterID: cluster}}
	findings := func(w io.Writer) error { return printChecks(&display.Printer{Stdout: w, Output: "table"}, checks) }

	ctltest.CheckWhole(t, "status", statusTable(status).Render, address, "http://127.0.0.1:2",
		"http://10.100.200.30:8001")
	ctltest.CheckWhole(t, "backups", backupTable(backups).Render, backup, cluster)
	ctltest.CheckWhole(t, "token", display.Fields("token", secret, "role", "read").Render, secret)
	ctltest.CheckWhole(t, "doctor", findings, folder, address)
}

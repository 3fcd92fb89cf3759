package main

import (
	"bytes"
	"strings"
	"testing"
)

func TestTablesFitTheTerminal(t *testing.T) {
	hits := newTable(">SCORE", "DOCUMENT", ">INDEX", "TEXT")
	text := strings.TrimSpace(strings.Repeat("the quick brown fox ", 8))
	hits.add("0.5", "guide/"+strings.Repeat("x", 40)+".md", 3, styled("\x1b[1mthe quick\x1b[0m "+text))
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
			for _, cell := range row {
				for _, word := range strings.Fields(cell) {
					if len(word) < minColumnWidth && !strings.Contains(fitted.String(), word) {
						t.Errorf("%s: %q is missing in\n%s", name, word, &fitted)
					}
				}
			}
		}
	}
}

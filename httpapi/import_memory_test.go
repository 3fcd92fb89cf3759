package httpapi

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/snipdb/snipdb/httpapi/internal/ndjson"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestTheSplitTextsOfAnImportAreCharged(t *testing.T) {
	n := startNode(t, func(o *settings) { o.MemoryLimit = 2 << 20 })
	line := func(texts int) string {
		text := `"` + strings.Repeat(`# a\nb\n`, 150) + `",`
		return `{"id":"d","split":true,"content":[` + strings.Repeat(text, texts) + `"a"]}` + "\n"
	}
	// The first line can never fit. Each of the others needs the overdraft, and waits for the line before it.
	wantAnswers(t, n.imported(t, "", line(30)+strings.Repeat(line(2), 3)), "1:413 2:201 3:200 4:200")
}

func TestAnUnfinishedLineGivesUpTheOverdraft(t *testing.T) {
	n := startNode(t, func(o *settings) {
		o.MemoryLimit = 1 << 20 // the first piece of a long line needs the overdraft
		o.MaxTimeout = time.Millisecond
		o.Import.Idle = time.Hour
	})
	results := n.heldImport(t, "", strings.Repeat(" ", ndjson.BufferBytes+1))
	if last := results[0]; last.Code != string(wire.CodeTimeout) || !strings.Contains(last.Detail, "a long line") {
		t.Errorf("got %+v", results)
	}
}

func TestAnUnfinishedLineIsChargedOnlyItsText(t *testing.T) {
	n := startNode(t, func(o *settings) {
		registry := prometheus.NewRegistry()
		o.Registerer = registry
		o.Gatherer = registry
		o.Import.Idle = time.Hour
	})
	w, resp := n.openImport(t, "")
	defer func() { _ = w.Close() }()
	_, _ = io.WriteString(w, strings.Repeat(" ", ndjson.BufferBytes))
	var reserved float64
	waitFor(t, "the charge", func() bool {
		_, value, _ := strings.Cut(string(n.do(t, "GET", "/metrics", "").body), "\nsnipdb_httpapi_body_memory_bytes ")
		_, _ = fmt.Sscan(value, &reserved)
		return reserved > 0
	})
	if reserved >= 2*ndjson.BufferBytes {
		t.Errorf("%v bytes are reserved for %d", reserved, ndjson.BufferBytes)
	}
	_, _ = io.WriteString(w, `{"id":"d"}`)
	_ = w.Close()
	wantAnswers(t, answersOf(t, resp.Body), "1:201")
}

func TestImportsThatWaitForARateLimitLeaveMemoryForOthers(t *testing.T) {
	for name, lineLength := range map[string]int{"many short lines": 10, "a line with the overdraft": 100 << 10} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, func(o *settings) {
				o.MemoryLimit = 8 << 20
				o.Import.WindowBytes = o.MemoryLimit / 64
				o.Import.Idle = time.Hour
			})
			n.want(t, 200, nil, "PUT", "/v1/cluster/limits",
				`{"rate_limits":[{"scope":"collection","name":"c","writes_per_second":0.001,"burst":1}]}`)
			var lines strings.Builder
			for i := 0; lines.Len() < 30<<10 || i < 3; i++ {
				fmt.Fprintf(&lines, `{"id":"d%d","content":%q}`+"\n", i, strings.Repeat("-", lineLength))
			}
			limited, _ := n.openImport(t)
			go func() { _, _ = io.WriteString(limited, lines.String()) }() // it ends when the test closes the pipe
			waitFor(t, "the burst", func() bool { return n.lines("applied") == 1 })
			other := n.want(t, 200, nil, "POST", "/v1/collections/other/import?results=errors", lines.String(),
				"Content-Type", wire.TypeNDJSON)
			if last := parseLines(t, other.body)[0]; last.Applied != strings.Count(lines.String(), "\n") {
				t.Errorf("got %+v", last)
			}
		})
	}
}

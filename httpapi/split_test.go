package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func quoted(text string) string {
	encoded, _ := json.Marshal(text)
	return string(encoded)
}

func TestEveryWriteOfTextsCanSplit(t *testing.T) {
	n := startNode(t, nil)
	const docs = "/v1/collections/c/docs"
	texts := `"split":true,"content":` + quoted("# Raft\n\nA quorum decides.\n\n## Logs\n\nLeaders append.")
	n.want(t, 201, nil, "PUT", docs+"/put", "{"+texts+"}")
	n.want(t, 201, nil, "POST", docs, `{"id":"post",`+texts+"}")
	n.want(t, 200, nil, "POST", "/v1/collections/c/batch",
		`{"operations":[{"op":"put_doc","id":"batch","doc":{`+texts+`}}]}`)
	n.imported(t, "", `{"id":"import",`+texts+"}")
	n.want(t, 201, nil, "PUT", docs+"/append", "{}")
	for range 2 {
		n.want(t, 200, nil, "POST", docs+"/append/snippets", "{"+texts+"}", wire.HeaderIdempotencyKey, "once")
	}
	want := []string{"# Raft\n\nA quorum decides.", "## Raft > Logs\n\nLeaders append."}
	for _, id := range []string{"put", "post", "batch", "import", "append"} {
		if got := n.contents(t, id); !slices.Equal(got, want) {
			t.Errorf("%s: %q", id, got)
		}
	}
}

func TestVerbatimSnippetsAreTheText(t *testing.T) {
	n := startNode(t, nil)
	for _, text := range []string{
		"  short \r\n", " \n", "# A\r\n\r\n" + longText(400) + "\n\n\n", strings.Repeat("    if x:\n\treturn\n", 500),
		strings.Repeat("没有空格", 2000), "a" + strings.Repeat(" ", 5000) + "b",
	} {
		n.do(t, "PUT", "/v1/collections/c/docs/d", `{"split":true,"verbatim":true,"content":`+quoted(text)+"}")
		got := n.contents(t, "d")
		if strings.Join(got, "") != text || slices.ContainsFunc(got, func(s string) bool { return len(s) > 2000 }) {
			t.Errorf("%.40q became %d snippets: %.40q", text, len(got), got)
		}
	}
}

// cancellingModel ends a request when it counts tokens.
type cancellingModel struct {
	oneEmbedder
	cancel  func()
	counted int
}

func (m *cancellingModel) TokenLimit(string) (int, func(title, text string) int) {
	return 256, func(string, string) int {
		m.counted++
		m.cancel()
		return 1
	}
}

// An upload reads its collection once, and stores nothing if its request ends while its snippets are measured.
func TestAnUploadEndsWithItsRequestWhileItIsSplit(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	model := &cancellingModel{cancel: cancel}
	n := startNode(t, func(o *settings) { o.Embedders = model })
	views := 0
	n.onView = func(context.Context, contract.Consistency) error { views++; return nil }
	o := n.server.writer.Begin(ctx, write.Request{Collection: "c"})
	_, err := o.Upload(ctx, write.File{Name: "a.txt", Data: []byte(longText(100))})
	if !errors.Is(err, contract.ErrExpired) || o.Begun || model.counted != 1 || views != 1 {
		t.Errorf("%v, after %d snippets and %d views; begun: %v", err, model.counted, views, o.Begun)
	}
}

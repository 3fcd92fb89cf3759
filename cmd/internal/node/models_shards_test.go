package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestVectorsOfAnotherModelInAnotherShardAreReported(t *testing.T) {
	t.Parallel()
	first, _ := startWith(t, modelConfig(t, "n1", t.TempDir(), "", "--model", berttest.Encoder(1).Write(t)))
	startWith(t, modelConfig(t, "n2", t.TempDir(), "",
		"--model", berttest.Encoder(2).Write(t), "--shard", "b", "--bootstrap-expect", "1", "--join", first))
	proctest.Eventually(t, "the new shard has its slots", func() error {
		shards := request[wire.Status](t, "GET", first+"/v1/cluster/status", "").Shards
		if len(shards) != 2 || shards[0].Slots != shards[1].Slots || shards[0].Leaving+shards[1].Leaving > 0 {
			return fmt.Errorf("%+v", shards)
		}
		return nil
	})
	for id := range 8 {
		nodetest.Request(t, "PUT", fmt.Sprint(first, notes, "/docs/", id, "?wait=embedded"), `{"content":"crane"}`)
	}
	for mode, warns := range map[string]bool{"hybrid": true, "vector": true, "text": false} {
		found := request[searchResult](t, "POST", first+notes+"/search?consistency=linearizable",
			`{"text":"crane","mode":"`+mode+`"}`)
		if strings.Contains(found.Warning, "shard b") != warns || strings.Contains(found.Warning, "reembed") != warns {
			t.Errorf("a %s search has the warning %q", mode, found.Warning)
		}
	}
}

func TestTheStatusReportsVectorsOfAnotherModel(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	base, stop := startWith(t, modelConfig(t, "n1", dir, "", "--model", berttest.Encoder(1).Write(t)))
	nodetest.Request(t, "PUT", base+notes+"/docs/a?wait=embedded", `{"content":"crane"}`)
	stop()
	base, _ = startWith(t, modelConfig(t, "n1", dir, "", "--model", berttest.Encoder(2).Write(t)))
	wantWarning(t, base+notes, "reembed")
	status := func() wire.NodeStatus { return request[wire.Status](t, "GET", base+"/v1/cluster/status", "").Nodes[0] }
	if n := status(); len(n.EmbedderErrors) != 1 || !slices.Contains(n.Errors, n.EmbedderErrors[0]) ||
		!strings.Contains(n.EmbedderErrors[0], "collection notes") || !strings.Contains(n.EmbedderErrors[0], "reembed") {
		t.Errorf("the errors are %q and %q", n.Errors, n.EmbedderErrors)
	}
	nodetest.Request(t, "POST", base+notes+"/reembed", "{}")
	proctest.Eventually(t, "the error ends", func() error {
		if n := status(); len(n.EmbedderErrors) > 0 {
			return fmt.Errorf("%q", n.EmbedderErrors)
		}
		return nil
	})
}

package documents

import (
	"bytes"
	"fmt"
	"net/http"
	"syscall"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestAllNodesOfTwoShardsEmbedABacklog(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	args := append([]string{"--model", berttest.Encoder(1).Write(t)}, Steady...)
	c := proctest.Start(t, proctest.Options{Nodes: 1, TLS: true, Args: args})
	first := c.Nodes[0]
	learner := c.AddNode("l1", "--learner")
	learner.Start()
	learner.WaitReady()
	c.AddShard("b", 2)
	const notes = "/v1/collections/notes"
	written := 0
	importTexts := func() {
		t.Helper()
		var lines bytes.Buffer
		for range 600 {
			written++
			fmt.Fprintf(&lines, `{"id":"d%d","content":"ship %[1]d","owner":{"type":"user","id":"%d"}}`+"\n",
				written, written%16)
		}
		first.Must(http.StatusOK, http.MethodPost, notes+"/import?wait=embedded&results=errors&timeout=30s",
			lines.Bytes(), nil, "Content-Type", wire.TypeNDJSON)
		var got wire.Collection
		first.Must(http.StatusOK, http.MethodGet, notes+"?consistency=linearizable", nil, &got)
		if got.Embedded != uint64(written) {
			t.Fatalf("%d of %d texts have a vector", got.Embedded, written)
		}
	}
	proctest.Eventually(t, "each node has embedded texts", func() error {
		importTexts()
		for _, n := range c.Nodes {
			if n.Metric(`snipdb_embedder_texts_total{embedder="local",result="embedded"}`) <= 0 {
				return fmt.Errorf("%s has embedded none", n.ID)
			}
		}
		return nil
	})
	learner.Signal(syscall.SIGSTOP)
	defer learner.Signal(syscall.SIGCONT)
	importTexts()
}

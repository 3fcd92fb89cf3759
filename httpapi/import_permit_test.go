package httpapi

import (
	"io"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestImportsThatWaitForARateLimitHavePermitsOfTheirOwn(t *testing.T) {
	n := startNode(t, nil)
	const line = `{"id":"d"}` + "\n"
	waitForPermits := func(bulk, throttled int) {
		t.Helper()
		waitFor(t, "the permits", func() bool {
			served, _ := n.server.gates[classBulk].Load()
			held, _ := n.server.importer.Throttled.Load()
			return served == bulk && int(held) == throttled
		})
	}
	limit := func() {
		n.want(t, 200, nil, "PUT", "/v1/cluster/limits",
			`{"rate_limits":[{"scope":"collection","name":"*","writes_per_second":0.001,"burst":1}]}`)
		n.want(t, 201, nil, "POST", "/v1/collections/c/docs", `{}`) // uses up the rate limit's burst
	}
	lift := func() { n.want(t, 200, nil, "PUT", "/v1/cluster/limits", `{"rate_limits":[]}`) }
	imports := make([]*io.PipeWriter, 16)
	for i := range imports {
		imports[i], _ = n.openImport(t)
	}
	limit()
	for _, w := range imports {
		_, _ = io.WriteString(w, line)
	}
	waitForPermits(0, len(imports))
	n.want(t, 200, nil, "POST", "/v1/collections/other/import", line, "Content-Type", wire.TypeNDJSON)
	n.want(t, 200, nil, "GET", "/v1/collections/other/export", "")

	lift()
	waitFor(t, "the lines", func() bool { return int(n.lines("applied")) == len(imports)+1 })
	oneTooMany, response := n.openImport(t)
	limit()
	_, _ = io.WriteString(oneTooMany, line)
	_ = oneTooMany.Close()
	waitForPermits(1, len(imports))
	lift()
	if got := answersOf(t, response.Body)[0]; got.Code != "" {
		t.Errorf("an import that had begun has failed: %+v", got)
	}
	for _, w := range imports {
		_ = w.Close()
	}
	waitForPermits(0, 0)
}

func TestAnImportThatWaitsForItsVectorsHoldsNoPermit(t *testing.T) {
	n := startNode(t, nil)
	m := &command.Mutation{Collection: "c", Op: &command.Mutation_PutCollection{
		PutCollection: &command.PutCollection{Embedder: new("e")},
	}}
	if _, err := n.apply(&command.Command{Op: &command.Command_Mutation{Mutation: m}, ProposedMs: 1}); err != nil {
		t.Fatal(err)
	}
	w, response := n.openImport(t, "?wait=embedded&timeout=60s")
	_, _ = io.WriteString(w, `{"id":"d","content":"x"}`+"\n")
	_ = w.Close()
	waitFor(t, "the permit", func() bool {
		served, _ := n.server.gates[classBulk].Load()
		return served == 0
	})
	n.want(t, 204, nil, "DELETE", "/v1/collections/c/docs/d", "") // which ends the wait
	if last := answersOf(t, response.Body)[1]; last.Status != 200 {
		t.Errorf("the import has kept its permit until it gave up: %+v", last)
	}
}

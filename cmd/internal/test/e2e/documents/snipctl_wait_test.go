package documents

import (
	"net/http"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A token for one owner can't read a collection's counts. It waits for its own vectors, and learns of no others.
func TestSnipctlWaitsForAnOwnersVectors(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	model := NewModelServer(t)
	options := model.Cluster("local", "--default-embedder", "local")
	options.Nodes, options.TLS = 1, true
	c := proctest.Start(t, options)
	n := c.Nodes[0]
	as := func(role, owner string) Shell {
		return Shell{T: t, Base: n.URL, Token: newToken(n, wire.TokenInput{Role: role, Owner: &wire.Owner{Type: "agent", ID: owner}})}
	}
	a1, a2, reader := as("write", "a1"), as("write", "a2"), as("read", "a1")
	certs := " --certs-dir " + c.CertsDir()
	const two = `{"id":"a","content":"coffee"}` + "\n" + `{"id":"b","content":"tea"}`

	model.Set(func(_ int, _ []string, w http.ResponseWriter) bool {
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	WantText(t, a1.Run(0, two, "import notes -"+certs), "note: 2 snippets have no vector yet", "snipctl wait notes")
	a1.Run(5, "", "wait notes --timeout 1s"+certs)
	WantText(t, reader.Run(1, "", "wait notes"+certs), "needs the role write")
	a2.Run(0, "", "wait notes"+certs)

	model.Set(nil)
	a1.Run(0, "", "wait notes"+certs)
	a2.Run(0, `{"id":"c","content":"milk"}`, "import notes - --wait"+certs)
	var notes wire.Collection
	if n.Must(http.StatusOK, http.MethodGet, "/v1/collections/notes", nil, &notes); notes.Embedded != 3 {
		t.Errorf("%d snippets have a vector, want 3", notes.Embedded)
	}

	n.Must(http.StatusCreated, http.MethodPut, "/v1/collections/own", wire.CollectionInput{Embedder: new("")}, nil)
	a1.Run(0, `{"id":"v","snippets":[{"content":"coffee","vector":[1,0]}]}`, "import own -"+certs)
	a1.Run(0, "", "wait own"+certs)
	a1.Run(0, two, "import own -"+certs)
	WantText(t, a1.Run(1, "", "wait own"+certs), "has no embedder")
}

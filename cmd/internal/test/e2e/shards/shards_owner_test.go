package shards

import (
	"fmt"
	"net/http"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestAnOwnerDeletesAndCountsWithoutTheDefaultShard(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	cluster := proctest.Start(t, proctest.Options{Nodes: 1})
	b := cluster.AddShard("b", 1)[0]
	owner := snippet.Owner{Type: "user", ID: "u"}
	for command.Slot("c", command.OwnerKey(owner)) >= 128 { // the second shard gets the lower half of the slots
		owner.ID += "u"
	}
	url := func(path string) string {
		return fmt.Sprintf("/v1/collections/c/%s&owner_type=user&owner_id=%s", path, owner.ID)
	}
	for i := range 4 {
		doc := wire.DocumentInput{
			Owner: new(wire.Owner(owner)), Content: wire.Content{"text"}, Metadata: fmt.Appendf(nil, `{"n":"%d"}`, i),
		}
		b.Must(http.StatusCreated, http.MethodPut, fmt.Sprint("/v1/collections/c/docs/", i), doc, nil)
	}
	cluster.Nodes[0].Stop()

	b.Must(http.StatusOK, http.MethodDelete, url("docs?id=0"), nil, nil)
	patch := wire.MetadataPatch{Metadata: []byte(`{"n":"2"}`)}
	b.Must(http.StatusOK, http.MethodPatch, url("docs?metadata.n=1"), patch, nil)
	b.Must(http.StatusOK, http.MethodDelete, url("docs?metadata.n=2"), nil, nil)
	var left wire.CountResult
	b.Must(http.StatusOK, http.MethodGet, url("count?consistency=linearizable"), nil, &left)
	if left.Documents != 1 {
		t.Errorf("%d documents are left, want 1", left.Documents)
	}
}

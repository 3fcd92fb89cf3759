package shards

import (
	"fmt"
	"net/http"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestAChangeByABuiltInFieldLooksForItInAllShards(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	cluster := proctest.Start(t, proctest.Options{Nodes: 1})
	nodes := append(cluster.AddShard("b", 1), cluster.Nodes[0])
	const c = "/v1/collections/c"
	for i := range 8 {
		doc := wire.DocumentInput{Content: wire.Content{"text"}}
		if i == 0 {
			doc.Metadata = []byte(`{"title":"first"}`)
		}
		nodes[0].Must(http.StatusCreated, http.MethodPut, fmt.Sprint(c, "/docs/", i), doc, nil)
	}
	patch := wire.MetadataPatch{Metadata: []byte(`{"seen":true}`)}
	for _, node := range nodes {
		node.Must(http.StatusBadRequest, http.MethodDelete, c+`/docs?filter={"id":{"$ne":"0"}}`, nil, nil)
		node.Must(http.StatusOK, http.MethodPatch, c+`/docs?filter={"title":{"$ne":"first"}}`, patch, nil)
	}
}

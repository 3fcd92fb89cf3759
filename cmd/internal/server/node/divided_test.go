package node_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

// The leaders of two shards estimate real costs here, and the steps are transactions unless an owner's token limits
// them to one shard.
func TestChangesOfMuchMetadataAreDividedInAllShards(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	first, _ := startWith(t, modelConfig(t, "n1", t.TempDir(), ""))
	second, _ := startWith(t, modelConfig(t, "n2", t.TempDir(), "",
		"--shard", "b", "--bootstrap-expect", "1", "--join", first))
	waitForTwoShards(t, first)
	admin := nodetest.NewToken(t, first, "", "admin", "")
	ana := nodetest.NewToken(t, first, admin, "write", "ana")
	send := func(token, method, url, body string) []byte {
		return nodetest.Request(t, method, url, body, "Authorization", "Bearer "+token, wire.HeaderTimeout, "50s",
			wire.HeaderIdempotencyKey, "key")
	}
	const documents = 200
	metadata := fmt.Sprintf(`{"kind":"page","text":%q}`, strings.Repeat("x", 60_000))
	for collection, owner := range map[string]string{"open": "", "owned": `"owner":{"type":"agent","id":"ana"},`} {
		var lines strings.Builder
		for i := range documents {
			fmt.Fprintf(&lines, `{"id":"d%d",%s"content":"x","metadata":%s}`+"\n", i, owner, metadata)
		}
		nodetest.Request(t, "POST", first+"/v1/collections/"+collection+"/import", lines.String(),
			"Authorization", "Bearer "+admin, "Content-Type", wire.TypeNDJSON)
	}
	for collection, token := range map[string]string{"open": admin, "owned": ana} {
		docs := first + "/v1/collections/" + collection + "/docs"
		for range 2 { // the second response is a replay
			got := nodetest.Decode[wire.PatchDocumentsResult](t,
				send(token, "PATCH", docs+"?metadata.kind=page", `{"metadata":{"seen":true}}`))
			if got.Updated != documents || got.More {
				t.Errorf("%s: the update has the result %+v", collection, got)
			}
		}
		list := nodetest.Decode[wire.DocumentList](t,
			send(token, "GET", strings.Replace(docs, first, second, 1)+"?metadata.seen=true&limit=1000", ""))
		revisions := map[uint64]bool{}
		for _, d := range list.Items {
			revisions[d.Revision] = true
		}
		if len(list.Items) == 0 || len(revisions) < 3 {
			t.Errorf("%s: %d documents were updated in %d entries", collection, len(list.Items), len(revisions))
		}
	}
}

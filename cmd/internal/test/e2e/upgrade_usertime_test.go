package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

//test:older
func TestASearchGoesOnWithoutTheUsersTimeIfAShardRefusesIt(t *testing.T) {
	skipIfShort(t)
	released := proctest.Release(t, "e5c4b61") // the last release without the field now
	t.Parallel()
	b1 := startRelease(t, released).AddShard("b", 1)[0]
	cl, err := client.New([]string{b1.URL}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	const documents = 16 // enough to reach both shards
	var batch []wire.Operation
	for i := range documents {
		doc := &wire.DocumentInput{Content: wire.Content{"We decided."}}
		batch = append(batch, wire.Operation{Op: wire.OpPutDoc, ID: fmt.Sprint("d", i), Doc: doc})
	}
	if _, _, err := cl.Batch(t.Context(), "c", batch); err != nil {
		t.Fatal(err)
	}
	in := wire.SearchInput{Text: "What did we decide today?", Now: time.Now(), Limit: new(100)}
	found, _, err := cl.Search(t.Context(), "c", in,
		client.OnEndpoint(b1.URL), client.WithConsistency(client.Linearizable()))
	if err != nil || len(found.Hits) != documents || !strings.Contains(found.Warning, `"now" has no effect`) {
		t.Errorf("got %+v, %v", found, err)
	}
}

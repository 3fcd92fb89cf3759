package e2e

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The node that receives an upload decides who owns its documents. So a shard on an older release doesn't need to know
// the upload's parameters, such as force_owner.
//
//test:older
func TestUploadsOfAnOwnerAcrossShardsOfTwoReleases(t *testing.T) {
	skipIfShort(t)
	released := proctest.Release(t, seventhRelease) // the last release without force_owner
	t.Parallel()
	c := startRelease(t, released)
	var warnings []string
	connect := func(n *proctest.Node) *client.Client {
		options := client.Options{OnWarning: func(text string) { warnings = append(warnings, text) }}
		cl, err := client.New([]string{n.URL}, options)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { cl.Close() })
		return cl
	}
	ctx := t.Context()
	old := connect(c.Nodes[0])
	plain := client.File{Name: "terms.md", Data: []byte("---\nowner: {type: team, id: legal}\n---\nThe terms.\n")}
	marked := plain
	marked.Metadata = json.RawMessage(`{"confidential":true}`)
	marked.ExpiresAt = time.Date(2999, 1, 1, 0, 0, 0, 0, time.UTC)
	team := client.OwnedBy(&wire.Owner{Type: "team", ID: "legal"})

	if _, _, err := old.ImportFile(ctx, "c", marked, team); client.CodeOf(err) != wire.CodeInvalidParameter {
		t.Fatalf("metadata for the old node: %v", err)
	}
	if _, _, err := old.ImportFile(ctx, "c", plain, team); err != nil {
		t.Fatal(err)
	}
	wantText(t, strings.Join(warnings, "\n"), "too old to force the owner")

	b1 := c.AddShard("b", 1)[0]
	current := connect(b1)
	for id := range strings.FieldsSeq("ana ben cy dee eve fay") { // enough to reach both shards
		user := client.OwnedBy(&wire.Owner{Type: "user", ID: id})
		_, _, err := current.ImportFile(ctx, "c", plain, user, client.OnEndpoint(b1.URL))
		if client.CodeOf(err) != wire.CodeOwnerConflict {
			t.Errorf("%s uploads the team's id: %v", id, err)
		}
		marked.IDPrefix = id + "/"
		if _, _, err := current.ImportFile(ctx, "c", marked, user, client.OnEndpoint(b1.URL)); err != nil {
			t.Fatal(err)
		}
		doc, _, err := current.GetDocument(ctx, "c", id+"/terms.md", user)
		if err != nil || doc.ExpiresAt == nil || !strings.Contains(string(doc.Metadata), `"confidential":true`) {
			t.Errorf("the upload of %s: %+v, %v", id, doc, err)
		}
	}
}

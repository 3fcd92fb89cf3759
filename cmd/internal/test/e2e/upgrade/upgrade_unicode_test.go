package upgrade

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A release is built with the Go in its go.mod, and this version with the Go of the tests. If the two differ, so may
// their Unicode tables. That must not change the refusals that the nodes store.

// unicode17 has an emoji and a letter that Go 1.27 knows, and Go 1.26 doesn't.
const unicode17 = "\U0001faea\U00016ea0"

const unicodeCollection = "/v1/collections/unicode"

// createUnicodeCollection creates a collection with ids per owner, whose refusals therefore quote the owner too.
func createUnicodeCollection(n *proctest.Node) {
	n.Must(http.StatusCreated, http.MethodPut, unicodeCollection, map[string]any{"ids": "per_owner"}, nil)
}

// refusedDeletion deletes a missing document whose id and owner have new characters, and returns the refusal's text.
// The idempotency key makes the nodes store that text. It also chooses the owner, and so the shard.
func refusedDeletion(t *testing.T, n *proctest.Node, key string) string {
	t.Helper()
	owner := url.Values{wire.ParamOwnerType: {"user"}, wire.ParamOwnerID: {unicode17 + key}}
	path := fmt.Sprintf("%s/docs/%s?%s", unicodeCollection, url.PathEscape(unicode17+key), owner.Encode())
	body := WriteUnderLoad(t, n, http.MethodDelete, path, nil, key, http.StatusNotFound)
	var problem wire.Problem
	if err := json.Unmarshal([]byte(body), &problem); err != nil {
		t.Fatalf("%v in %s", err, body)
	}
	WantText(t, problem.Detail, fmt.Sprintf(`%+q of user %+[1]q`, unicode17+key))
	return problem.Detail
}

// storeRefusals sends enough refused writes through a node to reach every shard.
func storeRefusals(t *testing.T, n *proctest.Node) {
	t.Helper()
	for range 8 {
		refusedDeletion(t, n, rand.Text())
	}
}

// A restore applies the archived log again, and so words its refusals anew.
func TestUpgradeByRestoringTheArchivedLog(t *testing.T) {
	released := proctest.Released(t)
	t.Parallel()
	folder, config := ScheduledBackups(t)
	old := proctest.Start(t, proctest.Options{
		Nodes: 1,
		Args:  []string{"--config", config, "--tick-interval", "1s"},
		NodeArgs: func(n *proctest.Node) []string {
			n.Binary = released
			return nil
		},
	})
	store := Share{T: t, Folder: folder}
	createUnicodeCollection(old.Nodes[0])
	store.WaitArchived(old, "before") // so the refusal is only in the log, and not in the backup
	want := refusedDeletion(t, old.Nodes[0], "key")
	store.WaitArchived(old, "after")
	old.Nodes[0].Stop()

	restore := func(n *proctest.Node) []string {
		out, err := RunSnipdb(t, "restore", "--from", "file://"+folder, "--node-id", n.ID, "--data-dir", n.Dir)
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return nil
	}
	restored := proctest.Start(t, proctest.Options{Nodes: 1, NodeArgs: restore}).Nodes[0]
	if got := refusedDeletion(t, restored, "key"); got != want {
		t.Errorf("the restored refusal says %s, and the original said %s", got, want)
	}
}

package ingest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
)

func TestSyncWithIDsPerOwner(t *testing.T) {
	t.Parallel()
	base := nodetest.Serve(t)
	f := newFolder(t, base, "synced", t.TempDir())
	f.Write("a.md", "A", "b.md", "B")
	f.Run("2 0 0 0", "--sync", "--owner", "agent/a1", "--ids", "per_owner")
	f.Run("2 0 0 0", "--sync", "--owner", "agent/a2")
	f.Run("2 0 0 0", "--sync")
	f.Write("a.md", "")
	wantText(t, f.Run("0 1 1 0", "--sync", "--owner", "agent/a2", "--dry-run"), "would delete a.md of agent/a2")
	f.Run("0 1 1 0", "--sync", "--owner", "agent/a2")
	nodetest.Holds(t, f.URL(), "", "a.md@=A a.md@a1=A b.md@=B b.md@a1=B b.md@a2=B")

	// Records name their owners, in one file and in several.
	record := func(owner string) string {
		return fmt.Sprintf(`{"id":"p","owner":{"type":"agent","id":%q},"text":%[1]q}`+"\n", owner)
	}
	f = newFolder(t, base, "records", t.TempDir())
	f.Write("x.ndjson", record("a1")+record("a2"), "y.ndjson", record("a3"))
	f.Run("3 0 0 0", "--sync", "--ids", "per_owner")
	f.Write("x.ndjson", record("a2"))
	f.Run("0 2 1 0", "--sync")
	nodetest.Holds(t, f.URL(), "", "p@a2=a2 p@a3=a3")

	// A document that takes several writes.
	f = newFolder(t, base, "large", t.TempDir())
	f.Write("l.txt", strings.Repeat(strings.Repeat("word ", 200)+"\n\n", 2500)+strings.Repeat("z", 5000)+"\n\nEnd")
	nodetest.Request(t, "PUT", f.URL(), `{"ids":"per_owner","analyzer":"none"}`)
	f.Run("1 0 0 0", "--sync", "--owner", "agent/a1")
	f.Run("0 1 0 0", "--sync", "--owner", "agent/a1")
}

// A token for one owner needs no --owner. A sync for a different owner doesn't delete what that token has imported.
func TestSyncWithAnOwnersToken(t *testing.T) {
	t.Parallel()
	f := newFolder(t, nodetest.Serve(t), "tokens", t.TempDir())
	admin := nodetest.NewToken(t, f.Base, "", "admin", "")
	own := nodetest.NewToken(t, f.Base, admin, "write", "a1")
	f.Write("a.md", "A", "b.md", "B")
	f.Run("2 0 0 0", "--sync", "--ids", "per_owner", "--token", own)
	f.Write("a.md", "")
	f.Run("1 0 0 0", "--sync", "--token", admin)
	nodetest.Holds(t, f.URL(), admin, "a.md@a1=A b.md@=B b.md@a1=B")
	f.Run("0 1 1 0", "--sync", "--ids", "per_owner", "--token", own)
	// It is the same folder whether the token or --owner names the owner.
	f.Run("0 1 0 0", "--sync", "--owner", "agent/a1", "--token", own)
	f.Run("0 1 0 0", "--sync", "--owner", "agent/a1", "--token", admin)
	f.Write("c.md", "C")
	f.Run("1 1 0 0", "--sync", "--owner", "agent/a1", "--token", admin)
	f.Write("c.md", "")
	f.Run("0 1 1 0", "--sync", "--token", own)
	nodetest.Holds(t, f.URL(), admin, "b.md@=B b.md@a1=B")
}

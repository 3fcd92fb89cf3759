package backups

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// createTokenAs creates a token with another one, which is "" for the first.
func createTokenAs(n *proctest.Node, as, role string) (token wire.Token) {
	n.Must(http.StatusCreated, http.MethodPost, "/v1/tokens", wire.TokenInput{Role: role}, &token,
		"Authorization", "Bearer "+as)
	return token
}

// wantAccess checks the status of a read with a token at each node.
func wantAccess(nodes []*proctest.Node, token string, status int) {
	for _, n := range nodes {
		n.Must(status, http.MethodGet, "/v1/cluster/members", nil, nil, "Authorization", "Bearer "+token)
	}
}

// The only token is revoked at a node that has just a copy of the tokens. The way back is that of SECURITY.md.
func TestRevokingTheLastAdministratorKeepsAllShardsClosed(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1})
	nodes := []*proctest.Node{c.Nodes[0], c.AddShard("b", 1)[0]}
	last := createTokenAs(nodes[0], "", "admin")
	if code, out := Snipctl(t, nodes[1:], "--token", last.Token, "token", "revoke", last.ID); code != 0 {
		t.Errorf("the exit code is %d: %s", code, out)
	}
	wantAccess(nodes, "", http.StatusUnauthorized)
	wantAccess(nodes, last.Token, http.StatusUnauthorized)
	restart := func(n *proctest.Node, flags ...string) {
		n.Stop()
		n.Start(flags...)
		n.WaitReady()
	}
	for _, n := range nodes {
		restart(n)
	}
	wantAccess(nodes, "", http.StatusUnauthorized)

	root := strings.Repeat("secret", 8)
	rootFile := filepath.Join(t.TempDir(), "root-token")
	if err := os.WriteFile(rootFile, []byte(root), 0o600); err != nil {
		t.Fatal(err)
	}
	restart(nodes[1], "--root-token-file", rootFile)
	next := createTokenAs(nodes[1], root, "admin")
	restart(nodes[1])
	wantAccess(nodes, next.Token, http.StatusOK)

	nodes[0].Stop()
	WantText(t, RunRecover(t, nodes[0]), "These tokens work", next.ID)
}

func TestRevokeNamesTheShardsThatHaveNotConfirmed(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1})
	nodes := []*proctest.Node{c.Nodes[0], c.AddShard("b", 1)[0]}
	admin := createTokenAs(nodes[0], "", "admin")
	leaked := createTokenAs(nodes[0], admin.Token, "read")
	wantAccess(nodes, leaked.Token, http.StatusOK)
	revoke := func(id string) (int, string) {
		return Snipctl(t, nodes[:1], "--token", admin.Token, "token", "revoke", id)
	}

	nodes[1].Signal(syscall.SIGSTOP)
	for range 2 {
		if code, out := revoke(leaked.ID); code == 0 || !strings.Contains(out, "haven't confirmed that: b\n") {
			t.Errorf("with a frozen shard, the exit code is %d: %s", code, out)
		}
	}
	nodes[1].Signal(syscall.SIGCONT)
	proctest.Eventually(t, "a repetition succeeds", func() error {
		if code, out := revoke(leaked.ID); code != 0 {
			return fmt.Errorf("the exit code is %d: %s", code, out)
		}
		return nil
	})
	wantAccess(nodes, leaked.Token, http.StatusUnauthorized)
	if code, out := revoke("aaaaaaaaaaaaaaaa"); code == 0 || !strings.Contains(out, "there is no token") {
		t.Errorf("with a mistyped id, the exit code is %d: %s", code, out)
	}
}

// One shard runs the last release, which must confirm the revocation and stay closed.
func TestRevocationWithTheLastRelease(t *testing.T) {
	BuildPrograms(t)
	released := proctest.Released(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1, NodeArgs: func(n *proctest.Node) []string {
		n.Binary = released
		return nil
	}})
	upgraded := c.Nodes[0]
	nodes := []*proctest.Node{upgraded, c.AddShard("b", 1)[0]}
	last := createTokenAs(upgraded, "", "admin")
	upgraded.Stop()
	upgraded.Binary = ""
	upgraded.Start()
	upgraded.WaitReady()
	wantAccess(nodes, last.Token, http.StatusOK)
	if code, out := Snipctl(t, nodes[:1], "--token", last.Token, "token", "revoke", last.ID); code != 0 {
		t.Errorf("the exit code is %d: %s", code, out)
	}
	wantAccess(nodes, "", http.StatusUnauthorized)
	wantAccess(nodes, last.Token, http.StatusUnauthorized)
}

func TestARestoreOfTwoShardsRevivesNoTokenAndOpensNothing(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	dir := t.TempDir()
	store := filepath.Join(dir, "store")
	config := filepath.Join(dir, "snipdb.yaml")
	if err := os.WriteFile(config, []byte("backup: {to: 'file://"+store+"', log_every: 1s}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	nodes := startBothShards(t, "--config", config)
	BackupTask(t, nodes, store, "create")
	status, err := nodes[0].Status()
	if err != nil {
		t.Fatal(err)
	}
	archive, err := backup.Open(t.Context(), "file://"+store, 0, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	// archivedMoment returns the present once both shards can be restored to it.
	archivedMoment := func() string {
		now := time.Now().UTC().Truncate(time.Millisecond).Add(time.Millisecond)
		proctest.Eventually(t, "the log is archived", func() error {
			for _, shard := range status.Shards {
				if _, err := archive.Find(t.Context(), backup.Target{Cluster: shard.ClusterID, Time: now}); err != nil {
					return err
				}
			}
			return nil
		})
		return now.Format(time.RFC3339Nano)
	}
	beforeTokens := archivedMoment()
	admin := createTokenAs(nodes[0], "", "admin")
	leaked := createTokenAs(nodes[0], admin.Token, "write")
	beforeRevocation := archivedMoment()
	nodes[0].Must(http.StatusNoContent, http.MethodDelete, "/v1/tokens/"+leaked.ID, nil, nil,
		"Authorization", "Bearer "+admin.Token)
	archivedMoment()
	for _, n := range nodes {
		n.Stop()
	}

	for moment, adminGets := range map[string]int{beforeTokens: http.StatusUnauthorized, beforeRevocation: http.StatusOK} {
		dirs := restoreDirs(t, store, "--to-time", moment)
		first := StartNodeOf(t, "r1", "default", dirs[0])
		first.WaitReady()
		restored := []*proctest.Node{first, StartNodeOf(t, "s1", "b", dirs[1], "--join", first.URL)}
		restored[1].WaitReady()
		wantAccess(restored, "", http.StatusUnauthorized)
		wantAccess(restored, leaked.Token, http.StatusUnauthorized)
		wantAccess(restored, admin.Token, adminGets)
	}
}

func TestARestoreWithoutALogListsTheTokens(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	n := StartSingle(t)
	store := "file://" + t.TempDir()
	admin := createTokenAs(n, "", "admin")
	if code, out := Snipctl(t, []*proctest.Node{n}, "--token", admin.Token, "backup", "create", "--to", store); code != 0 {
		t.Fatal(out)
	}
	n.Stop()
	dir := t.TempDir()
	out, err := restoreInProcess(t, "--from", store, "--data-dir", dir, "--node-id", "r1")
	if err != nil {
		t.Fatal(err)
	}
	WantText(t, out, "later revocations of tokens are unknown", "  "+admin.ID+" admin\n")
	restored := StartNodeOf(t, "r1", "default", dir)
	restored.WaitReady()
	wantAccess([]*proctest.Node{restored}, admin.Token, http.StatusOK)
}

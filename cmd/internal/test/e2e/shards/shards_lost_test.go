package shards

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// movingNode is a node in this process that keeps its data and gets new addresses with each start.
type movingNode struct {
	t    *testing.T
	args []string
	base string
	stop func()
}

func startMovingNode(t *testing.T, id string, args ...string) *movingNode {
	t.Helper()
	n := &movingNode{t: t, args: append([]string{"--node-id", id, "--data-dir", t.TempDir(),
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small"}, args...)}
	n.start()
	t.Cleanup(func() { n.stop() })
	return n
}

func (n *movingNode) start() {
	n.t.Helper()
	config, _, err := nodetest.LoadConfig(n.t, "", nil, n.args...)
	if err != nil {
		n.t.Fatal(err)
	}
	base, stop := nodetest.Start(n.t, config, io.Discard)
	n.base, n.stop = base, sync.OnceFunc(func() {
		if err := stop(); err != nil {
			n.t.Error(err)
		}
	})
}

// await repeats a request until it gets a status.
func (n *movingNode) await(status int, token string, r shardRequest) (response *proctest.Answer) {
	n.t.Helper()
	proctest.Eventually(n.t, fmt.Sprintf("%s %s gets %d", r.method, r.path, status), func() (err error) {
		if response, err = sendTo(n.t, n.base, token, r); err == nil && response.Status != status {
			err = fmt.Errorf("%d %s", response.Status, response.Body)
		}
		return err
	})
	return response
}

// startMovingShards starts the shards default and b, and waits until b has its slots.
func startMovingShards(t *testing.T) (first, second *movingNode) {
	t.Helper()
	first = startMovingNode(t, "n1")
	second = startMovingNode(t, "n2", "--shard", "b", "--bootstrap-expect", "1", "--join", first.base)
	proctest.Eventually(t, "shard b has its slots", func() error {
		if s := statusAt(t, first.base); len(s.Shards) != 2 || s.Shards[1].Slots == 0 {
			return ErrNotYet
		}
		return nil
	})
	return first, second
}

// A shard dies without a backup. Clients can read what is left, and the operator gives the shard up.
func TestADeadShardIsGivenUp(t *testing.T) {
	t.Parallel()
	first, second := startMovingShards(t)
	const documents = 40
	for i := range documents {
		nodetest.Request(t, http.MethodPut, fmt.Sprintf("%s%s/d%d", first.base, Docs, i),
			fmt.Sprintf(`{"content":"word","owner":{"type":"agent","id":"a%d"}}`, i))
	}
	left := int(statusAt(t, first.base).Shards[0].Documents)
	second.stop()

	cl, err := client.New([]string{first.base}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	check := func(partial bool, missing ...string) (items []wire.Document) {
		t.Helper()
		page, _, err := cl.ListDocuments(t.Context(), "e2e", client.ListQuery{Partial: partial})
		if err != nil || len(page.Items) != left || !slices.Equal(page.MissingShards, missing) {
			t.Fatalf("the listing: %+v, %v", page, err)
		}
		found, _, err := cl.Search(t.Context(), "e2e", wire.SearchInput{Text: "word", Limit: new(100), Partial: partial})
		if err != nil || len(found.Hits) != left || !slices.Equal(found.MissingShards, missing) {
			t.Fatalf("the search: %+v, %v", found, err)
		}
		sum, err := cl.Export(t.Context(), "e2e", new(bytes.Buffer), client.ExportQuery{Partial: partial})
		if err != nil || sum.Documents != left || !slices.Equal(sum.MissingShards(), missing) {
			t.Fatalf("the export: %+v, %v", sum, err)
		}
		return page.Items
	}
	first.await(http.StatusServiceUnavailable, "", shardRequest{http.MethodGet, Docs, nil})
	check(true, "b")

	_, err = cl.RemoveShard(t.Context(), "b")
	WantText(t, fmt.Sprint(err), "All documents in its 128 of 256 slots would be lost", "--force")
	if _, err := cl.RemoveShard(t.Context(), "b", client.Force()); err != nil {
		t.Fatal(err)
	}
	check(true)
	for _, d := range check(false) {
		first.await(http.StatusOK, "", shardRequest{http.MethodGet, Docs + "/" + d.ID, nil})
	}
	nodetest.Request(t, http.MethodPut, first.base+"/v1/collections/another", `{}`)

	second.start()
	for _, r := range []shardRequest{
		{http.MethodPut, Docs + "/late", map[string]any{"content": "x"}},
		{http.MethodGet, Docs + "?consistency=local", nil},
		{http.MethodGet, "/readyz", nil},
	} {
		response, err := sendTo(t, second.base, "", r)
		if err != nil || response.Status != http.StatusServiceUnavailable {
			t.Fatalf("%s %s at the removed shard: %+v, %v", r.method, r.path, response, err)
		}
		if r.path == "/readyz" {
			WantText(t, string(response.Body), "shard b was removed")
		}
	}
}

// Shard b keeps one of its two voters.
func TestOtherOwnersAreReadWhileAShardHasNoMajority(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1})
	b := c.AddShard("b", 2)
	healthy, remaining := c.Nodes[0], b[0]
	const owners = 12
	for i := range owners {
		healthy.Must(http.StatusCreated, http.MethodPut, fmt.Sprintf("%s/d%d", Docs, i), OwnedBy(i, "word"), nil)
	}
	for i := range 40 { // so many former versions make a search add a filter
		former := OwnedBy(owners, "word word")
		former["metadata"] = map[string]string{"_snipdb_replaced_by": "gone"}
		healthy.Must(http.StatusCreated, http.MethodPut, fmt.Sprintf("%s/former%d", Docs, i), former, nil)
	}
	remaining.Must(http.StatusOK, http.MethodGet, Docs, nil, nil) // it has all writes
	b[1].Kill()

	cl, err := client.New([]string{remaining.URL, healthy.URL}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	search := func(at *proctest.Node, query string, in wire.SearchInput) *proctest.Answer {
		t.Helper()
		response, err := at.Do(t.Context(), http.MethodPost, "/v1/collections/e2e/search"+query, in, wire.HeaderTimeout, "3s")
		if err != nil {
			t.Fatal(err)
		}
		return response
	}
	all := wire.SearchInput{Text: "word"}
	for _, n := range []*proctest.Node{remaining, healthy} {
		WantText(t, string(search(n, "", all).Body), `"no_leader"`, "needs shard b", "consistency=local")
		if response := search(n, "?consistency=local", all); response.Status != http.StatusOK {
			t.Errorf("a local search at %s: %s", n.ID, response.Body)
		}
		n.Must(http.StatusOK, http.MethodPost, "/v1/collections/e2e/recall?consistency=local", struct{}{}, nil)
	}
	served := 0
	for i := range owners {
		owner := wire.Owner{Type: "agent", ID: fmt.Sprint("a", i)}
		if command.Slot("e2e", command.OwnerKey(snippet.Owner(owner))) < 128 {
			continue // b has got the lower half of the slots
		}
		served++
		found, _, err := cl.Search(t.Context(), "e2e", wire.SearchInput{Text: "word"}, client.OwnedBy(&owner))
		if err != nil || len(found.Hits) != 1 {
			t.Errorf("owner %d: %+v, %v", i, found, err)
		}
	}
	if served == 0 {
		t.Error("no owner is in the healthy shard")
	}

	_, out := Snipctl(t, []*proctest.Node{remaining}, "doctor")
	if skipped := regexp.MustCompile(`(?m)^skip +(collections|tokens) .*`).FindString(out); skipped != "" {
		t.Errorf("doctor has waited for a leader: %s", skipped)
	}
}

// The default shard comes back at new addresses, which the other shard's --join doesn't name.
func TestARevocationReachesAShardAfterDefaultHasMoved(t *testing.T) {
	t.Parallel()
	first, second := startMovingShards(t)
	create := func(as, role string) (token wire.Token) {
		response := first.await(http.StatusCreated, as, shardRequest{http.MethodPost, "/v1/tokens", wire.TokenInput{Role: role}})
		if err := response.JSON(&token); err != nil {
			t.Fatal(err)
		}
		return token
	}
	admin := create("", "admin")
	reader := create(admin.Token, "read")
	members := shardRequest{http.MethodGet, "/v1/cluster/members", nil}
	second.await(http.StatusUnauthorized, "", members)
	second.await(http.StatusOK, reader.Token, members)

	first.stop()
	first.start()
	first.await(http.StatusNoContent, admin.Token, shardRequest{http.MethodDelete, "/v1/tokens/" + reader.ID, nil})
	second.await(http.StatusUnauthorized, reader.Token, members)
}

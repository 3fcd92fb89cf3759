package admin

import (
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

// A node with a new disk is ready before it has its vote. If the next node were stopped then, there would be no
// majority.
func TestWaitForVotes_Timed(t *testing.T) {
	testenv.Timed(t)
	status := ctltest.SampleStatus()
	status.Nodes[1].Voter, status.Nodes[1].AwaitsVote = false, true
	asked := 0
	node := ctltest.FakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
		if r.URL.Path == "/readyz" {
			return wire.Ready{Status: "ok", Node: "n1"}
		}
		if asked++; asked == 30 {
			status.Nodes[1].Voter, status.Nodes[1].AwaitsVote = true, false
		}
		return status
	})
	if got := snipctl(t, node, "", "wait", "--timeout", "300ms"); got.Code != cli.ExitUnavailable ||
		!strings.Contains(got.ErrOut, "n2 has no vote yet") {
		t.Errorf("without the vote: %+v", got)
	}
	if got := snipctl(t, node, "", "wait", "--timeout", "20s"); got.Code != cli.ExitOK || asked < 30 {
		t.Errorf("with it: %+v, after %d questions", got, asked)
	}
}

// Without a token, the nodes are running and no amount of waiting helps.
func TestWaitAndDoctorAskForAMissingToken(t *testing.T) {
	node := ctltest.FakeNode(t, "n1", func(w http.ResponseWriter, r *http.Request) any {
		if r.URL.Path == "/readyz" {
			return wire.Ready{Status: "ok", Node: "n1"}
		}
		w.Header().Set("Content-Type", wire.TypeProblem)
		w.WriteHeader(http.StatusUnauthorized)
		return wire.Problem{Status: http.StatusUnauthorized, Code: wire.CodeUnauthorized, Detail: "needs a token"}
	})
	if got := snipctl(t, node, "", "wait", "--timeout", "5s"); got.Code != cli.ExitUnavailable ||
		!strings.Contains(got.ErrOut, "needs a token") || strings.Contains(got.ErrOut, "after 5s") {
		t.Errorf("wait: %+v", got)
	}
	if got := snipctl(t, node, "", "doctor"); !strings.Contains(got.Out, "--token-file") ||
		strings.Contains(got.Out, "Start the nodes") {
		t.Errorf("doctor: %+v", got)
	}
}

// After an upgrade a node is ready while it rebuilds its text indexes, but its searches may miss hits.
func TestWaitForTextIndexes(t *testing.T) {
	for reindexing, want := range []int{cli.ExitOK, cli.ExitUnavailable} {
		status := ctltest.SampleStatus()
		status.Nodes[1].Storage.Reindexing = uint64(reindexing)
		node := ctltest.FakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
			if r.URL.Path == "/readyz" {
				return wire.Ready{Status: "ok", Node: "n1"}
			}
			return status
		})
		timeout := []string{"20s", "300ms"}[reindexing]
		if got := snipctl(t, node, "", "wait", "--timeout", timeout); got.Code != want ||
			want != cli.ExitOK && !strings.Contains(got.ErrOut, "still being rebuilt on n2") {
			t.Errorf("with %d indexes to rebuild: %+v", reindexing, got)
		}
	}
}

func TestWaitForVectorsThatDoNotCome(t *testing.T) {
	for _, c := range []struct {
		name       string
		collection wire.Collection
		timeout    string
		code       int
		text       string
	}{
		{"no embedder", wire.Collection{Snippets: 2}, "1m", cli.ExitFailed,
			"snipctl collection update c --embedder local"},
		{"the client's own vectors", wire.Collection{Snippets: 2, Embedded: 2}, "1m", cli.ExitOK, ""},
		{"refused texts",
			wire.Collection{Embedder: "e", Embedding: &wire.Embedding{Pending: 2, Refused: 2, Error: "bad"}},
			"1m", cli.ExitOK, "2 snippets get no vector, so only their words are found: bad"},
		{"no progress", wire.Collection{Embedder: "e", Embedding: &wire.Embedding{Pending: 2}},
			"300ms", cli.ExitUnavailable, ""},
	} {
		node, _ := ctltest.Server(t, http.StatusOK, c.collection)
		got := snipctl(t, node, "", "wait", "c", "--timeout", c.timeout)
		if got.Code != c.code || !strings.Contains(got.ErrOut, c.text) {
			t.Errorf("%s: %+v", c.name, got)
		}
	}
}

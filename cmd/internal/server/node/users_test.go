package node_test

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/localuser"
	"github.com/snipdb/snipdb/cluster/localuser/usertest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// greetAsNobody sends a node's hello to the Raft port of the node at base, and returns the text of the answer.
func greetAsNobody(t *testing.T, base string) string {
	t.Helper()
	identity := request[wire.Identity](t, "GET", base+"/v1/cluster/identity", "")
	var conn net.Conn
	var err error
	usertest.AsNobody(t, func() { conn, err = net.Dial("tcp", identity.RaftAddr) })
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(proctest.Timeout))
	// The node n9 asks for the group g, so the port refuses it at the latest because it has no such group.
	if _, err := io.WriteString(conn, "snpd\x01\x02\x00\x08\x01g\x00\x02n9\x00\x00"); err != nil {
		t.Fatal(err)
	}
	answer, err := io.ReadAll(conn)
	if err != nil {
		t.Fatal(err)
	}
	return string(answer)
}

func TestAnotherUserNeedsAToken(t *testing.T) {
	t.Parallel()
	if !localuser.Works() {
		t.Skip("this kernel doesn't tell a socket's user")
	}
	first := nodetest.Serve(t)
	second := nodetest.Serve(t, "--node-id", "b1", "--shard", "b", "--bootstrap-expect", "1", "--join", first)
	waitForTwoShards(t, first)
	nodetest.Request(t, "PUT", second+notes+"/docs/a", `{"content":"private"}`)
	for _, base := range []string{first, second} {
		for _, route := range []string{
			"GET " + notes + "/docs/a", "DELETE " + notes, "POST /v1/tokens", "POST /v1/cluster/members", "GET /metrics",
			"GET /collections", "POST /v1/embeddings",
		} {
			method, path, _ := strings.Cut(route, " ")
			status, body := usertest.Send(t, method, base+path, "", "Authorization", "Bearer any-key")
			if status != http.StatusUnauthorized || !strings.Contains(body, "snipctl token create") {
				t.Errorf("%s: %d %s", route, status, body)
			}
		}
		for _, path := range []string{"/livez", "/readyz", "/healthz"} {
			if status, body := usertest.Send(t, "GET", base+path, ""); status != http.StatusOK {
				t.Errorf("%s: %d %s", path, status, body)
			}
		}
	}

	token := nodetest.NewToken(t, first, "", "admin", "")
	for _, base := range []string{first, second} {
		status, body := usertest.Send(t, "GET", base+notes+"/docs/a", "", "Authorization", "Bearer "+token)
		if status != http.StatusOK {
			t.Errorf("with a token: %d %s", status, body)
		}
		if answer := greetAsNobody(t, base); !strings.Contains(answer, "runs as user 65534") {
			t.Errorf("the Raft port answers %q", answer)
		}
	}
}

func TestAnInsecureNodeAdmitsAllUsers(t *testing.T) {
	t.Parallel()
	base := nodetest.Serve(t, "--insecure")
	if status, body := usertest.Send(t, "GET", base+"/v1/collections", ""); status != http.StatusOK {
		t.Errorf("%d %s", status, body)
	}
	if answer := greetAsNobody(t, base); !strings.Contains(answer, "does not run group") {
		t.Errorf("the Raft port answers %q", answer)
	}
}

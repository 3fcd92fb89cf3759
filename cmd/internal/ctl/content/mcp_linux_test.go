package content

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/snipdb/snipdb/cluster/localuser"
	"github.com/snipdb/snipdb/cluster/localuser/usertest"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestMCPServesAnotherUserOnlyWithAToken(t *testing.T) {
	if !localuser.Works() {
		t.Skip("this kernel doesn't tell a socket's user")
	}
	open := ctltest.FakeNode(t, "n1", func(http.ResponseWriter, *http.Request) any { return wire.Document{} })
	secured := ctltest.FakeNode(t, "n1", func(w http.ResponseWriter, r *http.Request) any {
		if r.Header.Get("Authorization") == "Bearer right" {
			return wire.Document{}
		}
		w.Header().Set("Content-Type", wire.TypeProblem)
		w.WriteHeader(http.StatusUnauthorized)
		return wire.Problem{Code: wire.CodeUnauthorized, Detail: "wrong token"}
	})
	for _, tt := range []struct {
		name, node, flags, token string
		status                   int
		text                     string
	}{
		{"no token", open, "", "", http.StatusUnauthorized, "runs as user 65534"},
		{"a key that the nodes ignore", open, "", "any", http.StatusUnauthorized, "runs as user 65534"},
		{"insecure", open, "--insecure", "", http.StatusOK, "remember"},
		{"a right token", secured, "", "right", http.StatusOK, "remember"},
		{"a wrong token", secured, "", "wrong", http.StatusUnauthorized, "wrong token"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			output, errOut := io.Pipe()
			args := strings.Fields("--endpoints " + tt.node + " mcp --listen 127.0.0.1:0 " + tt.flags)
			var running sync.WaitGroup
			t.Cleanup(running.Wait)
			running.Go(func() {
				defer errOut.Close()
				program.Run(t.Context(), args, strings.NewReader(""), io.Discard, errOut)
			})
			line, err := bufio.NewReader(output).ReadString('\n')
			if err != nil {
				t.Fatal(err)
			}
			running.Go(func() { _, _ = io.Copy(io.Discard, output) })

			url := strings.TrimPrefix(strings.TrimSpace(line), "serving ")
			status, body := usertest.Send(t, "POST", url, `{"jsonrpc":"2.0","id":1,"method":"tools/list"}`,
				"Accept", "application/json, text/event-stream", "Authorization", "Bearer "+tt.token)
			if status != tt.status || !strings.Contains(body, tt.text) {
				t.Errorf("%d %.300s", status, body)
			}
		})
	}
}

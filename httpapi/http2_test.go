package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// With HTTP/2, a passed deadline ends a request even if nobody reads or writes, and all requests of a
// client share a connection. If the node itself delays two imports for longer than a client may pause, they
// must not time out, and other writes must not be blocked.
func TestSlowImportsOverHTTP2(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for seconds")
	}
	const lines, idle = 500, time.Second
	var body strings.Builder // larger than all buffers
	for i := range lines {
		fmt.Fprintf(&body, "{\"id\":\"d%d\",\"content\":%q}\n", i, strings.Repeat("x", 2000))
	}
	secure := http2(t)
	n := startNode(t, func(o *settings) {
		secure(o)
		o.ImportWindow = 2 // one for each
		o.ImportIdle = idle
	})
	holding, release := make(chan struct{}, 2), make(chan struct{})
	n.onPropose = func(_ context.Context, c *command.Command) error {
		if c.GetMutation().GetPutDocument().GetId() == "d0" {
			holding <- struct{}{}
			<-release
		}
		return nil
	}
	var imports sync.WaitGroup
	for _, query := range []string{"", "?results=errors"} {
		imports.Go(func() {
			request, err := http.NewRequest(http.MethodPost, n.url+"/v1/collections/c/import"+query,
				strings.NewReader(body.String()))
			if err != nil {
				t.Error(err)
				return
			}
			request.Header.Set("Content-Type", wire.TypeNDJSON)
			response, err := n.client.Do(request)
			if err != nil {
				t.Errorf("import%s: %v", query, err)
				return
			}
			defer func() { _ = response.Body.Close() }()
			if response.ProtoMajor != 2 {
				t.Errorf("import%s: %s", query, response.Proto)
			}
			answer, err := io.ReadAll(response.Body)
			if err != nil || !strings.Contains(string(answer), fmt.Sprintf(`"applied":%d`, lines)) {
				t.Errorf("import%s: %v; the answer ends with %s", query, err, answer[max(0, len(answer)-300):])
			}
		})
	}
	<-holding
	<-holding
	held := time.After(idle * 3 / 2)
	n.want(t, http.StatusCreated, nil, http.MethodPut, "/v1/collections/c/docs/other", `{"content":"x"}`)
	<-held
	close(release)
	imports.Wait()
	n.want(t, http.StatusOK, nil, http.MethodPut, "/v1/collections/c/docs/other", `{"content":"y"}`)
	if opened := n.server.transport.Connections(); opened != 1 {
		t.Errorf("the client needed %d connections", opened)
	}
}

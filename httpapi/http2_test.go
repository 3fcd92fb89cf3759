package httpapi

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	h2 "golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

// With HTTP/2, a passed deadline ends a request even if nobody reads or writes, and all requests of a
// client share a connection. If the node itself delays two imports for longer than a client may pause, they
// must not time out, and other writes must not be blocked.
func TestSlowImportsOverHTTP2_Timed(t *testing.T) {
	testenv.Timed(t)
	const lines, idle = 500, time.Second
	var body strings.Builder // larger than all buffers
	for i := range lines {
		fmt.Fprintf(&body, "{\"id\":\"d%d\",\"content\":%q}\n", i, strings.Repeat("x", 2000))
	}
	secure := http2(t)
	n := startNode(t, func(o *settings) {
		secure(o)
		o.Import.Window = 2 // one for each
		o.Import.Idle = idle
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

// curl 7.88 may drop the text of an error if the stream is reset while it sends. So the client gets to end its body.
func TestARefusedRequestMayEndItsBodyOverHTTP2(t *testing.T) {
	n := startNode(t, http2(t))
	config := n.client.Transport.(*http.Transport).TLSClientConfig.Clone()
	config.NextProtos = []string{"h2"}
	host := strings.TrimPrefix(n.url, "https://")
	conn, err := tls.Dial("tcp", host, config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var header bytes.Buffer
	encoder := hpack.NewEncoder(&header)
	for _, field := range [][2]string{
		{":method", "POST"}, {":scheme", "https"}, {":authority", host}, {":path", "/v1/collections/c/batch"},
		{"content-type", "image/png"},
	} {
		_ = encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]}) // a buffer doesn't fail
	}
	frames := h2.NewFramer(conn, conn)
	_, err = io.WriteString(conn, h2.ClientPreface)
	err = errors.Join(err, conn.SetDeadline(time.Now().Add(time.Minute)), frames.WriteSettings(),
		frames.WriteHeaders(h2.HeadersFrameParam{StreamID: 1, BlockFragment: header.Bytes(), EndHeaders: true}))
	for err == nil {
		var frame h2.Frame
		frame, err = frames.ReadFrame()
		data, isData := frame.(*h2.DataFrame)
		switch {
		case !isData:
		case data.StreamEnded() && len(data.Data()) > 0:
			t.Fatalf("the stream ends together with the error: %s", data.Data())
		case data.StreamEnded():
			return
		default:
			err = frames.WriteData(1, true, nil)
		}
	}
	t.Error(err)
}

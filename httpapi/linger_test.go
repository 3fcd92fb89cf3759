package httpapi

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// sendAllThenRead sends the whole body before it reads the answer, as Python's urllib and requests do.
func (n *node) sendAllThenRead(t *testing.T, method, path, contentType string, size int, chunked bool) (
	*http.Response, error,
) {
	t.Helper()
	length := size
	if chunked {
		length = -1
	}
	conn := n.startRequest(t, method, path, contentType, length)
	piece := bytes.Repeat([]byte(" "), 64<<10)
	for sent := 0; sent < size; sent += len(piece) {
		// The server wouldn't read bytes beyond the Content-Length, and closing with unread bytes resets the
		// connection.
		piece = piece[:min(len(piece), size-sent)]
		var err error
		if chunked {
			_, err = fmt.Fprintf(conn, "%x\r\n%s\r\n", len(piece), piece)
		} else {
			_, err = conn.Write(piece)
		}
		if err != nil {
			return nil, fmt.Errorf("after %d bytes: %w", sent, err)
		}
	}
	if chunked {
		if _, err := io.WriteString(conn, "0\r\n\r\n"); err != nil {
			return nil, err
		}
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return nil, err
	}
	_, err = io.ReadAll(resp.Body)
	return resp, err
}

// If a request is refused before its body was read, the client still gets the answer, not a connection reset.
func TestClientThatReadsAfterSendingGetsTheRefusal(t *testing.T) {
	leader, follower := startPair(t, func(o *settings) { o.BodyMemory = 2 * maxCommandBody }) // so that it is the limit
	const doc, size = "/v1/collections/c/docs/d", maxCommandBody + 1
	for _, n := range []*node{leader, follower} {
		for name, tc := range map[string]struct {
			method, path, contentType string
			chunked                   bool
			status                    int
		}{
			"too large":            {"PUT", doc, wire.TypeJSON, false, 413},
			"too large, in chunks": {"PUT", doc, wire.TypeJSON, true, 413},
			"an admin route":       {"POST", "/v1/cluster/members", wire.TypeJSON, false, 413},
			"another type":         {"PUT", doc, "text/plain", false, 415},
			"no route":             {"POST", "/v1/nothing", wire.TypeJSON, false, 404},
			"a read with a body":   {"GET", doc, wire.TypeJSON, false, 400},
			"an unknown parameter": {"POST", "/v1/collections/c/import?x=1", wire.TypeNDJSON, true, 400},
		} {
			resp, err := n.sendAllThenRead(t, tc.method, tc.path, tc.contentType, size, tc.chunked)
			if err != nil {
				t.Errorf("%s: %v", name, err)
			} else if resp.StatusCode != tc.status {
				t.Errorf("%s: status %d, want %d", name, resp.StatusCode, tc.status)
			}
		}
	}
	const redirected = "/v1/collections/c/import?redirect=true"
	resp, err := follower.sendAllThenRead(t, "POST", redirected, wire.TypeNDJSON, size, true)
	if err != nil || resp.StatusCode != http.StatusTemporaryRedirect || !resp.Close {
		t.Errorf("a chunked import that is redirected: %v, %v", resp, err)
	}
	leader.onAdmit = func(int64, bool) error { return &contract.OverloadError{Reason: contract.QueueFull} }
	for n, status := range map[*node]int{leader: 503, follower: 400} { // a follower reads the body first
		for _, size := range []int{3 << 20, size} {
			resp, err := n.sendAllThenRead(t, "POST", "/v1/collections/c/import", wire.TypeNDJSON, size, false)
			if err != nil || resp.StatusCode != 503 {
				t.Errorf("an import of %d bytes, refused: %v, %v", size, resp, err)
			}
		}
		resp, err := n.sendAllThenRead(t, "PUT", doc, wire.TypeJSON, 3<<20, false)
		if err != nil || resp.StatusCode != status {
			t.Errorf("a write that is refused: %v, %v", resp, err)
		}
	}
}

// Some clients send even an empty body in chunks. Only a body that is left unread costs the connection.
func TestAChunkedBodyThatWasReadKeepsItsConnection(t *testing.T) {
	leader, _ := startPair(t, nil)
	for _, row := range []struct {
		method string
		size   int
	}{{"PUT", 1}, {"DELETE", 0}, {"GET", 0}} {
		resp, err := leader.sendAllThenRead(t, row.method, "/v1/collections/c/docs/d", wire.TypeJSON, row.size, true)
		if err != nil || resp.Close {
			t.Errorf("%s: %v, %v", row.method, resp, err)
		}
	}
}

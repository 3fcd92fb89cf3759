package httpapi

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// importPeer has the HTTP version and the headers with which a client or a proxy sends an import.
type importPeer struct{ version, header string }

var defaultNginx = importPeer{version: "1.0"}

// begin sends the header of an import with a body of that size, and the first part of the body.
func (p importPeer) begin(t *testing.T, n *node, size int, first string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(n.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	_, err = fmt.Fprintf(conn, "POST /v1/collections/c/import HTTP/%s\r\nHost: localhost\r\n%s"+
		"Content-Type: %s\r\nContent-Length: %d\r\n\r\n%s", p.version, p.header, wire.TypeNDJSON, size, first)
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

func importResponse(t *testing.T, conn net.Conn) *bufio.Reader {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	return bufio.NewReader(resp.Body)
}

var importPeers = map[string]importPeer{
	"a client":            {version: "1.1"},
	"nginx with HTTP/1.1": {version: "1.1", header: "Connection: close\r\n"},
	"a proxy's header":    {version: "1.1", header: "X-Forwarded-For: 192.0.2.1\r\n"},
}

func TestImportAnswersOnlyAfterItsBody(t *testing.T) {
	check := func(name string, peer importPeer, hold time.Duration) {
		n := startNode(t, func(o *settings) { o.Import.Hold = hold })
		half := importBody(50)
		conn := peer.begin(t, n, 2*len(half), half)
		waitFor(t, "the first half", func() bool { return n.lines("applied") == 50 })
		_ = conn.SetReadDeadline(time.Now().Add(20 * time.Millisecond))
		if got, _ := conn.Read(make([]byte, 1)); got > 0 {
			t.Fatalf("%s: the response has begun, so nginx would send no more", name)
		}
		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		_, _ = io.WriteString(conn, half)
		if results := answersOf(t, importResponse(t, conn)); len(results) != 101 || results[100].Applied != 100 {
			t.Errorf("%s: %+v", name, results)
		}
	}
	check("nginx by default", defaultNginx, time.Nanosecond)
	for name, peer := range importPeers {
		check(name, peer, time.Hour)
	}
}

func TestImportOfAKnownLengthAnswersAClientThatWaits(t *testing.T) {
	n := startNode(t, func(o *settings) { o.Import.Hold = time.Millisecond })
	line := importBody(1)
	for name, peer := range importPeers {
		conn := peer.begin(t, n, 2*len(line), line)
		response := importResponse(t, conn)
		if _, err := response.ReadString('\n'); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		_, _ = io.WriteString(conn, line)
		if last := wantAnswers(t, answersOf(t, response), "2:200"); last.Applied != 2 {
			t.Errorf("%s: %+v", name, last)
		}
	}
}

// The clients give up an import without progress, so results must not wait for the later lines to be written.
func TestSlowImportShowsProgressBehindAProxy(t *testing.T) {
	n := startNode(t, func(o *settings) {
		o.Import.Window = 2
		o.Import.WindowBytes = 1 << 19 // less than the body, as on a small node
	})
	n.proposeInOrder(map[string]func() (bool, error){"d1": func() (bool, error) { return false, nil }})
	body := importBody(10) + strings.Repeat("\n", 1<<20)
	conn := defaultNginx.begin(t, n, len(body), body)
	first, err := importResponse(t, conn).ReadString('\n')
	if err != nil || !strings.Contains(first, `"d0"`) || n.lines("unknown") > 0 {
		t.Errorf("%q, %v, after %d lines have timed out", first, err, n.lines("unknown"))
	}
}

func TestImportWithTooManyResultsToHoldSaysWhatToDo(t *testing.T) {
	n := startNode(t, func(o *settings) {
		o.Import.WindowBytes = 1000
		o.Import.Stall = 200 * time.Millisecond
	})
	conn := defaultNginx.begin(t, n, 1<<20, importBody(50))
	results := answersOf(t, importResponse(t, conn))
	last := results[len(results)-1]
	if last.LastLine != len(results)-1 || !strings.Contains(last.Detail, "results=errors") {
		t.Errorf("after %d lines: %+v", len(results), last)
	}
}

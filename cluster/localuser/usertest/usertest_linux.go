// Package usertest lets a test connect to its own servers as another user of the machine.
package usertest

import (
	"context"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// Nobody is the other user's id.
const Nobody = 65534

// AsNobody calls f, and the sockets that f's goroutine opens belong to Nobody. It skips the test unless root runs it.
func AsNobody(t *testing.T, f func()) {
	t.Helper()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	// A new socket belongs to the thread's user for file access.
	_ = unix.Setfsuid(Nobody)
	defer func() { _ = unix.Setfsuid(os.Geteuid()) }()
	if current, _ := unix.SetfsuidRetUid(-1); current != Nobody || os.Geteuid() != 0 {
		t.Skip("only root can act as another user")
	}
	f()
}

// Send sends a request with a JSON body as Nobody, and returns the response. header has pairs of name and value.
func Send(t *testing.T, method, url, body string, header ...string) (status int, responseBody string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Close = true
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	var conn net.Conn
	AsNobody(t, func() { conn, err = net.Dial("tcp", r.URL.Host) })
	if err != nil {
		t.Fatal(err)
	}
	dial := func(context.Context, string, string) (net.Conn, error) { return conn, nil }
	transport := http.Transport{DialContext: dial}
	response, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(text)
}

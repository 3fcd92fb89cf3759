package transport

import (
	"crypto/tls"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// net/http refuses a header above Server.MaxHeaderBytes by itself, with a 431 in plain text. For the API to explain
// the refusal instead, net/http must read far more than the API accepts. It does that before authentication, so only a
// few HTTP/1 connections at a time may read a long header. HTTP/2 connections are exempt: their headers can't be told
// from other frames here, and each may buffer http2ConnectionBuffer anyway.
const (
	// maxHeaderRead is what net/http reads. The longest filter takes 1.5 MiB if each of its bytes is escaped.
	maxHeaderRead = 2 << 20
	// LongHeaderBytes is how much of a header a connection may read without a slot. It is more than
	// wire.MaxQueryBytes with ordinary fields and a TLS handshake.
	LongHeaderBytes = 96 << 10
	// LongHeaderSlots bounds the connections that hold a long header.
	LongHeaderSlots = 16
	// MaxFieldBytes bounds the header fields of a request together.
	MaxFieldBytes = 68 << 10
)

// CheckHeaderSize refuses a query or header fields that are too long.
func CheckHeaderSize(r *http.Request) error {
	if n := len(r.URL.RawQuery); n > wire.MaxQueryBytes {
		return apierr.New(wire.CodeQueryTooLong, "", "the query has %d bytes, at most %d are allowed; send ids and "+
			`filters in a JSON body, as in {"ids": [...]} or {"filter": {...}}, with POST to `+
			"/v1/collections/NAME/list, /count, /export, /patch or /delete", n, wire.MaxQueryBytes)
	}
	n := 0
	for name, values := range r.Header {
		for _, value := range values {
			n += len(name) + len(value)
		}
	}
	if n > MaxFieldBytes {
		return apierr.New(wire.CodeInvalidParameter, "",
			"the header fields have %d bytes, at most %d are allowed", n, MaxFieldBytes)
	}
	return nil
}

// headerListener wraps its connections in a coalescingConn, and that in a headerConn.
type headerListener struct {
	net.Listener
	slots chan struct{} // a semaphore
}

func (l headerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &headerConn{Conn: &coalescingConn{Conn: conn}, slots: l.slots}, nil
}

// headerConn is a connection that waits for a slot before it reads more than LongHeaderBytes of a header. It holds the
// slot until the request has ended.
type headerConn struct {
	net.Conn
	slots chan struct{}

	inHeader atomic.Bool
	read     atomic.Int64 // bytes of the current header
	hasSlot  atomic.Bool
}

func (c *headerConn) Read(p []byte) (int, error) {
	if !c.inHeader.Load() {
		return c.Conn.Read(p)
	}
	if c.read.Load() > LongHeaderBytes && !c.hasSlot.Load() {
		select {
		case c.slots <- struct{}{}:
			c.hasSlot.Store(true)
		case <-time.After(readHeaderTimeout):
			return 0, os.ErrDeadlineExceeded
		}
	}
	n, err := c.Conn.Read(p)
	c.read.Add(int64(n))
	return n, err
}

// trackHeader tells a headerConn of a change of its state. net/http reports StateActive after it has read a header.
func trackHeader(conn net.Conn, state http.ConnState) {
	inHeader := state == http.StateNew || state == http.StateIdle
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
		if state == http.StateIdle && secure.ConnectionState().NegotiatedProtocol == "h2" {
			inHeader = false
		}
	}
	c, ok := conn.(*headerConn)
	if !ok {
		return
	}
	c.read.Store(0)
	c.inHeader.Store(inHeader)
	if state != http.StateActive && c.hasSlot.Swap(false) {
		<-c.slots
	}
}

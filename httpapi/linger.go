package httpapi

import (
	"io"
	"net/http"
	"time"
)

// Many clients, for example Python's urllib and requests, send their whole body
// before they read the response. Closing a connection with unread bytes resets it, and
// such a client would never see the response. So the rest of the body is read and
// thrown away, within these bounds.
const (
	lingerTime  = 30 * time.Second
	lingerBytes = 256 << 20
	// lingerPiece must arrive within lingerIdle.
	lingerPiece = 8 << 10
	lingerIdle  = time.Second
)

// linger reads the rest of the body after the response. By then the request holds only
// its connection.
func (x *exchange) linger() {
	r := x.sent
	if x.bodyRead || r.ContentLength == 0 || r.ProtoMajor > 1 {
		return
	}
	// Before net/http sends the header it reads up to 256 KiB itself. If that was all,
	// the connection is reused, and the body is closed here.
	x.g.Writer.Flush()
	control := http.NewResponseController(x.g.Writer)
	end := time.Now().Add(lingerTime)
	for read := int64(0); read < lingerBytes && time.Now().Before(end) && !x.s.isStopping(); {
		_ = control.SetReadDeadline(time.Now().Add(lingerIdle))
		n, err := io.CopyN(io.Discard, r.Body, lingerPiece)
		if err != nil {
			return
		}
		read += n
	}
}

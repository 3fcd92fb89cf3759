package transport

import (
	"bytes"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// A half-duplex proxy, such as nginx, stops sending a request as soon as the response begins. A full-duplex client may
// do the opposite, and send no more until it has a response. HTTP/1 doesn't say which of them the peer is, so the
// response to a streamed request is held back until its body has arrived, or the peer seems to wait for it.

// Hold says how long a response is held back while the request's body is still arriving.
type Hold int

const (
	// HoldNothing begins the response at once.
	HoldNothing Hold = iota
	// HoldBriefly begins the response when the waits for the peer add up to the delay given to NewHeldBody, and at the
	// latest after maxDelays times that delay.
	HoldBriefly
	// HoldUntilPause begins the response when nothing has arrived for the length of the delay.
	HoldUntilPause
	// HoldUntilEnd begins the response only when the body has ended.
	HoldUntilEnd
)

// maxDelays keeps HoldBriefly below the 30 seconds for which the Go client waits for a result.
const maxDelays = 10

var proxyHeaders = []string{"Forwarded", "Via", "X-Forwarded-For", "X-Real-Ip"}

// HoldFor chooses the Hold for a request. summaryOnly says that the client expects no results while it sends.
func HoldFor(r *http.Request, summaryOnly bool) Hold {
	has := func(name string) bool { return r.Header.Get(name) != "" }
	proxied := r.Close || slices.ContainsFunc(proxyHeaders, has)
	complete := r.ContentLength >= 0 // the sender has the whole body already
	// A client that sends a timeout, as the Go client does, gives up if no results arrive, so its response can't be
	// held for long. If the early response stalls a proxy, that client resumes the import.
	patient := !has(wire.HeaderTimeout)
	switch {
	case r.ProtoMajor > 1: // always full duplex
		return HoldNothing
	case r.ProtoMinor == 0: // nginx's default before 1.29.7
		return HoldUntilEnd
	case !proxied && !complete:
		return HoldNothing
	case summaryOnly, proxied && complete:
		return HoldUntilPause
	case complete && patient: // nginx's default since 1.29.7; its headers look like a direct client's
		return HoldUntilPause
	}
	return HoldBriefly
}

// HeldBody reads the body of a request whose response is held back.
type HeldBody struct {
	source  io.Reader
	hold    Hold
	delay   time.Duration // how long the next read may wait
	release func()
	timer   *time.Timer // set only for HoldBriefly

	// ahead has the pieces that were read ahead. It is closed after the last piece. Only then may Read use aheadErr.
	ahead    chan []byte
	aheadErr error
	piece    []byte // the unread rest of the current piece
}

// A piece that is read ahead has at most largePiece bytes. The channel is sized for pieces of smallPiece bytes, a
// little less than a TCP segment. If the pieces are smaller on average, the channel fills, and reading ahead waits for
// Read.
const (
	smallPiece = 1 << 10
	largePiece = 64 << 10
)

// NewHeldBody returns a reader of source that calls release when the response should begin, maybe more than once.
//
// It reads up to readAhead bytes in the background. A body of that size therefore ends at the speed of the network,
// and the client sees progress even if a rate limit slows down the caller. The caller must call Wait.
func NewHeldBody(source io.Reader, hold Hold, delay time.Duration, readAhead int64, release func()) *HeldBody {
	b := &HeldBody{source: source, hold: hold, delay: delay, release: release}
	if hold == HoldNothing {
		release()
		readAhead = 0
	}
	if hold == HoldBriefly {
		b.timer = time.AfterFunc(maxDelays*delay, release)
	}
	b.ahead = make(chan []byte, readAhead/smallPiece)
	go b.readAhead(readAhead)
	return b
}

func (b *HeldBody) readAhead(limit int64) {
	defer close(b.ahead)
	buffer := make([]byte, min(limit, largePiece))
	for limit > 0 && b.aheadErr == nil {
		var n int
		n, b.aheadErr = b.readSource(buffer)
		limit -= int64(n)
		b.ahead <- bytes.Clone(buffer[:n])
	}
}

func (b *HeldBody) readSource(p []byte) (int, error) {
	if b.hold == HoldBriefly || b.hold == HoldUntilPause {
		pause := time.AfterFunc(b.delay, b.release)
		defer pause.Stop()
	}
	start := time.Now()
	n, err := b.source.Read(p)
	if b.hold == HoldBriefly {
		b.delay -= time.Since(start)
	}
	if err != nil || b.delay < 0 {
		b.release()
	}
	return n, err
}

func (b *HeldBody) Read(p []byte) (int, error) {
	for more := true; more && len(b.piece) == 0; {
		b.piece, more = <-b.ahead
	}
	if len(b.piece) > 0 {
		n := copy(p, b.piece)
		b.piece = b.piece[n:]
		return n, nil
	}
	if b.aheadErr != nil {
		return 0, b.aheadErr
	}
	return b.readSource(p)
}

// Wait drops what was read ahead, and returns when the source is no longer in use.
func (b *HeldBody) Wait() {
	if b.timer != nil {
		b.timer.Stop()
	}
	for range b.ahead {
	}
}

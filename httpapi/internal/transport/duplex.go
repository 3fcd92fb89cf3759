package transport

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
)

// StreamReader gives the client a new deadline for each read. At the end of
// the body the deadline is taken away, because net/http would take it for the
// end of the request while the last lines are still in flight.
//
// A read that fails makes net/http cancel the request and forget the body. So
// a read that waits is left waiting when an import ends early, until all is
// answered, and what the import does has a context of its own (Detach).
type StreamReader struct {
	request *http.Request
	// sent has the same body, and there it is still packed.
	sent    *http.Request
	control *http.ResponseController
	idle    time.Duration
	stopped func() bool
	// gone is called when the client goes away after its whole body was read.
	gone func()
	// mu makes "not stopped, so a new deadline" one step: otherwise a reader
	// could overwrite the deadline by which its wait is to end.
	mu sync.Mutex
	// answered says that the last response is written, or the client gone.
	answered bool
	// over says that there is no more to read: the body has ended, or a read has
	// failed. Only who reads, or who waited for the reader, looks at it.
	over bool
	// first is what Ask has read.
	first []byte
}

// Detach returns the context of an import. The request's own ends at the
// first failed read, and then the responses of the lines under way would be lost,
// and their proposals cut off. Until the end of the body its reader sees that a
// client is gone, and who writes to it; only behind that does the
// request's context say so.
func Detach(
	r, sent *http.Request, control *http.ResponseController, idle time.Duration, stopped func() bool,
) (context.Context, context.CancelFunc, *StreamReader) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	return ctx, cancel, &StreamReader{
		request: r,
		sent:    sent,
		control: control,
		idle:    idle,
		stopped: stopped,
		gone:    cancel,
	}
}

// Ask reads the first byte of a body that the client holds back until it is
// asked for (RFC 9110 section 10.1.1): the server asks when the body is read,
// and after the response has begun it would be too late. An error comes again.
func (d *StreamReader) Ask(expect string) {
	if expect == "" {
		return
	}
	one := make([]byte, 1)
	n, _ := d.Read(one)
	d.first = one[:n]
}

func (d *StreamReader) Read(p []byte) (int, error) {
	if len(d.first) > 0 {
		n := copy(p, d.first)
		d.first = d.first[n:]
		return n, nil
	}
	d.mu.Lock()
	if d.stopped() {
		d.mu.Unlock()
		return 0, io.EOF
	}
	_ = d.control.SetReadDeadline(time.Now().Add(d.idle))
	d.mu.Unlock()
	n, err := d.request.Body.Read(p)
	d.rest()
	known := d.over
	d.over = err != nil
	if !errors.Is(err, io.EOF) {
		return n, err
	}
	if !known {
		_ = d.control.SetReadDeadline(time.Time{})
		context.AfterFunc(d.request.Context(), d.gone)
	}
	return n, err
}

// rest takes the deadline away in HTTP/2, where it would close the body while nobody
// reads, because the lines wait for the node.
func (d *StreamReader) rest() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.request.ProtoMajor > 1 && !d.answered {
		_ = d.control.SetReadDeadline(time.Time{})
	}
}

// Discard reads on behind the end of an import whose body has not ended, while
// the last responses are written: a client that sends everything before it reads
// would never come to them. What is left after the responses is for Linger.
func (d *StreamReader) Discard() {
	for read := int64(0); read < lingerBytes && !d.over && d.expect(); {
		n, err := io.CopyN(io.Discard, d.sent.Body, lingerPiece)
		read += n
		d.over = err != nil
	}
}

// expect gives the next read of Discard its time, unless all is answered.
func (d *StreamReader) expect() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.answered {
		_ = d.control.SetReadDeadline(time.Now().Add(d.idle))
	}
	return !d.answered
}

// Finish ends the reading, which must be stopped already: soon if all is
// answered, and at once if the client is gone.
func (d *StreamReader) Finish(answered bool) {
	deadline := time.Unix(1, 0)
	if answered {
		deadline = time.Now().Add(lingerIdle)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.answered = true
	_ = d.control.SetReadDeadline(deadline)
}

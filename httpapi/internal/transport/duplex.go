package transport

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
)

// StreamReader reads the body of an import, and gives the client a new deadline for each read. It clears the deadline
// at the end of the body. Otherwise net/http would cancel the request when it passes, while the last lines are still in
// flight.
//
// A failed read makes net/http cancel the request and drop the body. So if an import ends early, a blocked read is not
// interrupted until all results are written, and the import runs in a context of its own (Detach).
type StreamReader struct {
	request *http.Request
	// sent is the request as net/http has it, whose body may still be compressed.
	sent    *http.Request
	control *http.ResponseController
	idle    time.Duration
	stopped func() bool
	// gone is called when the client goes away after its whole body was read.
	gone func()
	// mu guards idle, blocked and answered. It also makes it one step to check for the end and set a new deadline.
	// Otherwise a reader could overwrite the deadline with which Finish interrupts it.
	mu sync.Mutex
	// blocked is set while Read waits for the request's body.
	blocked bool
	// answered is set when the last result is written, or the client is gone.
	answered bool
	// over is set when there is no more to read: the body has ended, or a read has failed. Only the reading goroutine
	// uses it.
	over bool
	// first is what Ask has read.
	first []byte
}

// Detach returns the context of an import, and the reader of its body. The request's own context ends at the first
// failed read, which would cancel the proposals of the lines in flight and lose their results.
//
// While the body lasts, a failed read or write shows that the client is gone. After its end, only the request's context
// shows that, so from then on it cancels the import's.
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

// Ask reads the first byte of the body if the client waits for "100 Continue" (RFC 9110 section 10.1.1). net/http sends
// that at the first read, but not once the response has begun. An error is ignored, because the next read repeats it.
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
	d.blocked = true
	d.mu.Unlock()
	n, err := d.request.Body.Read(p)
	d.rest()
	wasOver := d.over
	d.over = err != nil
	if !errors.Is(err, io.EOF) {
		return n, err
	}
	if !wasOver {
		_ = d.control.SetReadDeadline(time.Time{})
		context.AfterFunc(d.request.Context(), d.gone)
	}
	return n, err
}

// Idle returns how long a read may wait.
func (d *StreamReader) Idle() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.idle
}

// ShortenIdle lowers the time that a read may wait. It also applies to a read that is already waiting.
func (d *StreamReader) ShortenIdle(idle time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.idle = min(d.idle, idle)
	if d.blocked {
		_ = d.control.SetReadDeadline(time.Now().Add(d.idle))
	}
}

// rest is called after each read. In HTTP/2 it clears the read deadline, because an expired deadline closes the body
// even if no read is in progress. Such pauses between reads occur whenever an import's lines wait for the node.
func (d *StreamReader) rest() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.blocked = false
	if d.request.ProtoMajor > 1 && !d.answered {
		_ = d.control.SetReadDeadline(time.Time{})
	}
}

// Discard reads and drops the body of an import that has ended early, while the last results are written. Otherwise a
// client that sends everything before it reads would never get to them. Linger reads what is left afterwards.
func (d *StreamReader) Discard() {
	for read := int64(0); read < lingerBytes && !d.over && d.expect(); {
		n, err := io.CopyN(io.Discard, d.sent.Body, lingerPiece)
		read += n
		d.over = err != nil
	}
}

// expect sets the deadline for the next read of Discard. It returns false once all results are written.
func (d *StreamReader) expect() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.answered {
		_ = d.control.SetReadDeadline(time.Now().Add(d.idle))
	}
	return !d.answered
}

// Finish interrupts a blocked read by its deadline: soon if all results are written (answered), and at once if the
// client is gone. The import must have stopped already.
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

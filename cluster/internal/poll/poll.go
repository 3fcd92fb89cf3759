// Package poll provides the timeout for short requests between nodes. Such a request must give up quickly on a node
// that doesn't respond, but allow enough time to connect to a distant node.
package poll

import (
	"context"
	"net/http/httptrace"
	"sync"
	"time"
)

// setupTrips is how many round trips a new connection takes before its first request: one each for TCP, TLS and the
// handshake between nodes.
const setupTrips = 3

// WithTimeout is like context.WithTimeout, but adds the time that it takes to set up a new connection. It takes the
// round trip time from TCP's handshake. So a node that is 300 ms away gets 900 ms more, while a near node that is
// frozen and a node that has vanished get nothing.
//
// When the time is up, the context's cause is context.DeadlineExceeded.
func WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	start := time.Now()
	ctx, release := context.WithTimeout(ctx, (1+setupTrips)*timeout)
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })

	var mu sync.Mutex // with several connections, the slowest one sets the timer last
	trace := &httptrace.ClientTrace{ConnectDone: func(_, _ string, err error) {
		mu.Lock()
		defer mu.Unlock()
		if err == nil && timer.Stop() {
			roundTrip := time.Since(start)
			timer.Reset(timeout + (setupTrips-1)*roundTrip)
		}
	}}
	return httptrace.WithClientTrace(ctx, trace), func() {
		timer.Stop()
		release()
	}
}

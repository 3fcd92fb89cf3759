package transport

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// slowSource is an endless body. Its value is how long each read takes.
type slowSource time.Duration

func (s slowSource) Read(p []byte) (int, error) {
	time.Sleep(time.Duration(s))
	return len(p), nil
}

func TestABriefHoldCountsOnlyTheWaitsForThePeer(t *testing.T) {
	const delay, step = 2 * time.Second, 300 * time.Millisecond
	for name, c := range map[string]struct{ peer, node, want time.Duration }{
		"a slow client":                   {peer: step, want: delay},
		"a client that outpaces the node": {node: step, want: maxDelays * delay},
	} {
		synctest.Test(t, func(t *testing.T) {
			due, release := context.WithCancel(t.Context())
			start := time.Now()
			body := NewHeldBody(slowSource(c.peer), HoldBriefly, delay, 0, release)
			defer body.Wait()
			for due.Err() == nil {
				_, _ = body.Read(make([]byte, 1))
				time.Sleep(c.node)
			}
			if held := time.Since(start); held < c.want || held > c.want+step {
				t.Errorf("%s: held for %v, want %v", name, held, c.want)
			}
		})
	}
}

func TestHoldFor(t *testing.T) {
	timeout := http.Header{"X-Snipdb-Timeout": {"2m"}}
	for name, c := range map[string]struct {
		request *http.Request
		want    Hold
	}{
		"nginx before 1.29.7": {&http.Request{ProtoMajor: 1, ContentLength: 9}, HoldUntilEnd},
		"nginx since 1.29.7":  {&http.Request{ProtoMajor: 1, ProtoMinor: 1, ContentLength: 9}, HoldUntilPause},
		"a stream":            {&http.Request{ProtoMajor: 1, ProtoMinor: 1, ContentLength: -1}, HoldNothing},
		"HTTP/2":              {&http.Request{ProtoMajor: 2, ContentLength: 9}, HoldNothing},
		"the Go client":       {&http.Request{ProtoMajor: 1, ProtoMinor: 1, Header: timeout}, HoldBriefly},
		"the Go client through a proxy": {
			&http.Request{ProtoMajor: 1, ProtoMinor: 1, Header: timeout, Close: true}, HoldUntilPause,
		},
	} {
		if got := HoldFor(c.request, false); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

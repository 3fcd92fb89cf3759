package workload

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
)

// Access says how a client reaches the cluster.
type Access string

const (
	// Direct clients have the addresses of all nodes.
	Direct Access = ""
	// Balanced clients have only the balancer's address, and retry as direct clients do.
	Balanced Access = "balanced"
	// Plain clients have only the balancer's address, and behave like a program without a client library. They never
	// retry a request, and only their queues' writes may have an idempotency key.
	Plain Access = "plain"
)

// balancedEvery says which clients use the balancer: every fourth.
const balancedEvery = 4

// plainExtras is added to the mix of a plain client. These writes show it if a node has applied them twice.
var plainExtras = Mix{
	{20, (*worker).create},
	{20, (*worker).trimQueue},
}

// newBalancedClient returns a client for a worker that knows only the balancer. The workers take turns at being plain,
// and with TLS at speaking HTTP/2, in which a node ends a connection with a GOAWAY frame instead of a header.
func (w *worker) newBalancedClient(roots *tls.Config, token string) *client.Client {
	turn := w.id / balancedEvery
	w.transport = &http.Transport{TLSClientConfig: roots.Clone(), ForceAttemptHTTP2: turn%4 >= 2}
	w.load.tb.Cleanup(w.transport.CloseIdleConnections)
	options := clientOptions(roots, token)
	options.HTTPClient = &http.Client{Transport: w.transport}
	w.access = Balanced
	if turn%2 == 1 {
		w.access = Plain
		w.mix = slices.Concat(w.mix, plainExtras)
		// No option turns off all retries. A call that is cancelled before its retry returns its first failure.
		options.OnRetry = func(client.RetryEvent) { w.cancelCall() }
	}
	return w.load.connect([]string{w.load.o.Balancer}, options)
}

// callContext returns the context of the worker's next call.
func (w *worker) callContext(wait time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	w.cancelCall = cancel
	return ctx, cancel
}

// Reconnect closes the idle connections to the balancer, so that it routes these clients again.
func (w *Workload) Reconnect() {
	for _, one := range w.workers {
		if one.access != Direct {
			one.transport.CloseIdleConnections()
		}
	}
}

// BalancedWroteSince returns an error unless every client behind the balancer has an acknowledged write that began
// after the given time of the history.
func (w *Workload) BalancedWroteSince(since int64) error {
	var stuck []string
	for _, one := range w.workers {
		if one.access != Direct && one.lastWrite.Load() <= since {
			stuck = append(stuck, fmt.Sprintf("%d (%s)", one.id, one.access))
		}
	}
	if len(stuck) > 0 {
		return fmt.Errorf("these clients behind the balancer got no write through: %s", strings.Join(stuck, ", "))
	}
	return nil
}

// countBalanced counts the successful calls through the balancer, so that a run without them proves nothing.
func countBalanced(v *Verdict, ops []*Op) {
	var reads, retrying, plain, once int
	for _, o := range ops {
		switch {
		case o.Access == Direct || o.Outcome != OK:
		case o.IsRead():
			reads++
		case o.Access == Balanced:
			retrying++
		case o.Keyed:
		case o.Kind == KindCreate || o.Kind == KindPop:
			once++
			plain++
		default:
			plain++
		}
	}
	v.add("reads through the balancer", reads, 0.1, nil)
	v.add("writes through the balancer, by clients that retry", retrying, 0.1, nil)
	v.add("writes through the balancer, without key or retry", plain, 0.1, nil)
	v.add("writes through the balancer, without key or retry, that would show a second application", once, 0, nil)
}

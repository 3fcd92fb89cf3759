package httpapi

import (
	"crypto/tls"
	"encoding/json"
	"net"
	"net/http"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// ServeWhileWaiting stands in for the Server of a node that waits for other nodes before it can start one. It tells
// them the node's identity, and refuses all other requests with the reason. stop leaves the listener open.
func ServeWhileWaiting(
	l *net.TCPListener, config func() *tls.Config, id wire.Identity, reason string,
) (stop func() error) {
	return transport.Borrow(l, config, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status := http.StatusServiceUnavailable
		media := "application/json"
		var body any
		switch r.URL.Path {
		case "/v1/cluster/identity":
			status = http.StatusOK
			body = id
		case "/readyz":
			body = wire.Ready{Status: "unavailable", Node: id.NodeID, Role: string(contract.Unknown), Reason: reason}
		default:
			media = "application/problem+json"
			body = (&apierr.Error{Code: wire.CodeNotReady, Detail: reason}).Problem("", contract.OutcomeNotApplied)
		}
		w.Header().Set("Content-Type", media)
		if status == http.StatusServiceUnavailable {
			w.Header().Set("Retry-After", "1")
		}
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(body) // the client may be gone
	}))
}

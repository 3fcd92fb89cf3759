package main

import (
	"net/http"
	"time"
)

// pingInterval is how long an HTTP/2 connection may be silent before it gets a ping, and then before it is closed.
const pingInterval = 15 * time.Second

// pingSilentConnections lets the calls of model servers and model hubs notice a dead connection. They use clones of
// http.DefaultTransport. In HTTP/2, a timeout ends only its request, so without pings all later requests would take the
// same dead connection. The nodes and the Go client speak HTTP/1.1, where a timeout closes it, and so does the watchdog
// of a backup store.
func pingSilentConnections() {
	http.DefaultTransport.(*http.Transport).HTTP2 = &http.HTTP2Config{
		SendPingTimeout: pingInterval, PingTimeout: pingInterval,
	}
}

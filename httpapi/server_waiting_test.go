package httpapi

import (
	"net"
	"net/http"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestAWaitingNodeSaysWhenToRetry(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	defer ServeWhileWaiting(listener, nil, wire.Identity{}, "it waits")()
	for _, path := range []string{"/readyz", "/v1/collections"} {
		response, err := http.Get("http://" + listener.Addr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		_ = response.Body.Close()
		if response.StatusCode != http.StatusServiceUnavailable || response.Header.Get("Retry-After") == "" {
			t.Errorf("%s: %s, %v", path, response.Status, response.Header)
		}
	}
}

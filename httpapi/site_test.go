package httpapi

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestCrossSiteRequests(t *testing.T) {
	n := startNode(t, func(o *settings) { o.HostNames = []string{"DB.example.com."} })
	own := strings.TrimPrefix(n.url, "http://")
	port := own[strings.LastIndex(own, ":"):]
	transferred := 0
	n.transfer = func(string) error {
		transferred++
		return nil
	}
	rows := []struct {
		name         string
		method, path string
		headers      []string
		refused      bool
	}{
		{"curl", "PUT", "/v1/collections/c", nil, false},
		{"another site", "POST", "/v1/cluster/transfer-leader", []string{"Sec-Fetch-Site", "cross-site", "Origin", "https://evil.example"}, true},
		{"another site over http", "POST", "/v1/cluster/transfer-leader", []string{"Origin", "http://evil.example"}, true},
		{"a page without an origin", "POST", "/v1/cluster/snapshot", []string{"Origin", "null"}, true},
		{"another port of this machine", "PUT", "/v1/collections/c", []string{"Sec-Fetch-Site", "same-site", "Origin", "http://localhost:3000"}, true},
		{"a page of this node", "PUT", "/v1/collections/c", []string{"Sec-Fetch-Site", "same-origin", "Origin", n.url}, false},
		{"a page of this node over http", "PUT", "/v1/collections/c", []string{"Origin", n.url}, false},
		{"a read by another site", "GET", "/v1/collections", []string{"Sec-Fetch-Site", "cross-site", "Origin", "https://evil.example"}, false},
		{"DNS rebinding", "GET", "/v1/collections", []string{"Host", "evil.example" + port}, true},
		{"a write with DNS rebinding", "PUT", "/v1/collections/c", []string{"Host", "evil.example" + port, "Sec-Fetch-Site", "same-origin", "Origin", "http://evil.example" + port}, true},
		{"localhost", "GET", "/v1/collections", []string{"Host", "LocalHost" + port}, false},
		{"the node's own name", "GET", "/v1/collections", []string{"Host", "db.example.com"}, false},
		{"an address", "GET", "/v1/collections", []string{"Host", "[::1]" + port}, false},
	}
	for _, row := range rows {
		a := n.do(t, row.method, row.path, "", row.headers...)
		if a.header.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s: the page may read the answer", row.name)
		}
		if !row.refused {
			if a.status >= 300 {
				t.Errorf("%s: %d %s", row.name, a.status, a.body)
			}
			continue
		}
		p := a.problem(t)
		if a.status != http.StatusForbidden || p.Code != wire.CodeCrossSite ||
			row.method == "PUT" && p.Outcome != "not_applied" {
			t.Errorf("%s: %d %s", row.name, a.status, a.body)
		}
	}
	if transferred > 0 {
		t.Errorf("the leadership was transferred %d times", transferred)
	}
}

func TestHostNamesBeyondLoopback(t *testing.T) {
	get := func(n *node, url string) *httptest.ResponseRecorder {
		ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(172, 18, 0, 2)})
		r := httptest.NewRequestWithContext(ctx, "GET", url, nil)
		if n.server.opts.RootToken != "" {
			r.Header.Set("Authorization", "Bearer "+n.server.opts.RootToken)
		}
		w := httptest.NewRecorder()
		n.server.router.ServeHTTP(w, r)
		return w
	}
	open := startNode(t, func(o *settings) {
		o.Gatherer = prometheus.NewRegistry()
		o.HostNames = []string{"n1"}
		o.AllowedOrigins = []string{"http://db:8001"}
	})
	for _, path := range []string{"/v1/collections", "/collections", "/metrics"} {
		w := get(open, "http://other.example:8001"+path)
		saysWhatToSet := strings.Contains(w.Body.String(), "--allowed-origins http://other.example:8001")
		if w.Code != http.StatusForbidden || !saysWhatToSet {
			t.Errorf("%s under an unknown name: %d %s", path, w.Code, w.Body)
		}
		for _, host := range []string{"n1", "db", "snipdb", "host.docker.internal", "localhost", "172.18.0.2"} {
			if w := get(open, "http://"+host+":8001"+path); w.Code != http.StatusOK {
				t.Errorf("%s at %s: %d %s", path, host, w.Code, w.Body)
			}
		}
	}
	for _, path := range []string{"/livez", "/readyz", "/healthz"} {
		if w := get(open, "http://other.example"+path); w.Code != http.StatusOK {
			t.Errorf("%s under an unknown name: %d %s", path, w.Code, w.Body)
		}
	}
	secured := startNode(t, func(o *settings) { o.RootToken = strings.Repeat("r", 40) })
	if w := get(secured, "http://other.example/v1/collections"); w.Code != http.StatusOK {
		t.Errorf("with authentication: %d %s", w.Code, w.Body)
	}
}

func TestAllowedOrigins(t *testing.T) {
	const site, path = "https://app.example.com", "/v1/collections/c/docs/d"
	leader, follower := startPair(t, func(o *settings) { o.AllowedOrigins = []string{"https://App.example.com:443/"} })
	page := []string{"Origin", site, "Sec-Fetch-Site", "cross-site"}
	for _, n := range []*node{leader, follower} {
		asks := append(
			[]string{
				"Access-Control-Request-Method", "PUT", "Access-Control-Request-Headers",
				"authorization,idempotency-key",
			},
			page...,
		)
		a := n.want(t, 204, nil, "OPTIONS", path, "", asks...)
		if a.header.Get("Access-Control-Allow-Origin") != site ||
			!strings.Contains(a.header.Get("Access-Control-Allow-Methods"), "PUT") ||
			a.header.Get("Access-Control-Allow-Headers") != "authorization,idempotency-key" {
			t.Errorf("preflight: %v", a.header)
		}
		for _, answer := range []answer{
			n.do(t, "PUT", path, `{"content":"x"}`, page...),
			n.want(t, 404, nil, "GET", "/v1/collections/none?consistency=local", "", page...), // a page must see the error too
		} {
			h := answer.header
			if answer.status != 404 && answer.status >= 300 || h.Get("Access-Control-Allow-Origin") != site ||
				h.Get("Access-Control-Expose-Headers") == "" || h.Get("Vary") != "Origin" {
				t.Errorf("%d %v", answer.status, h)
			}
		}
		asks[5] = "https://evil.example"
		a = n.want(t, 405, nil, "OPTIONS", path, "", asks...)
		if a.header.Get("Access-Control-Allow-Origin") != "" || a.header.Get("Vary") != "Origin" {
			t.Errorf("the preflight of another site: %v", a.header)
		}
		n.want(t, 403, nil, "PUT", path, `{}`, "Origin", "https://evil.example")
	}
}

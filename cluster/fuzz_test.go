package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/internal/peers"
)

// FuzzIdentityFile reads any identity file. It is the node's own, or is refused and not changed.
func FuzzIdentityFile(f *testing.F) {
	f.Add([]byte(`{"format":1,"node_id":"n1","cluster_id":"c","founder":true}`))
	f.Add([]byte(`{"format":1,"node_id":"n2"}`))
	f.Add([]byte(`{"format":2,"node_id":"n1"}`))
	f.Add([]byte(``))
	f.Add([]byte(`{"format":1,"node_id":"n1"} x`))
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, raw []byte) {
		path := filepath.Join(dir, identityFile)
		must(t, os.WriteFile(path, raw, 0o600))
		id := &identity{dir: dir}
		if err := id.load("n1"); err != nil {
			if left, _ := os.ReadFile(path); !bytes.Equal(left, raw) {
				t.Errorf("it was refused (%v), but changed to %q", err, left)
			}
			return
		}
		if id.rec.NodeID != "n1" || id.rec.Format != identityFormat {
			t.Errorf("%q was accepted as %+v", raw, id.rec)
		}
	})
}

// FuzzPeerRequests sends any body to any route of a node that looks for its cluster. It must
// answer, and may only agree to a claim with its own address.
func FuzzPeerRequests(f *testing.F) {
	f.Add(uint8(0), "n2", []byte(`{}`))
	f.Add(uint8(1), "n2", []byte(`{"term":1}`))
	f.Add(uint8(2), "", []byte(`null`))
	f.Add(uint8(4), "n2", []byte(`{"cluster_id":"x","claimer":"n2","expect":3,"servers":[]}`))
	f.Add(uint8(4), "a", []byte(`{"cluster_id":"x","claimer":"a","expect":3,"servers":[{"id":"a"},{"id":"b"},{"id":"c"}]}`))
	f.Add(uint8(5), "n2", []byte(`{"member":{"id":"n2","raft_addr":"x"},"fresh":true,"hops":0}`))
	f.Add(uint8(6), "n2", []byte(`{"op":"remove","id":"n1","force":true}`))
	c := newTestCluster(f)
	n := c.start("n1", 3, "n1", "n2", "n3")
	mux := n.routes()
	routes := []string{routeReadIndex, routeVerify, routeProgress, routeStatus, routeClaim, routeAnnounce,
		routeChange, routeKick}
	f.Fuzz(func(t *testing.T, which uint8, from string, body []byte) {
		route := routes[int(which)%len(routes)]
		if route == routeClaim && bytes.Contains(body, []byte(n.endpoint.Addr())) {
			return // it may agree
		}
		ctx, cancel := context.WithTimeout(peers.WithCaller(t.Context(), from), time.Second)
		defer cancel()
		request := httptest.NewRequestWithContext(ctx, http.MethodPost, "/peer/v1/"+route, bytes.NewReader(body))
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, request)
		if w.Code == http.StatusOK {
			if route == routeClaim || route == routeAnnounce || route == routeChange || !json.Valid(w.Body.Bytes()) {
				t.Errorf("%s %q is answered %s", route, body, w.Body)
			}
			return
		}
		var e peers.RemoteError
		if err := json.Unmarshal(w.Body.Bytes(), &e); err != nil || e.Code == "" || e.Code == "internal" {
			t.Errorf("%s %q: status %d %s: %v", route, body, w.Code, w.Body, err)
		}
		if n.replica.raft.Load() != nil {
			t.Fatalf("%s %q started Raft", route, body)
		}
	})
}

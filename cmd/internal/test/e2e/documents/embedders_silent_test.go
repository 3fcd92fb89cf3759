package documents

import (
	"encoding/pem"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// forgetfulGateway is a listener like a NAT gateway: after a failover, it drops what is sent on older connections.
type forgetfulGateway struct {
	net.Listener
	failovers atomic.Int64
}

func (g *forgetfulGateway) Accept() (net.Conn, error) {
	conn, err := g.Listener.Accept()
	return gatewayConn{Conn: conn, gateway: g, failovers: g.failovers.Load()}, err
}

type gatewayConn struct {
	net.Conn
	gateway   *forgetfulGateway
	failovers int64
}

func (c gatewayConn) Write(p []byte) (int, error) {
	if c.gateway.failovers.Load() > c.failovers {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestASilentHTTP2ConnectionToAModelIsReplaced(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	model := NewModelServer(t)
	model.Server = httptest.NewUnstartedServer(model)
	gateway := &forgetfulGateway{Listener: model.Listener}
	model.Listener = gateway
	model.EnableHTTP2 = true
	model.StartTLS()
	t.Cleanup(model.Close)
	authority := filepath.Join(t.TempDir(), "ca.crt")
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: model.Certificate().Raw})
	if err := os.WriteFile(authority, certificate, 0o600); err != nil {
		t.Fatal(err)
	}
	options := model.Cluster("words", "--default-embedder", "words")
	options.Nodes = 1
	options.NodeEnv = func(*proctest.Node) []string {
		return []string{"MODEL_KEY=" + ModelKey, "SSL_CERT_FILE=" + authority}
	}
	notes := proctest.Start(t, options).Leader().URL + "/v1/collections/notes"
	for _, id := range []string{"before", "after"} {
		nodetest.Request(t, http.MethodPut, notes+"/docs/"+id, `{"content":"a note"}`)
		WaitEmbedded(t, notes, 0)
		gateway.failovers.Add(1)
	}
}

package proctest

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/snipdb/snipdb/cluster/certs"
)

// CertsDir has the cluster's ca.crt, for clients.
func (c *Cluster) CertsDir() string { return filepath.Join(c.dir, "certs") }

// CertsDir has the node's certificate.
func (n *Node) CertsDir() string { return filepath.Join(n.cluster.dir, "certs-"+n.ID) }

func (c *Cluster) scheme() string {
	if c.client != http1 {
		return "https://"
	}
	return "http://"
}

func (c *Cluster) cert(dir string, args ...string) {
	c.tb.Helper()
	args = append([]string{"cert"}, args...)
	args = append(args, "--certs-dir", dir, "--ca-key", filepath.Join(c.dir, "ca.key"))
	if out, err := exec.Command(Binary(c.tb, "snipdb", c.tags...), args...).CombinedOutput(); err != nil {
		c.tb.Fatalf("snipdb %v: %v\n%s", args, err, out)
	}
}

func (c *Cluster) createCA() {
	c.tb.Helper()
	c.cert(c.CertsDir(), "create-ca")
	c.cert(c.CertsDir(), "create-client", "admin")
	files, err := certs.OpenClient(c.CertsDir())
	if err != nil {
		c.tb.Fatal(err)
	}
	transport := &http.Transport{TLSClientConfig: files.Config().Clone(), ForceAttemptHTTP2: true}
	c.client = &http.Client{Timeout: requestWait(), Transport: transport, CheckRedirect: http1.CheckRedirect}
	c.tb.Cleanup(transport.CloseIdleConnections)
	if err := os.WriteFile(c.rootTokenFile(), []byte(rootToken), 0o600); err != nil {
		c.tb.Fatal(err)
	}
}

// rootToken is an administrator's token of every cluster with TLS.
const rootToken = "root-token-of-a-cluster-for-tests"

func (c *Cluster) rootTokenFile() string { return filepath.Join(c.dir, "root-token") }

// Credentials returns what a client needs with TLS: the certificate of the CA, and a token.
// Both are empty without TLS.
func (n *Node) Credentials() (roots *tls.Config, token string) {
	n.tb.Helper()
	if n.cluster.client == http1 {
		return nil, ""
	}
	ca, err := os.ReadFile(filepath.Join(n.cluster.CertsDir(), "ca.crt"))
	if err != nil {
		n.tb.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	return &tls.Config{RootCAs: pool}, rootToken
}

// CreateCert makes or renews the node's certificate.
func (n *Node) CreateCert(more ...string) {
	n.tb.Helper()
	ca, err := os.ReadFile(filepath.Join(n.cluster.CertsDir(), "ca.crt"))
	if err == nil {
		err = os.MkdirAll(n.CertsDir(), 0o755)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(n.CertsDir(), "ca.crt"), ca, 0o644)
	}
	if err != nil {
		n.tb.Fatal(err)
	}
	host, _, _ := net.SplitHostPort(n.HTTPAddr)
	n.cluster.cert(n.CertsDir(), append([]string{"create-node", n.ID, host, "127.0.0.1"}, more...)...)
}

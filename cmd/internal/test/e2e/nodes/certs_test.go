package nodes

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/certs"
	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// All connections use TLS. Certificates are renewed while clients write, without a failed write.
// Certificates of another CA are refused at both ports.
func TestClusterWithCertificates(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{TLS: true, Args: Steady}) // no write may fail
	follower := c.Followers()[0]
	written := Put(follower, "first", "certificates prove names")
	for _, n := range c.Nodes {
		if err := ReadBack(n, written, Levels[1]); err != nil {
			t.Error(err)
		}
		answer := n.Must(http.StatusOK, http.MethodPost, "/v1/collections/e2e/search?"+Levels[1],
			map[string]any{"text": "names"}, nil)
		if !strings.Contains(string(answer.Body), `"first"`) {
			t.Errorf("%s finds %s", n.ID, answer.Body)
		}
	}
	if code, out := Snipctl(t, c.Nodes, "status", "--certs-dir", c.CertsDir()); code != 0 || !strings.Contains(out, "leader") {
		t.Errorf("snipctl status: exit code %d\n%s", code, out)
	}

	const expiry = `snipdb_certificate_expiry_timestamp_seconds{file="node.crt"}`
	if ca := follower.Metric(`snipdb_certificate_expiry_timestamp_seconds{file="ca.crt"}`); ca <= follower.Metric(expiry) {
		t.Errorf("the CA expires at %.0f, before the certificates that it signs", ca)
	}
	stop, stopped := make(chan struct{}), make(chan error, 1)
	go func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				stopped <- nil
				return
			default:
			}
			answer, err := TryPut(c.Nodes[i%3], fmt.Sprint("d", i), "x")
			if err == nil && answer.Status != http.StatusCreated {
				err = fmt.Errorf("status %d: %s", answer.Status, answer.Body)
			}
			if err != nil {
				stopped <- fmt.Errorf("write %d: %w", i, err)
				return
			}
		}
	}()
	for _, n := range c.Nodes {
		before := n.Metric(expiry)
		n.CreateCert("--expires", "1000h")
		proctest.Eventually(t, n.ID+" uses its new certificate", func() error {
			if now := n.Metric(expiry); now >= before {
				return fmt.Errorf("it expires at %.0f, the old one at %.0f", now, before)
			}
			return nil
		})
	}
	close(stop)
	if err := <-stopped; err != nil {
		t.Errorf("while the certificates were renewed: %v", err)
	}
	follower.Stop()
	follower.Start()
	follower.WaitReady()
	Put(follower, "last", "through new connections")

	otherDir := t.TempDir()
	key := filepath.Join(otherDir, "ca.key")
	if err := certs.CreateCA(otherDir, key, time.Hour); err != nil {
		t.Fatal(err)
	}
	if _, err := certs.CreateClient(otherDir, key, "admin", time.Hour); err != nil {
		t.Fatal(err)
	}
	files, err := certs.OpenClient(otherDir)
	if err != nil {
		t.Fatal(err)
	}
	config := files.Config().Clone()
	config.InsecureSkipVerify = true // the node must refuse, not the client
	for _, addr := range []string{follower.HTTPAddr, follower.RaftAddr} {
		conn, err := tls.Dial("tcp", addr, config)
		if err == nil {
			_ = conn.SetDeadline(time.Now().Add(proctest.Timeout))
			_, err = conn.Read(make([]byte, 1))
			_ = conn.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "unknown certificate authority") {
			t.Errorf("a certificate of another CA at %s: %v", addr, err)
		}
	}
}

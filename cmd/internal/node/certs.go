package node

import (
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cluster/certs"
)

// openCerts loads the node's certificates, if there are any.
func (s *server) openCerts() (err error) {
	if s.config.CertsDir != "" {
		s.certs, err = certs.OpenNode(s.config.CertsDir, s.config.NodeID, s.config.advertisedHosts(), s.log)
	}
	return err
}

// advertisedHosts are the names and addresses at which other nodes reach this one.
func (c *Config) advertisedHosts() []string {
	var hosts []string
	if u, err := url.Parse(c.HTTPAdvertise); err == nil && u.Hostname() != "" {
		hosts = append(hosts, u.Hostname())
	}
	if host, _, err := net.SplitHostPort(c.RaftAdvertise); err == nil && !slices.Contains(hosts, host) {
		hosts = append(hosts, host)
	}
	return hosts
}

// howToSecure names the commands that make certificates for this node.
func (c *Config) howToSecure() string {
	hosts := slices.DeleteFunc(c.advertisedHosts(), isUnspecified)
	if len(hosts) == 0 {
		hosts = []string{"HOST"}
	}
	return fmt.Sprintf(`  snipdb cert create-ca --certs-dir certs --ca-key ca.key
  snipdb cert create-node %s %s --certs-dir certs --ca-key ca.key
For a cluster, snipdb prepare makes the certificates and settings of all nodes.`, c.NodeID, strings.Join(hosts, " "))
}

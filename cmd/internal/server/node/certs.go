package node

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cluster/certs"
	"github.com/snipdb/snipdb/cmd/internal/probe"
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

// authorityProbes report which CAs the node trusts, and which of them has signed its certificate.
func (s *server) authorityProbes() []probe.Probe {
	if s.certs == nil {
		return nil
	}
	trusted := func(context.Context) (string, error) {
		all := readAuthorities(s.config.CertsDir)
		// Count only the CAs that snipdb has made: two of them mean that the replacement of a CA is unfinished. An
		// organization's own bundle may have several CAs permanently.
		ours := slices.DeleteFunc(slices.Clone(all), func(ca *x509.Certificate) bool {
			return !strings.HasPrefix(ca.Subject.CommonName, "snipdb")
		})
		if len(ours) > 1 {
			return describeAuthorities(all), errors.New("it trusts both an old and a new CA")
		}
		return describeAuthorities(all), nil
	}
	issuer := func(context.Context) (string, error) {
		own := s.certs.Config().Certificates[0].Leaf
		isOther := func(ca *x509.Certificate) bool { return own.CheckSignatureFrom(ca) != nil }
		return describeAuthorities(slices.DeleteFunc(readAuthorities(s.config.CertsDir), isOther)), nil
	}
	return []probe.Probe{
		{Name: probe.Authority, Subject: "ca.crt", Run: trusted},
		{Name: probe.Authority, Subject: "issuer of node.crt", Run: issuer},
	}
}

// readAuthorities returns the distinct certificates in ca.crt. If the file can't be used, checkNextStart says so.
func readAuthorities(dir string) (all []*x509.Certificate) {
	text, _ := os.ReadFile(filepath.Join(dir, "ca.crt"))
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if ca, err := x509.ParseCertificate(block.Bytes); err == nil && !slices.ContainsFunc(all, ca.Equal) {
			all = append(all, ca)
		}
	}
	return all
}

func describeAuthorities(all []*x509.Certificate) string {
	var names []string
	for _, ca := range all {
		names = append(names, fingerprint(ca.Raw)+" of "+ca.NotBefore.Format(time.DateOnly))
	}
	slices.Sort(names)
	return strings.Join(names, " and ")
}

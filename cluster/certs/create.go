package certs

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"time"

	"github.com/snipdb/snipdb/storage/atomicfile"
)

// The default lifetimes. Apple's systems accept no server certificate that is valid
// for more than 825 days.
const (
	CALifetime   = 10 * 365 * 24 * time.Hour
	LeafLifetime = 2 * 365 * 24 * time.Hour
)

// clockSkew is how far the clocks of two machines may be apart when a certificate
// is used right after it was made.
const clockSkew = time.Hour

// CreateCA creates a certificate authority: ca.crt in dir, and its key in keyFile.
func CreateCA(dir, keyFile string, lifetime time.Duration) error {
	for _, file := range []string{filepath.Join(dir, "ca.crt"), keyFile} {
		if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s exists already; a new CA replaces all certificates, so choose another place for it", file)
		}
	}
	key, err := generateKey()
	if err != nil {
		return err
	}
	ca := &x509.Certificate{
		Subject:               pkix.Name{CommonName: "snipdb CA"},
		NotBefore:             time.Now().Add(-clockSkew),
		NotAfter:              time.Now().Add(lifetime),
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true, // it signs nodes and clients, no other CA
	}
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, key.Public(), key)
	if err != nil {
		return err
	}
	if err := writeKey(keyFile, key); err != nil {
		return err
	}
	return writeCertificate(filepath.Join(dir, "ca.crt"), der)
}

// CreateNode creates node.crt and node.key in dir for the node with this id, host names and
// IP addresses. It replaces files only if they belong to the same node.
func CreateNode(dir, keyFile, id string, hosts []string, lifetime time.Duration) (expires time.Time, err error) {
	node, err := nodeTemplate(id, hosts)
	if err != nil {
		return expires, err
	}
	return issue(dir, keyFile, "node", node, lifetime, replaceKey)
}

// RenewNode is like CreateNode, but never replaces node.key: it certifies that key again, and makes one only if there
// is none.
func RenewNode(dir, keyFile, id string, hosts []string, lifetime time.Duration) (expires time.Time, err error) {
	node, err := nodeTemplate(id, hosts)
	if err != nil {
		return expires, err
	}
	return issue(dir, keyFile, "node", node, lifetime, keepKey)
}

func nodeTemplate(id string, hosts []string) (*x509.Certificate, error) {
	node := &x509.Certificate{
		Subject:     pkix.Name{CommonName: id, Organization: []string{nodeOrganization}},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			node.IPAddresses = append(node.IPAddresses, ip)
		} else if hostPattern.MatchString(host) {
			node.DNSNames = append(node.DNSNames, host)
		} else {
			return nil, fmt.Errorf("%q is not a host name or IP address; leave out scheme and port", host)
		}
	}
	return node, nil
}

// hostPattern accepts host names, also with a wildcard in front.
var hostPattern = regexp.MustCompile(`^(\*\.)?[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?(\.[A-Za-z0-9_]([A-Za-z0-9_-]*[A-Za-z0-9_])?)*$`)

// CreateClient creates client.crt and client.key in dir. It replaces files only if they
// belong to the same client.
func CreateClient(dir, keyFile, name string, lifetime time.Duration) (expires time.Time, err error) {
	return issue(dir, keyFile, "client", clientTemplate(name), lifetime, replaceKey)
}

// RenewClient is like CreateClient, but never replaces client.key: it certifies that key again, and makes one only if
// there is none.
func RenewClient(dir, keyFile, name string, lifetime time.Duration) (expires time.Time, err error) {
	return issue(dir, keyFile, "client", clientTemplate(name), lifetime, keepKey)
}

func clientTemplate(name string) *x509.Certificate {
	return &x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
}

// issue signs a certificate and writes it to dir. provideKey returns the key to certify, which it has stored in the
// file.
func issue(
	dir, caKeyFile, name string, cert *x509.Certificate, lifetime time.Duration,
	provideKey func(file string) (crypto.Signer, error),
) (expires time.Time, err error) {
	ca, caKey, err := loadCA(dir, caKeyFile)
	if err != nil {
		return expires, err
	}
	if time.Now().After(ca.NotAfter) {
		return expires, fmt.Errorf("the CA in %s expired at %s; make a new one with snipdb cert create-ca, in another place, "+
			"and renew all certificates with it: see \"Replace the CA\" in the manual's CERTIFICATES.md",
			filepath.Join(dir, "ca.crt"), ca.NotAfter.Format(time.RFC3339))
	}
	certFile, keyFile := filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key")
	if err := checkOwner(certFile, cert.Subject); err != nil {
		return expires, err
	}
	key, err := provideKey(keyFile)
	if err != nil {
		return expires, err
	}
	cert.KeyUsage = x509.KeyUsageDigitalSignature
	cert.NotBefore = time.Now().Add(-clockSkew)
	cert.NotAfter = time.Now().Add(lifetime)
	if cert.NotAfter.After(ca.NotAfter) {
		cert.NotAfter = ca.NotAfter
	}
	der, err := x509.CreateCertificate(rand.Reader, cert, ca, key.Public(), caKey)
	if err != nil {
		return expires, err
	}
	return cert.NotAfter, writeCertificate(certFile, der)
}

func generateKey() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

// replaceKey writes a new key to the file.
func replaceKey(file string) (crypto.Signer, error) {
	key, err := generateKey()
	if err != nil {
		return nil, err
	}
	return key, writeKey(file, key)
}

// keepKey returns the key in the file. It writes a new one only if there is no such file.
func keepKey(file string) (crypto.Signer, error) {
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return replaceKey(file)
	}
	if err != nil {
		return nil, advise(err, "")
	}
	if block, _ := pem.Decode(content); block != nil {
		key, _ := x509.ParsePKCS8PrivateKey(block.Bytes) // nil after an error
		if signer, ok := key.(crypto.Signer); ok {
			return signer, nil
		}
	}
	return nil, fmt.Errorf("%s is not a private key in PKCS #8 format; move it away to get a new key", file)
}

// loadCA returns the CA in dir that the key belongs to. While a cluster moves to a
// new CA, ca.crt has two.
func loadCA(dir, keyFile string) (*x509.Certificate, any, error) {
	const create = "or make a CA with: snipdb cert create-ca --certs-dir %s --ca-key %s"
	content, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
	if err != nil {
		return nil, nil, advise(err, "copy the cluster's ca.crt there, "+create, dir, keyFile)
	}
	key, err := os.ReadFile(keyFile)
	if err != nil {
		return nil, nil, advise(fmt.Errorf("read the CA's key: %w", err), "give its file with --ca-key, "+create, dir, keyFile)
	}
	for len(content) > 0 {
		var block *pem.Block
		block, content = pem.Decode(content)
		if block == nil {
			break
		}
		// This fails if the key does not belong to the certificate.
		pair, err := tls.X509KeyPair(pem.EncodeToMemory(block), key)
		if err == nil {
			return pair.Leaf, pair.PrivateKey, nil
		}
	}
	return nil, nil, fmt.Errorf("%s is not the key of the CA in %s", keyFile, filepath.Join(dir, "ca.crt"))
}

// checkOwner returns an error if the file is somebody else's certificate.
func checkOwner(file string, owner pkix.Name) error {
	content, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	block, _ := pem.Decode(content)
	if block == nil {
		return fmt.Errorf("%s is not a certificate; remove it, or choose another --certs-dir", file)
	}
	present, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	if present.Subject.CommonName != owner.CommonName {
		return fmt.Errorf("%s belongs to %q; use a --certs-dir for each node and client, with a copy of ca.crt in it",
			file, present.Subject.CommonName)
	}
	return nil
}

func writeKey(file string, key crypto.Signer) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	return writePEM(file, 0o600, "PRIVATE KEY", der)
}

func writeCertificate(file string, der []byte) error {
	return writePEM(file, 0o644, "CERTIFICATE", der)
}

// writePEM replaces the file atomically, because a node may read it at any time.
func writePEM(name string, mode fs.FileMode, kind string, der []byte) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	content := pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
	return atomicfile.Write(name, bytes.NewReader(content), atomicfile.Options{Mode: mode})
}

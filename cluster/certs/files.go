// Package certs makes and loads the certificates of a cluster. All are signed by the
// cluster's own CA:
//
//	ca.crt                   the CA; two of them while a cluster moves to a new one
//	node.crt, node.key       a node's certificate, for its HTTP API and for other nodes
//	client.crt, client.key   a client's certificate
//
// A node's certificate has the organization "snipdb-nodes" and the node's id as its
// common name. In all others, the common name is the client's.
package certs

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// nodeOrganization keeps a client called n1 from acting as node n1.
const nodeOrganization = "snipdb-nodes"

const (
	// reloadInterval bounds how often the files are read.
	reloadInterval = time.Second
	// complainEvery bounds how often the log reports that new files can't be used.
	complainEvery = time.Minute
)

// NodeID returns the node that a certificate belongs to, "" if it is a client's.
func NodeID(cert *x509.Certificate) string {
	if !slices.Contains(cert.Subject.Organization, nodeOrganization) {
		return ""
	}
	return cert.Subject.CommonName
}

// Files are the certificates in a directory. They are read again when they change, not in
// the background but when somebody asks for them.
type Files struct {
	dir  string
	name string // of the certificate: "node" or "client"
	// create is the subcommand of snipdb cert that makes the certificate.
	create string
	// check decides whether the certificate can be used.
	check func(*x509.Certificate) error
	log   *slog.Logger

	mu         sync.Mutex // guards what follows
	lastRead   time.Time
	complained time.Time
	current    *loaded
}

// loaded is the content of the files. It doesn't change.
type loaded struct {
	ca, cert, key []byte
	config        *tls.Config
	// expires is when the certificate expires, caExpires when the CA that signed it does.
	expires, caExpires time.Time
}

// OpenNode loads ca.crt, node.crt and node.key. The certificate must be the node's,
// and valid for the hosts at which others reach it.
func OpenNode(dir, id string, hosts []string, log *slog.Logger) (*Files, error) {
	check := func(cert *x509.Certificate) error {
		if owner := NodeID(cert); owner != id {
			return fmt.Errorf("it belongs to %q, not to node %s", cert.Subject.CommonName, id)
		}
		for _, host := range hosts {
			if err := cert.VerifyHostname(host); err != nil {
				return err
			}
		}
		return nil
	}
	f, err := open(dir, "node", "create-node "+id+" HOST...", check, log)
	if err != nil {
		return nil, advise(err, "%s", f.remedy(err))
	}
	return f, nil
}

// OpenClient loads ca.crt, and client.crt and client.key if they are there.
func OpenClient(dir string) (*Files, error) {
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return nil, fmt.Errorf("%s is a file; name the folder that has ca.crt, such as %s", dir, filepath.Dir(dir))
	}
	anyName := func(*x509.Certificate) error { return nil }
	f, err := open(dir, "client", "create-client NAME", anyName, slog.New(slog.DiscardHandler))
	if invalid := (x509.CertificateInvalidError{}); errors.As(err, &invalid) {
		return nil, fmt.Errorf("%w; %s", err, f.remedy(err))
	}
	if unreadable(err) != "" {
		return nil, advise(err, "")
	}
	return f, err
}

// remedy says what to do about files that can't be used.
func (f *Files) remedy(err error) string {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	outsideValidity := ok && invalid.Reason == x509.Expired
	switch {
	case outsideValidity && time.Now().Before(invalid.Cert.NotBefore):
		return "correct the clock of this machine. If it is right, correct that of the machine that made the " +
			"certificate, and " + f.renewal()
	case !outsideValidity && f.prepared():
		return "run snipdb prepare on the cluster's folder, and copy all files of this node's own folder again"
	}
	return f.renewal()
}

// renewal says how to get a new certificate.
func (f *Files) renewal() string {
	const renew = "run `snipdb prepare FOLDER --renew` on the cluster's folder, and copy the folders in it again"
	if f.prepared() {
		return renew
	}
	// The advice mentions snipdb prepare anyway: its certificates may have been copied here without the YAML file by
	// which prepared recognizes them.
	return fmt.Sprintf("make a certificate with: snipdb cert %s --certs-dir %s --ca-key FILE. In a prepared cluster, %s",
		f.create, f.dir, renew)
}

// prepared reports whether snipdb prepare has written the directory.
func (f *Files) prepared() bool {
	return slices.ContainsFunc([]string{"snipdb.yaml", "snipctl.yaml"}, func(name string) bool {
		text, _ := os.ReadFile(filepath.Join(f.dir, name))
		return bytes.HasPrefix(text, []byte("# Written by snipdb prepare"))
	})
}

// advise appends advice to an error. If a file exists but can't be read, the advice is to fix its permissions,
// because a new certificate or CA wouldn't help.
func advise(err error, format string, args ...any) error {
	if file := unreadable(err); file != "" {
		return fmt.Errorf("%w; let the user that runs this program read %s", err, file)
	}
	return fmt.Errorf("%w; %s", err, fmt.Sprintf(format, args...))
}

// unreadable returns the path of a file that exists but can't be read, or "" if err is another error.
func unreadable(err error) string {
	if file, ok := errors.AsType[*fs.PathError](err); ok && !errors.Is(err, fs.ErrNotExist) {
		return file.Path
	}
	return ""
}

func open(dir, name, create string, check func(*x509.Certificate) error, log *slog.Logger) (*Files, error) {
	f := &Files{dir: dir, name: name, create: create, check: check, log: log, lastRead: time.Now()}
	var err error
	f.current, err = f.load(nil)
	return f, err
}

// Config is for connections in both directions, with certificates on both sides. Call it
// again for each connection, and don't change what it returns.
func (f *Files) Config() *tls.Config { return f.now().config }

// Expires returns when the certificate expires, and the CA that signed it.
func (f *Files) Expires() (cert, ca time.Time) {
	now := f.now()
	return now.expires, now.caExpires
}

// DialTLS returns the function that http.Transport needs to follow changes of the files.
func (f *Files) DialTLS(dialer *net.Dialer) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		return (&tls.Dialer{NetDialer: dialer, Config: f.Config()}).DialContext(ctx, network, addr)
	}
}

// now returns the newest usable content. New files may not be usable yet, for example because
// only one of two is written.
func (f *Files) now() *loaded {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.lastRead) < reloadInterval {
		return f.current
	}
	f.lastRead = time.Now()
	next, err := f.load(f.current)
	switch {
	case err == nil && next != f.current:
		f.log.Info("using new certificates", "dir", f.dir, "expires", next.expires)
		f.current = next
	case err != nil && time.Since(f.complained) >= complainEvery:
		f.complained = time.Now()
		f.log.Error("the new certificates can't be used; going on with the old ones", "error", err)
	case time.Now().After(f.current.expires) && time.Since(f.complained) >= complainEvery:
		f.complained = time.Now()
		f.log.Error("the certificate has expired, so new connections fail", "dir", f.dir, "what to do", f.renewal())
	}
	return f.current
}

// load reads the files. It returns before if they have not changed.
func (f *Files) load(before *loaded) (*loaded, error) {
	l := new(loaded)
	var errs [3]error
	l.ca, errs[0] = os.ReadFile(filepath.Join(f.dir, "ca.crt"))
	l.cert, errs[1] = os.ReadFile(filepath.Join(f.dir, f.name+".crt"))
	l.key, errs[2] = os.ReadFile(filepath.Join(f.dir, f.name+".key"))
	anonymous := f.name == "client" && errors.Is(errs[1], fs.ErrNotExist) && errors.Is(errs[2], fs.ErrNotExist)
	if anonymous {
		errs[1], errs[2] = nil, nil
	}
	if err := errors.Join(errs[:]...); err != nil {
		return nil, err
	}
	unchanged := before != nil &&
		bytes.Equal(l.ca, before.ca) &&
		bytes.Equal(l.cert, before.cert) &&
		bytes.Equal(l.key, before.key)
	if unchanged {
		return before, nil
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(l.ca) {
		return nil, fmt.Errorf("there is no certificate in %s", filepath.Join(f.dir, "ca.crt"))
	}
	l.config = &tls.Config{
		MinVersion: tls.VersionTLS12,
		RootCAs:    roots,
		ClientCAs:  roots,
		ClientAuth: tls.RequireAndVerifyClientCert,
		// A resumed session would outlive a CA that is no longer trusted.
		SessionTicketsDisabled: true,
	}
	if anonymous {
		return l, nil
	}
	pair, err := tls.X509KeyPair(l.cert, l.key)
	if err == nil {
		err = l.verify(pair, f.check)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(f.dir, f.name+".crt"), err)
	}
	l.config.Certificates = []tls.Certificate{pair}
	return l, nil
}

// verify checks the certificate as the other side of a connection will.
func (l *loaded) verify(pair tls.Certificate, check func(*x509.Certificate) error) error {
	intermediates := x509.NewCertPool()
	for _, der := range pair.Certificate[1:] {
		if cert, err := x509.ParseCertificate(der); err == nil {
			intermediates.AddCert(cert)
		}
	}
	chains, err := pair.Leaf.Verify(x509.VerifyOptions{
		Roots:         l.config.RootCAs,
		Intermediates: intermediates,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	if err != nil {
		return err
	}
	l.expires = pair.Leaf.NotAfter
	l.caExpires = chains[0][len(chains[0])-1].NotAfter
	return check(pair.Leaf)
}

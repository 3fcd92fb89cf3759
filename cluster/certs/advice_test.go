package certs

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestExpiryInAPreparedFolderLeadsToRenew(t *testing.T) {
	dir, key := authority(t)
	must(t, os.WriteFile(filepath.Join(dir, "snipdb.yaml"), []byte("# Written by snipdb prepare."), 0o600))
	node(t, dir, key, LeafLifetime)
	var log bytes.Buffer
	running, err := OpenNode(dir, "n1", nil, slog.New(slog.NewTextHandler(&log, nil)))
	must(t, err)
	running.current.expires = time.Now().Add(-time.Minute)
	running.look()

	node(t, dir, key, -time.Minute)
	_, err = CreateClient(dir, key, "admin", -time.Minute)
	must(t, err)
	_, nodeErr := OpenNode(dir, "n1", nil, nil)
	_, clientErr := OpenClient(dir)
	for _, said := range []string{log.String(), fmt.Sprint(nodeErr), fmt.Sprint(clientErr)} {
		if !strings.Contains(said, "prepare FOLDER --renew") || strings.Contains(said, "snipdb cert") {
			t.Errorf("got %q", said)
		}
	}

	early := &x509.Certificate{NotBefore: time.Now().Add(time.Hour)}
	said := running.remedy(x509.CertificateInvalidError{Reason: x509.Expired, Cert: early})
	if !strings.Contains(said, "clock") {
		t.Errorf("a certificate from the future: %s", said)
	}
}

func TestAFileInsteadOfTheFolder(t *testing.T) {
	dir, _ := authority(t)
	if _, err := OpenClient(filepath.Join(dir, "ca.crt")); !strings.HasSuffix(fmt.Sprint(err), "such as "+dir) {
		t.Errorf("got %v", err)
	}
}

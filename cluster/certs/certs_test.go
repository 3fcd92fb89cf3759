package certs

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// authority creates a CA, and returns its directory and its key.
func authority(t *testing.T) (dir, key string) {
	t.Helper()
	dir, key = t.TempDir(), filepath.Join(t.TempDir(), "ca.key")
	must(t, CreateCA(dir, key, CALifetime))
	return dir, key
}

func node(t *testing.T, dir, key string, lifetime time.Duration) {
	t.Helper()
	if _, err := CreateNode(dir, key, "n1", []string{"db1.example", "10.0.0.1"}, lifetime); err != nil {
		t.Fatal(err)
	}
}

func TestANodeNeedsAValidCertificateOfItsOwn(t *testing.T) {
	dir, key := authority(t)
	node(t, dir, key, LeafLifetime)
	for _, secret := range []string{key, filepath.Join(dir, "node.key")} {
		if info, err := os.Stat(secret); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", secret, info.Mode(), err)
		}
	}
	for _, test := range []struct{ id, host, want string }{
		{"n1", "db1.example", ""},
		{"n1", "10.0.0.1", ""},
		{"n1", "10.0.0.2", "not 10.0.0.2"},
		{"n2", "10.0.0.1", `belongs to "n1"`},
	} {
		_, err := OpenNode(dir, test.id, []string{test.host}, slog.New(slog.DiscardHandler))
		if test.want == "" && err != nil || test.want != "" &&
			(err == nil || !strings.Contains(err.Error(), test.want) || !strings.Contains(err.Error(), "create-node "+test.id)) {
			t.Errorf("node %s at %s: %v", test.id, test.host, err)
		}
	}

	node(t, dir, key, -time.Minute)
	if _, err := OpenNode(dir, "n1", nil, slog.New(slog.DiscardHandler)); err == nil ||
		!strings.Contains(err.Error(), "expired") {
		t.Errorf("an expired certificate: %v", err)
	}
	if _, err := CreateClient(dir, key, "n1", LeafLifetime); err != nil {
		t.Fatal(err)
	}
	for _, ending := range []string{".crt", ".key"} {
		must(t, os.Rename(filepath.Join(dir, "client"+ending), filepath.Join(dir, "node"+ending)))
	}
	if _, err := OpenNode(dir, "n1", nil, slog.New(slog.DiscardHandler)); err == nil ||
		!strings.Contains(err.Error(), "not to node n1") {
		t.Errorf("a client's certificate: %v", err)
	}
}

func TestErrorsSayWhatToDo(t *testing.T) {
	dir, key := authority(t)
	_, otherKey := authority(t)
	node(t, dir, key, LeafLifetime)
	expired := t.TempDir()
	expiredKey := filepath.Join(expired, "ca.key")
	if err := CreateCA(expired, expiredKey, -time.Minute); err != nil {
		t.Fatal(err)
	}
	create := func(dir, key, id, host string) error {
		_, err := CreateNode(dir, key, id, []string{host}, LeafLifetime)
		return err
	}
	for _, test := range []struct {
		name string
		err  error
		want string
	}{
		{"a second CA", CreateCA(dir, filepath.Join(dir, "new.key"), CALifetime), "exists already"},
		{"a key for two CAs", CreateCA(t.TempDir(), key, CALifetime), "exists already"},
		{"no CA", create(t.TempDir(), key, "n1", "a"), "copy the cluster's ca.crt there, or make a CA with"},
		{"no key", create(dir, "missing.key", "n1", "a"), "create-ca"},
		{"the key of another CA", create(dir, otherKey, "n1", "a"), "is not the key of the CA"},
		{"an expired CA", create(expired, expiredKey, "n1", "a"), "expired at"},
		{"a second node in the same directory", create(dir, key, "n2", "a"), `belongs to "n1"`},
		{"a URL", create(dir, key, "n1", "https://a:8001"), "leave out scheme and port"},
		{"a port", create(dir, key, "n1", "10.0.0.1:8001"), "leave out scheme and port"},
	} {
		if test.err == nil || !strings.Contains(test.err.Error(), test.want) {
			t.Errorf("%s: %v", test.name, test.err)
		}
	}
}

// A key that is there but can't be read needs other permissions, and neither a new certificate nor a new CA.
func TestAKeyThatCannotBeRead(t *testing.T) {
	dir, key := authority(t)
	node(t, dir, key, LeafLifetime)
	_, err := CreateClient(dir, key, "ann", LeafLifetime)
	must(t, err)
	unreadable := filepath.Join(dir, "node.key")
	for _, file := range []string{unreadable, filepath.Join(dir, "client.key")} {
		if err := os.RemoveAll(file); err != nil {
			t.Fatal(err)
		}
		if err := os.Mkdir(file, 0o700); err != nil { // even root can't read a folder as a file
			t.Fatal(err)
		}
	}
	_, nodeErr := OpenNode(dir, "n1", nil, slog.New(slog.DiscardHandler))
	_, clientErr := OpenClient(dir)
	_, createErr := CreateNode(dir, unreadable, "n1", []string{"a"}, LeafLifetime)
	for name, err := range map[string]error{"node": nodeErr, "client": clientErr, "CA": createErr} {
		if err == nil || !strings.Contains(err.Error(), "let the user that runs this program read "+dir) ||
			strings.Contains(err.Error(), "snipdb cert") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// look reads the files now.
func (f *Files) look() *loaded {
	f.mu.Lock()
	f.lastRead = time.Time{}
	f.mu.Unlock()
	return f.now()
}

func TestRenewedCertificatesAreUsedWhenTheyAreComplete(t *testing.T) {
	dir, key := authority(t)
	node(t, dir, key, time.Hour)
	var log bytes.Buffer
	files, err := OpenNode(dir, "n1", nil, slog.New(slog.NewTextHandler(&log, nil)))
	must(t, err)
	first := files.look()
	old, err := os.ReadFile(filepath.Join(dir, "node.key"))
	must(t, err)
	node(t, dir, key, 2*time.Hour)
	fresh, err := os.ReadFile(filepath.Join(dir, "node.key"))
	must(t, err)
	write := func(content []byte) {
		must(t, os.WriteFile(filepath.Join(dir, "node.key"), content, 0o600))
	}
	write(old)
	for range 2 {
		if files.look() != first {
			t.Error("a certificate is used with the old key")
		}
	}
	if n := strings.Count(log.String(), "can't be used"); n != 1 {
		t.Errorf("the same problem was logged %d times: %s", n, &log)
	}
	write(fresh)
	if cert, ca := files.look().expires, files.look().caExpires; !cert.After(first.expires) || !ca.After(cert) {
		t.Errorf("the new certificate expires %v, its CA %v, the old one %v", cert, ca, first.expires)
	}
}

func TestTheCACanBeReplaced(t *testing.T) {
	dir, key := authority(t)
	newDir, newKey := authority(t)
	node(t, dir, key, time.Hour)
	files, err := OpenNode(dir, "n1", nil, slog.New(slog.DiscardHandler))
	must(t, err)
	ca := filepath.Join(dir, "ca.crt")
	before, err := os.ReadFile(ca)
	must(t, err)
	added, err := os.ReadFile(filepath.Join(newDir, "ca.crt"))
	must(t, err)
	must(t, os.WriteFile(ca, append(before, added...), 0o644))
	both := files.look()
	node(t, dir, newKey, 2*time.Hour)
	must(t, os.WriteFile(ca, added, 0o644))
	if last := files.look(); last == both || !last.expires.After(both.expires) {
		t.Error("the certificate of the new CA is not used")
	}
}

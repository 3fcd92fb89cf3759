package backup

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// versitygw is an S3 server on a folder. It isn't in go.mod, because that would add its
// dependencies to ours.
const versitygw = "github.com/versity/versitygw/cmd/versitygw@v1.8.0"

// installS3 builds the server, which takes minutes on a machine that has never done it.
func installS3(t *testing.T) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Skip("no S3 server: there is no cache directory: ", err)
	}
	dir := filepath.Join(cache, "snipdb-test")
	install := exec.CommandContext(t.Context(), "go", "install", versitygw)
	install.Env = append(os.Environ(), "GOBIN="+dir)
	if out, err := install.CombinedOutput(); err != nil {
		t.Skipf("no S3 server: go install %s: %v\n%s", versitygw, err, out)
	}
	return filepath.Join(dir, "versitygw")
}

// startS3 starts the server with the bucket "backups" and returns its address.
func startS3(t *testing.T, key, secret string) string {
	t.Helper()
	program := installS3(t)
	dir := t.TempDir()
	for _, name := range []string{"buckets/backups", "sidecar"} {
		if err := os.MkdirAll(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := free.Addr().String()
	_ = free.Close()
	server := exec.Command(program, "--quiet", "--port", addr, "--access", key, "--secret", secret,
		"posix", "--sidecar", filepath.Join(dir, "sidecar"), filepath.Join(dir, "buckets"))
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})
	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			_ = conn.Close()
			return addr
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

//test:clients
func TestS3(t *testing.T) {
	const key, secret = "backup", "a-secret-that-nobody-may-see"
	addr := startS3(t, key, secret)
	location := "s3://backups/some/folder?region=us-east-1&use_path_style=true&endpoint=http://" + addr
	t.Setenv("AWS_ACCESS_KEY_ID", key)
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	useStore(t, open(t, location))

	t.Setenv("AWS_ACCESS_KEY_ID", "somebody")
	_, err := open(t, location).List(t.Context())
	if err == nil || strings.Contains(err.Error(), secret) {
		t.Errorf("with a wrong key: %v", err)
	}
}

func TestErrorsNameAStoreWithoutItsParameters(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<ListBucketResult></ListBucketResult>")
	}))
	t.Cleanup(server.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "backup")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	endpoint := "http://user:password@" + server.Listener.Addr().String()
	s := open(t, "s3://backups/daily?region=us-east-1&use_path_style=true&endpoint="+endpoint)
	_, err := s.Find(t.Context(), Target{})
	if want := "backup: there is no backup in s3://backups/daily"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

// The SDK prints a line for each object without a checksum, unless it is told not to look for one.
func TestS3PrintsNothing(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "content")
	}))
	t.Cleanup(server.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "backup")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	printed, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	defer func(before *os.File) { os.Stderr = before }(os.Stderr)
	os.Stderr = printed
	s := open(t, "s3://backups?region=us-east-1&use_path_style=true&endpoint="+server.URL)
	r, err := s.bucket.open(t.Context(), "key", 0)
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(r)
	if err := errors.Join(err, r.Close()); err != nil || string(content) != "content" {
		t.Errorf("got %q, %v", content, err)
	}
	if text, err := os.ReadFile(printed.Name()); err != nil || len(text) > 0 {
		t.Errorf("printed %q, %v", text, err)
	}
}

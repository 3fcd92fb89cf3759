package backup

import (
	"context"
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

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/snipdb/snipdb/storage/testenv"
)

// findMinIO returns the S3 server that .ci/install-servers has installed, or else the one in the PATH.
func findMinIO(t *testing.T) (program string) {
	t.Helper()
	cache, _ := os.UserCacheDir() // without a cache folder, the program isn't found there
	program, err := exec.LookPath(filepath.Join(cache, "snipdb", "minio", "bin", "minio"))
	if err != nil {
		program, err = exec.LookPath("minio")
	}
	if err != nil {
		t.Skipf("no S3 server; .ci/install-servers installs one: %v", err)
	}
	return program
}

// startS3 starts an S3 server without buckets, and returns its address.
func startS3(t *testing.T, key, secret string) string {
	t.Helper()
	program := findMinIO(t)
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := free.Addr().String()
	_ = free.Close()
	server := exec.Command(program, "server", "--quiet", "--address", addr, "--certs-dir", t.TempDir(), t.TempDir())
	server.Env = []string{
		"HOME=" + t.TempDir(),
		"MINIO_ROOT_USER=" + key,
		"MINIO_ROOT_PASSWORD=" + secret,
		"MINIO_BROWSER=off",
		"MINIO_UPDATE=off", // it would ask the internet for a newer version
		"MINIO_CI_CD=on",   // it would refuse a folder on the root file system, and reserve much memory
	}
	server.Stderr = t.Output()
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	})
	client := http.Client{Timeout: 5 * time.Second}
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		response, err := client.Get("http://" + addr + "/minio/health/cluster")
		if err == nil {
			_ = response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return addr
			}
		}
		if time.Now().After(deadline) {
			t.Fatalf("the S3 server isn't ready: %v, %v", response, err)
		}
	}
}

func createBucket(t *testing.T, addr, key, secret, name string) {
	t.Helper()
	client := s3.New(s3.Options{
		BaseEndpoint: new("http://" + addr),
		Region:       "us-east-1",
		UsePathStyle: true,
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: key, SecretAccessKey: secret}, nil
		}),
	})
	if _, err := client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &name}); err != nil {
		t.Fatal(err)
	}
}

func TestS3(t *testing.T) {
	testenv.Long(t)
	testenv.PreventCaching()
	const key, secret = "backup", "a-secret-that-nobody-may-see"
	addr := startS3(t, key, secret)
	createBucket(t, addr, key, secret, "backups")
	location := "s3://backups/some/folder?region=us-east-1&use_path_style=true&endpoint=http://" + addr
	openWith := func(key, secret string) *Store {
		t.Setenv("AWS_ACCESS_KEY_ID", key)
		t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
		return open(t, location)
	}
	useStore(t, openWith(key, secret))

	for _, wrong := range []struct{ key, secret, refusal string }{
		{"somebody", secret, "InvalidAccessKeyId"},
		{key, secret + "-but-wrong", "SignatureDoesNotMatch"},
	} {
		_, err := openWith(wrong.key, wrong.secret).List(t.Context())
		if err == nil || !strings.Contains(err.Error(), wrong.refusal) || strings.Contains(err.Error(), secret) {
			t.Errorf("got %v; want %s, without the secret", err, wrong.refusal)
		}
	}
}

func TestErrorsNameAStoreWithoutItsParameters(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>")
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

package backup

import (
	"encoding/pem"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// strictS3 is an S3-compatible server with one bucket in memory. Like some real ones, it refuses requests with a
// trailing checksum.
type strictS3 struct {
	mu      sync.Mutex // guards what follows
	objects map[string][]byte
	uploads map[string]map[string][]byte // parts by "key id"
	refused int
}

// openStrict starts the server with TLS and opens a store in it.
func openStrict(t *testing.T) (*strictS3, *Store) {
	t.Helper()
	fake := &strictS3{objects: map[string][]byte{}, uploads: map[string]map[string][]byte{}}
	server := httptest.NewTLSServer(fake)
	t.Cleanup(server.Close)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	block := &pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}
	if err := os.WriteFile(ca, pem.EncodeToMemory(block), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_CA_BUNDLE", ca)
	t.Setenv("AWS_ACCESS_KEY_ID", "backup")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	return fake, open(t, "s3://backups/some/folder?region=us-east-1&use_path_style=true&endpoint="+server.URL)
}

type (
	listedObject struct {
		Key          string
		Size         int
		LastModified string
	}
	listedUpload struct {
		Key       string
		UploadId  string //nolint:revive // S3's name
		Initiated string
	}
	s3Response struct {
		XMLName     xml.Name `xml:"Answer"`
		Code        string   `xml:",omitempty"`
		UploadId    string   `xml:",omitempty"` //nolint:revive // S3's name
		IsTruncated bool
		Contents    []listedObject `xml:",omitempty"`
		Upload      []listedUpload `xml:",omitempty"`
	}
)

func (f *strictS3) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	respond := func(status int, a s3Response) {
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(status)
		root := "Result"
		if a.Code != "" { // the SDK takes an error's code only from this element
			root = "Error"
		}
		_ = xml.NewEncoder(w).EncodeElement(a, xml.StartElement{Name: xml.Name{Local: root}})
	}
	content, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	if r.Header.Get("X-Amz-Trailer") != "" || strings.HasPrefix(r.Header.Get("X-Amz-Content-Sha256"), "STREAMING-") {
		f.refused++
		respond(http.StatusNotImplemented, s3Response{Code: "NotImplemented"})
		return
	}
	key := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/backups"), "/")
	query := r.URL.Query()
	id := key + " " + query.Get("uploadId")
	now := time.Now().UTC().Format(time.RFC3339)
	switch {
	case r.Method == http.MethodGet && query.Has("uploads"):
		var a s3Response
		for _, id := range slices.Sorted(maps.Keys(f.uploads)) {
			if key, id, _ := strings.Cut(id, " "); strings.HasPrefix(key, query.Get("prefix")) {
				a.Upload = append(a.Upload, listedUpload{key, id, now})
			}
		}
		respond(http.StatusOK, a)
	case r.Method == http.MethodGet && key == "":
		var a s3Response
		for _, key := range slices.Sorted(maps.Keys(f.objects)) {
			if strings.HasPrefix(key, query.Get("prefix")) {
				a.Contents = append(a.Contents, listedObject{key, len(f.objects[key]), now})
			}
		}
		respond(http.StatusOK, a)
	case r.Method == http.MethodGet && f.objects[key] == nil:
		respond(http.StatusNotFound, s3Response{Code: "NoSuchKey"})
	case r.Method == http.MethodGet:
		_, _ = w.Write(f.objects[key])
	case r.Method == http.MethodPost && query.Has("uploads"):
		id := fmt.Sprint("u", len(f.uploads))
		f.uploads[key+" "+id] = map[string][]byte{}
		respond(http.StatusOK, s3Response{UploadId: id})
	case query.Has("uploadId") && f.uploads[id] == nil:
		respond(http.StatusNotFound, s3Response{Code: "NoSuchUpload"})
	case r.Method == http.MethodPut && query.Has("partNumber"):
		f.uploads[id][fmt.Sprintf("%05s", query.Get("partNumber"))] = content
		w.Header().Set("ETag", `"x"`)
	case r.Method == http.MethodPost:
		object := []byte{}
		for _, part := range slices.Sorted(maps.Keys(f.uploads[id])) {
			object = append(object, f.uploads[id][part]...)
		}
		f.objects[key] = object
		delete(f.uploads, id)
		respond(http.StatusOK, s3Response{})
	case r.Method == http.MethodDelete && query.Has("uploadId"):
		delete(f.uploads, id)
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodDelete:
		delete(f.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodPut:
		f.objects[key] = append([]byte{}, content...)
		w.Header().Set("ETag", `"x"`)
	}
}

func TestStrictS3(t *testing.T) {
	fake, s := openStrict(t)
	useStore(t, s)
	if fake.refused > 0 {
		t.Errorf("%d requests had a checksum behind the content", fake.refused)
	}
}

// A killed backup leaves parts of an object that no listing shows and that cost money.
func TestKilledUploadsAreAborted(t *testing.T) {
	fake, s := openStrict(t)
	large := strings.Repeat("large ", 4<<20)
	m, _ := create(t, s, 1, files{"1.sst": large, "CURRENT": "x"})
	wantBackup(t, s, m.ID, files{"1.sst": large, "CURRENT": "x"})

	another := strings.Repeat("another", 10)
	killed := []string{
		"some/folder/data/" + sumOf([]byte(another)) + "-1 a",
		"some/folder/data/" + sumOf([]byte("gone")) + "-1 b",
		"somebody/else c",
	}
	fake.mu.Lock()
	for _, id := range killed {
		fake.uploads[id] = map[string][]byte{"00001": []byte("a part")}
	}
	fake.mu.Unlock()
	left := func(want ...string) {
		t.Helper()
		fake.mu.Lock()
		defer fake.mu.Unlock()
		if got := slices.Sorted(maps.Keys(fake.uploads)); !slices.Equal(got, want) {
			t.Errorf("the uploads %q are left, want %q", got, want)
		}
	}
	create(t, s, 2, files{"2.sst": another}) // has the file that the killed one had begun
	prune(t, s, "c", Keep{Last: 2})
	left(killed[1:]...)
	s.now = func() time.Time { return time.Now().Add(26 * time.Hour) } // no backup takes longer
	prune(t, s, "c", Keep{Last: 2})
	left(killed[2])
}

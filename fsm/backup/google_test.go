package backup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// fakeGoogle implements Google's documented JSON API for one bucket in memory. Every third request fails with 503. Of
// each chunk but the last, it stores only whole pieces of 256 KiB, and sometimes not all of them.
type fakeGoogle struct {
	mu       sync.Mutex // guards what follows
	requests int
	objects  map[string][]byte
	sessions map[string][]byte
	// loseWith, unless it is 0, is the status with which the next session that has stored something gets lost.
	loseWith int
}

const googlePiece = 256 << 10

func openFakeGoogle(t *testing.T) (*fakeGoogle, *Store) {
	t.Helper()
	fake := &fakeGoogle{objects: map[string][]byte{}, sessions: map[string][]byte{}}
	server := httptest.NewServer(fake)
	t.Cleanup(server.Close)
	t.Setenv("STORAGE_EMULATOR_HOST", server.URL+"/storage/v1/")
	s := open(t, "gs://backups/some/folder")
	s.bucket.(prefixed).bucket.(*retrying).provider.(*googleBucket).pause = time.Millisecond
	return fake, s
}

func (f *fakeGoogle) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	content, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	if f.requests++; f.requests%3 == 0 {
		http.Error(w, `{"error": {"message": "try again"}}`, http.StatusServiceUnavailable)
		return
	}
	query := r.URL.Query()
	key, isObject := strings.CutPrefix(r.URL.Path, "/storage/v1/b/backups/o/")
	switch {
	case r.Method == http.MethodPost && r.URL.Path == "/upload/storage/v1/b/backups/o" &&
		query.Get("uploadType") == "resumable":
		f.sessions[query.Get("name")] = []byte{}
		w.Header().Set("Location", "http://"+r.Host+"/session?"+url.Values{"name": {query.Get("name")}}.Encode())
	case r.Method == http.MethodPut && r.URL.Path == "/session":
		f.chunk(w, query.Get("name"), r.Header.Get("Content-Range"), content)
	case r.Method == http.MethodGet && r.URL.Path == "/storage/v1/b/backups/o":
		f.list(w, query.Get("prefix"), query.Get("pageToken"))
	case !isObject || f.objects[key] == nil:
		http.Error(w, `{"error": {"message": "No such object"}}`, http.StatusNotFound)
	case r.Method == http.MethodDelete:
		delete(f.objects, key)
		w.WriteHeader(http.StatusNoContent)
	case r.Method == http.MethodGet && query.Get("alt") == "media":
		object := f.objects[key]
		if r.Header.Get("Range") == "" && len(object) > googlePiece { // the connection breaks halfway
			w.Header().Set("Content-Length", fmt.Sprint(len(object)))
			_, _ = w.Write(object[:len(object)/2])
			return
		}
		var from int
		if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from); err == nil {
			w.WriteHeader(http.StatusPartialContent)
		}
		_, _ = w.Write(object[from:])
	default:
		http.Error(w, "", http.StatusMethodNotAllowed)
	}
}

func (f *fakeGoogle) chunk(w http.ResponseWriter, name, contentRange string, content []byte) {
	have := f.sessions[name]
	if f.loseWith != 0 && len(have) > 0 {
		http.Error(w, `{"error": {"message": "Backend Error"}}`, f.loseWith)
		f.loseWith = 0
		delete(f.sessions, name)
		return
	}
	span, total, _ := strings.Cut(strings.TrimPrefix(contentRange, "bytes "), "/")
	first, last := len(have), len(have)-1
	if span != "*" {
		_, _ = fmt.Sscanf(span, "%d-%d", &first, &last)
	}
	if first > len(have) || last-first+1 != len(content) {
		http.Error(w, `{"error": {"message": "Invalid range"}}`, http.StatusBadRequest)
		return
	}
	have = append(have[:first:first], content...)
	if total == fmt.Sprint(len(have)) && f.requests%2 == 0 {
		f.objects[name] = have
		delete(f.sessions, name)
		return
	}
	have = have[:max(first, (len(have)-1)/googlePiece*googlePiece)]
	f.sessions[name] = have
	if len(have) > 0 {
		w.Header().Set("Range", fmt.Sprintf("bytes=0-%d", len(have)-1))
	}
	w.WriteHeader(http.StatusPermanentRedirect)
}

// list returns one object a page.
func (f *fakeGoogle) list(w http.ResponseWriter, prefix, token string) {
	type item struct{ Name, Size, Updated string }
	var page struct {
		Kind          string `json:"kind"`
		NextPageToken string `json:"nextPageToken,omitempty"`
		Items         []item `json:"items,omitempty"`
	}
	page.Kind = "storage#objects"
	for _, key := range slices.Sorted(maps.Keys(f.objects)) {
		if !strings.HasPrefix(key, prefix) || key <= token {
			continue
		}
		if len(page.Items) > 0 {
			page.NextPageToken = page.Items[0].Name
			break
		}
		page.Items = append(page.Items, item{key, fmt.Sprint(len(f.objects[key])), time.Now().Format(time.RFC3339Nano)})
	}
	_ = json.NewEncoder(w).Encode(page)
}

func TestGoogle(t *testing.T) {
	_, s := openFakeGoogle(t)
	for _, size := range []int{0, 1, googleChunk - 1, googleChunk, googleChunk + googlePiece + 1} {
		want := strings.Repeat("0123456789abcdef", size/16+1)[:size]
		if err := s.bucket.put(t.Context(), "a b/ü?", sourceOf([]byte(want))); err != nil {
			t.Fatalf("put %d bytes: %v", size, err)
		}
		r, err := s.bucket.open(t.Context(), "a b/ü?", 0)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(r); err != nil || string(got) != want {
			t.Errorf("got %d of %d bytes, %v", len(got), size, err)
		}
		_ = r.Close()
	}
	if _, err := s.bucket.open(t.Context(), "none", 0); !errors.Is(err, fs.ErrNotExist) ||
		!strings.Contains(err.Error(), "No such object") {
		t.Errorf("an object that isn't there: %v", err)
	}
}

func TestGoogleLosesAnUploadSession(t *testing.T) {
	want := strings.Repeat("0123456789abcdef", googleChunk/16+1)
	for _, status := range []int{http.StatusGone, http.StatusNotFound} {
		fake, s := openFakeGoogle(t)
		fake.loseWith = status
		err := s.bucket.put(t.Context(), "file", sourceOf([]byte(want)))
		fake.mu.Lock()
		if got := fake.objects["some/folder/file"]; err != nil || string(got) != want || fake.loseWith != 0 {
			t.Errorf("after status %d, %d of %d bytes are stored: %v", status, len(got), len(want), err)
		}
		fake.mu.Unlock()
	}
}

func TestGoogleStore(t *testing.T) {
	_, s := openFakeGoogle(t)
	useStore(t, s)
}

// A request that gets no response is retried.
func TestGoogleWithoutAResponse(t *testing.T) {
	release := make(chan struct{})
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) == 1 {
			<-release
		}
		fmt.Fprint(w, `{"kind":"storage#objects"}`)
	}))
	t.Cleanup(server.Close)
	t.Cleanup(func() { close(release) }) // before the server waits for its handlers
	t.Setenv("STORAGE_EMULATOR_HOST", strings.TrimPrefix(server.URL, "http://"))
	b := open(t, "gs://backups").bucket.(*retrying).provider.(*googleBucket)
	b.pause = time.Millisecond
	if b.client.limit != stallLimit {
		t.Errorf("a response may take %s", b.client.limit)
	}
	b.client.limit = 100 * time.Millisecond
	if _, err := b.list(t.Context(), ""); err != nil || requests.Load() != 2 {
		t.Errorf("after %d requests: %v", requests.Load(), err)
	}
}

// Anyone who may take a backup chooses the URL. That must not let them choose who receives the node's credentials.
func TestCredentialsGoNowhereElse(t *testing.T) {
	t.Setenv("AZURE_STORAGE_ACCOUNT", "account")
	for location, want := range map[string]string{ // none of them is contacted
		"azblob://c?domain=example.com":                       "isn't one of Azure's",
		"azblob://c?storage_account=example.com/a":            "can't be the name",
		"azblob://c?domain=example.com&localemu=true":         "emulator on this machine",
		"azblob://c?protocol=http":                            "emulator on this machine",
		"azblob://c?unknown=1":                                "unknown parameter",
		"gs://b?unknown=1":                                    "unknown parameter",
		"gs://b?zonal=true":                                   "another storage class",
		"s3://b?ssetype=none":                                 "must be one of",
		"s3://b?unknown=1":                                    "unknown query parameter",
		"s3://b?region=us-east-1&use_path_style=perhaps":      "must be true or false",
		"azblob://c?protocol=http&domain=db.example.com:8001": "isn't one of Azure's",
	} {
		if _, err := openBucket(t.Context(), location, stallLimit); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", location, err, want)
		}
	}
}

package hub

import (
	"crypto/sha1"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func init() { retryPause = time.Millisecond }

const (
	model   = "acme/encoder"
	commit  = "0123456789abcdef0123456789abcdef01234567"
	config  = `{"model_type": "bert"}`
	token   = "hf_secret"
	weights = "model.safetensors"
)

var weightsContent = strings.Repeat("0123456789", 100_000)

// fakeHub responds as huggingface.co does: small files after a relative redirect, and large ones from a CDN.
type fakeHub struct {
	options Options
	public  atomic.Bool // the model needs no token

	mu       sync.Mutex
	requests []string // method, path and range
	// download, if not nil, may respond in the CDN's place.
	download func(w http.ResponseWriter, r *http.Request) (done bool)
}

func startHub(t *testing.T) *fakeHub {
	h := &fakeHub{}
	cdn := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Error("the CDN got the token")
		}
		if download := h.note(r); download == nil || !download(w, r) {
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader(weightsContent))
		}
	}))
	t.Cleanup(cdn.Close)
	hub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.note(r)
		if sent := r.Header.Get("Authorization"); sent != "Bearer "+token && (sent != "" || !h.public.Load()) {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		if r.URL.Path == "/cache/config.json" {
			objectID := sha1.Sum(fmt.Appendf(nil, "blob %d\x00%s", len(config), config))
			w.Header().Set("ETag", fmt.Sprintf(`W/"%x"`, objectID))
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader(config))
			return
		}
		rest, found := strings.CutPrefix(r.URL.EscapedPath(), "/"+model+"/resolve/")
		revision, name, _ := strings.Cut(rest, "/")
		if !found || revision != "main" && revision != "refs%2Fpr%2F1" && revision != commit {
			w.Header().Set("X-Error-Code", "RepoNotFound")
			w.WriteHeader(http.StatusNotFound)
			return
		}
		w.Header().Set("X-Repo-Commit", commit)
		switch name {
		case "config.json", "1_Pooling/config.json":
			http.Redirect(w, r, "/cache/config.json", http.StatusTemporaryRedirect)
		case weights:
			w.Header().Set("X-Linked-Etag", fmt.Sprintf(`"%x"`, sha256.Sum256([]byte(weightsContent))))
			w.Header().Set("X-Linked-Size", strconv.Itoa(len(weightsContent)))
			http.Redirect(w, r, cdn.URL+"/blob?signature=secret", http.StatusFound)
		case "unchecked":
			fmt.Fprint(w, "a proxy's login page")
		case "broken":
			w.WriteHeader(http.StatusBadGateway)
		default:
			w.Header().Set("X-Error-Code", "EntryNotFound")
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	t.Cleanup(hub.Close)
	h.options = Options{Endpoint: hub.URL, Cache: t.TempDir(), Token: token}
	return h
}

func (h *fakeHub) note(r *http.Request) func(http.ResponseWriter, *http.Request) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.requests = append(h.requests, strings.TrimSpace(r.Method+" "+r.URL.Path+" "+r.Header.Get("Range")))
	return h.download
}

// take returns the requests since the last call that contain a text.
func (h *fakeHub) take(text string) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	requests := h.requests
	h.requests = nil
	return slices.DeleteFunc(requests, func(r string) bool { return !strings.Contains(r, text) })
}

func (h *fakeHub) open(t *testing.T, model string) *Source {
	t.Helper()
	source, err := Open(model, h.options)
	if err != nil {
		t.Fatal(err)
	}
	return source
}

// read opens the model anew, as a node that starts, and returns a file's content.
func (h *fakeHub) read(t *testing.T, model, name string) (string, error) {
	source, err := Open(model, h.options)
	if err != nil {
		return "", err
	}
	file, err := source.File(t.Context(), name)
	if err != nil {
		return "", err
	}
	content, err := os.ReadFile(filepath.Join(source.Folder(), name))
	if file.SHA256 != fmt.Sprintf("%x", sha256.Sum256(content)) || file.Size != int64(len(content)) {
		t.Errorf("%+v doesn't describe the %d bytes of %s", file, len(content), name)
	}
	return string(content), err
}

func (h *fakeHub) want(t *testing.T, name, want string) {
	t.Helper()
	if got, err := h.read(t, model, name); err != nil || got != want {
		t.Errorf("%s: got %.30q, %v", name, got, err)
	}
}

func TestAModelIsDownloadedOnce(t *testing.T) {
	h := startHub(t)
	var done, total int64
	h.options.Progress = func(_, _ string, d, t int64) { done, total = d, t }
	for start := range 2 {
		h.want(t, "config.json", config)
		h.want(t, "1_Pooling/config.json", config)
		h.want(t, weights, weightsContent)
		if _, err := h.read(t, model, "modules.json"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("a file that the model lacks: %v", err)
		}
		if start == 0 {
			if main := h.take("/main/"); len(main) != 1 {
				t.Errorf("only the first request may name the branch, which can move: %q", main)
			}
		} else if requests := h.take(""); len(requests) > 0 {
			t.Errorf("the second start sends %q", requests)
		}
	}
	if done != total || total != int64(len(weightsContent)) {
		t.Errorf("the progress ends at %d of %d", done, total)
	}
	path := filepath.Join(h.options.Cache, "models--acme--encoder/snapshots", commit, weights)
	if _, err := os.Stat(path); err != nil {
		t.Errorf("the cache is not that of huggingface_hub: %v", err)
	}
	if got, err := h.read(t, model+"@"+commit, "config.json"); got != config || len(h.take("")) > 0 {
		t.Errorf("by its commit: %q, %v", got, err)
	}
}

func TestAnExpiredTokenDoesNotKeepFromAPublicModel(t *testing.T) {
	h := startHub(t)
	h.public.Store(true)
	h.options.Token = "hf_expired"
	h.want(t, "config.json", config)
	h.want(t, weights, weightsContent)
}

func TestARevisionMayHaveSlashes(t *testing.T) {
	h := startHub(t)
	for _, h.options.Offline = range []bool{false, true} {
		if got, err := h.read(t, model+"@refs/pr/1", "config.json"); got != config {
			t.Errorf("offline %v: got %q, %v", h.options.Offline, got, err)
		}
	}
}

func TestConcurrentStartsShareADownload(t *testing.T) {
	h := startHub(t)
	var nodes sync.WaitGroup
	for range 3 {
		nodes.Go(func() { h.want(t, weights, weightsContent) })
	}
	nodes.Wait()
	if downloads := h.take("GET /blob"); len(downloads) != 1 {
		t.Errorf("downloads: %q", downloads)
	}
}

func TestAnInterruptedDownloadContinues(t *testing.T) {
	h := startHub(t)
	h.download = func(w http.ResponseWriter, r *http.Request) bool {
		if r.Header.Get("Range") != "" {
			return false
		}
		w.Header().Set("Content-Length", strconv.Itoa(len(weightsContent)))
		fmt.Fprint(w, weightsContent[:300_001])
		return true
	}
	h.want(t, weights, weightsContent)
	if got, want := h.take("GET /blob"), []string{"GET /blob", "GET /blob bytes=300001-"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWrongContentIsNeverUsed(t *testing.T) {
	for content, want := range map[string]string{"x" + weightsContent[1:]: "checksum", weightsContent + "x": "longer"} {
		h := startHub(t)
		h.download = func(w http.ResponseWriter, _ *http.Request) bool {
			fmt.Fprint(w, content)
			return true
		}
		if _, err := h.read(t, model, weights); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
		h.mu.Lock()
		h.download = nil
		h.mu.Unlock()
		h.want(t, weights, weightsContent)
	}
}

func TestADamagedCacheIsRepaired(t *testing.T) {
	h := startHub(t)
	for name, content := range map[string]string{"config.json": config, weights: weightsContent} {
		h.want(t, name, content)
		path := filepath.Join(h.options.Cache, "models--acme--encoder/snapshots", commit, name)
		if err := os.WriteFile(path, []byte("x"+content[1:]), 0o644); err != nil {
			t.Fatal(err)
		}
		h.options.Offline = true
		if _, err := h.read(t, model, name); !errors.Is(err, errChecksum) {
			t.Errorf("%s, offline: %v", name, err)
		}
		h.options.Offline = false
		h.want(t, name, content)
	}
}

// A failure must not pass for a file that the model lacks: the model would run with the wrong settings.
func TestFailuresSayWhatToDo(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	// It drops every connection. The port of a closed server would be free for the servers that start below.
	dropping := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		panic(http.ErrAbortHandler)
	}))
	defer dropping.Close()
	for _, test := range []struct {
		model, name string
		change      func(o *Options)
		want        string
	}{
		{"acme/typo", "config.json", nil, "Check the name"},
		{model + "@v9", "config.json", nil, "no such model or revision"},
		{model, "config.json", func(o *Options) { o.Token = "" }, "HF_TOKEN"},
		{model, "config.json", func(o *Options) { o.Token = "hf_old" }, "the token has expired"},
		{model + "@a/../../b", "config.json", nil, "neither a folder nor a name"},
		{model, "broken", nil, "status 502"},
		{model, "unchecked", nil, "can't be checked"},
		{model, "../../file", nil, "not the name of a file"},
		{model, "config.json", func(o *Options) { o.Endpoint = dropping.URL }, "Check the network"},
		{model, "config.json", func(o *Options) { o.Endpoint = "mirror" }, "HF_ENDPOINT: it must be a URL"},
		{model, "config.json", func(o *Options) { o.Cache = file }, "Set HF_HOME"},
		{model, "config.json", func(o *Options) { o.Cache = "" }, "set HF_HOME"},
		{"../encoder", "config.json", nil, "neither a folder nor a name"},
		{file, "config.json", nil, "give the folder"},
	} {
		h := startHub(t)
		if test.change != nil {
			test.change(&h.options)
		}
		_, err := h.read(t, test.model, test.name)
		if err == nil || errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), test.want) ||
			strings.Contains(err.Error(), "secret") {
			t.Errorf("%s of %s: got %v, want %s", test.name, test.model, err, test.want)
		}
	}
}

func TestOfflineSendsNoRequest(t *testing.T) {
	h := startHub(t)
	h.options.Offline = true
	_, err := h.read(t, model, "config.json")
	if err == nil || !strings.Contains(err.Error(), "HF_HUB_OFFLINE") || len(h.take("")) > 0 {
		t.Errorf("got %v", err)
	}
}

func TestFromEnvironment(t *testing.T) {
	home := t.TempDir()
	if err := os.WriteFile(filepath.Join(home, "token"), []byte("saved\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for environ, want := range map[string]string{
		"":                                  "https://huggingface.co   false",
		"HOME=~":                            "https://huggingface.co ~/.cache/huggingface/hub  false",
		"HOME=/h XDG_CACHE_HOME=~/x":        "https://huggingface.co ~/x/huggingface/hub  false",
		"HOME=/h HF_HOME=~":                 "https://huggingface.co ~/hub saved false",
		"HF_HOME=~ HF_HUB_CACHE=/c":         "https://huggingface.co /c saved false",
		"HF_HOME=~ HF_TOKEN=own":            "https://huggingface.co ~/hub own false",
		"HF_ENDPOINT=http://mirror.test/a/": "http://mirror.test/a   false",
		"HF_HUB_OFFLINE=TRUE":               "https://huggingface.co   true",
	} {
		o := FromEnvironment(strings.Fields(strings.ReplaceAll(environ, "~", home)))
		got := strings.ReplaceAll(fmt.Sprintf("%s %s %s %v", o.Endpoint, o.Cache, o.Token, o.Offline), home, "~")
		if got != want {
			t.Errorf("%s: got %q, want %q", environ, got, want)
		}
	}
}

func TestPathsInTheEnvironmentAreExpanded(t *testing.T) {
	for variable, want := range map[string]string{
		"HF_HOME=~":              "/h/hub",
		"HF_HOME=~/hf":           "/h/hf/hub",
		"HF_HOME=/a/~":           "/a/~/hub",
		"HF_HUB_CACHE=${HOME}/c": "/h/c",
		"HF_HUB_CACHE=/$UNSET":   "/$UNSET",
		"XDG_CACHE_HOME=~/x":     "/h/x/huggingface/hub",
	} {
		if got := FromEnvironment([]string{"HOME=/h", variable}).Cache; got != want {
			t.Errorf("%s: the cache is %s, want %s", variable, got, want)
		}
	}
}

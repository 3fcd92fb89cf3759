package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

// A fault simulates a bad connection. It gets the store's finished response, and decides what reaches the client.
type fault func(w http.ResponseWriter, r *http.Request, body []byte)

func loseResponse(_ http.ResponseWriter, r *http.Request, _ []byte) { <-r.Context().Done() }

func cutBody(w http.ResponseWriter, _ *http.Request, body []byte) {
	w.Header().Set("Content-Length", fmt.Sprint(len(body)))
	_, _ = w.Write(body[:len(body)/2])
	_ = http.NewResponseController(w).Flush()
}

func stallBody(w http.ResponseWriter, r *http.Request, body []byte) {
	cutBody(w, r, body)
	loseResponse(w, r, body)
}

// badLink is a proxy in front of a fake store. It applies a fault to the next successful request, and implements range
// requests.
type badLink struct {
	store        http.Handler
	next         atomic.Pointer[fault]
	ignoreRanges bool
	resumed      atomic.Bool
}

func (l *badLink) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	wanted := r.Header.Get("Range") + r.Header.Get("X-Ms-Range")
	r.Header.Del("Range")
	got := httptest.NewRecorder()
	l.store.ServeHTTP(got, r)
	maps.Copy(w.Header(), got.Header())
	if got.Code/100 == 2 {
		if f := l.next.Swap(nil); f != nil {
			(*f)(w, r, got.Body.Bytes())
			return
		}
		if wanted != "" && !l.ignoreRanges {
			l.resumed.Store(true)
			r.Header.Set("Range", wanted)
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(got.Body.Bytes()))
			return
		}
	}
	w.WriteHeader(got.Code)
	_, _ = got.Body.WriteTo(w)
}

// openBehind opens a provider's fake store behind a link.
func openBehind(t *testing.T, link *badLink, scheme string, stall time.Duration) bucket {
	t.Helper()
	server := httptest.NewServer(link)
	t.Cleanup(server.Close)
	location := scheme + "://backups"
	switch scheme {
	case "s3":
		link.store = &strictS3{objects: map[string][]byte{}, uploads: map[string]map[string][]byte{}}
		t.Setenv("AWS_ACCESS_KEY_ID", "backup")
		t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
		location += "?region=us-east-1&use_path_style=true&endpoint=" + server.URL
	case "gs":
		link.store = &fakeGoogle{objects: map[string][]byte{}, sessions: map[string][]byte{}}
		t.Setenv("STORAGE_EMULATOR_HOST", server.URL)
	case "azblob":
		link.store = &fakeAzure{objects: map[string][]byte{}, blocks: map[string][]byte{}}
		t.Setenv("AZURE_STORAGE_ACCOUNT", "account")
		t.Setenv("AZURE_STORAGE_SAS_TOKEN", "sig=a%2Bsignature")
		location += "?protocol=http&localemu=true&domain=" + server.Listener.Addr().String()
	}
	b, err := openBucket(t.Context(), location, stall)
	if err != nil {
		t.Fatal(err)
	}
	if google, ok := b.(*retrying).provider.(*googleBucket); ok {
		google.pause = time.Millisecond
	}
	return b
}

func wantObject(ctx context.Context, b bucket, key, want string) error {
	r, err := b.open(ctx, key, 0)
	if err != nil {
		return err
	}
	defer r.Close()
	got, err := io.ReadAll(r)
	if err == nil && string(got) != want {
		return fmt.Errorf("%s has %.50q", key, got)
	}
	return err
}

func TestEveryProviderSurvivesABadConnection(t *testing.T) {
	const key, content = "data/key", "the content of an object"
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	get := func(b bucket) error { return wantObject(ctx, b, key, content) }
	put := func(b bucket) error { return errors.Join(b.put(ctx, key, sourceOf([]byte(content))), get(b)) }
	remove := func(b bucket) error { return b.remove(ctx, key) }
	list := func(b bucket) error {
		all, err := b.list(ctx, dataPrefix)
		if err == nil && len(all) != 1 {
			return fmt.Errorf("listed %v", all)
		}
		return err
	}
	var wait sync.WaitGroup // the cases mostly wait, so all run at once
	defer wait.Wait()
	for scheme := range providers {
		for _, c := range []struct {
			name                  string
			do                    func(bucket) error
			fault                 fault
			resumes, ignoreRanges bool
		}{
			{name: "an upload without a response", do: put, fault: loseResponse},
			{name: "a deletion without a response", do: remove, fault: loseResponse},
			{name: "a listing without a response", do: list, fault: loseResponse},
			{name: "a listing that breaks", do: list, fault: cutBody},
			{name: "a listing that stalls", do: list, fault: stallBody},
			{name: "a download without a response", do: get, fault: loseResponse},
			{name: "a download that breaks", do: get, fault: cutBody, resumes: true},
			{name: "a download that stalls", do: get, fault: stallBody, resumes: true},
			{name: "a download that breaks, without ranges", do: get, fault: cutBody, ignoreRanges: true},
		} {
			link := &badLink{ignoreRanges: c.ignoreRanges}
			b := openBehind(t, link, scheme, time.Second)
			if err := put(b); err != nil {
				t.Fatal(scheme, err)
			}
			link.next.Store(&c.fault)
			wait.Go(func() {
				if err := c.do(b); err != nil || link.resumed.Load() != c.resumes {
					t.Errorf("%s, %s: %v; resumed: %t", scheme, c.name, err, link.resumed.Load())
				}
			})
		}
	}
}

// The first attempt to complete a multipart upload succeeds, but its response is lost. The second attempt then gets
// NoSuchUpload.
func TestAnUploadWasCompletedUnseen(t *testing.T) {
	link := &badLink{}
	s := open(t, "file://"+t.TempDir())
	s.bucket = openBehind(t, link, "s3", stallLimit)
	store := link.store
	var once sync.Once
	link.store = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost && r.URL.Query().Has("uploadId") {
			once.Do(func() { store.ServeHTTP(httptest.NewRecorder(), r) })
		}
		store.ServeHTTP(w, r)
	})
	large := files{"1.sst": strings.Repeat("x", 17<<20)}
	m, _ := create(t, s, 1, large)
	wantBackup(t, s, m.ID, large)
}

var errBusy = errors.New("busy")

// trickling is a provider whose downloads slowly deliver two bytes and then break.
type trickling struct{ inMemory }

func (trickling) transient(err error) bool { return errors.Is(err, errBusy) }

func (p trickling) open(_ context.Context, key string, offset int64) (io.ReadCloser, error) {
	time.Sleep(retryLimit / 2)
	switch rest := p.inMemory[key][offset:]; len(rest) {
	case 0:
		return nil, errors.New("range not satisfiable")
	case 1:
		return io.NopCloser(strings.NewReader(rest)), nil
	default:
		broken := iotest.ErrReader(&networkError{io.ErrUnexpectedEOF, receiving})
		return io.NopCloser(io.MultiReader(strings.NewReader(rest[:2]), broken)), nil
	}
}

func TestADownloadContinuesWhileBytesArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &retrying{provider: trickling{inMemory{"key": "0123456789"}}}
		if err := wantObject(t.Context(), b, "key", "0123456789"); err != nil {
			t.Error(err)
		}
	})
}

func TestRetriesEnd(t *testing.T) {
	refused := &networkError{errors.New("connection refused"), connecting}
	for _, c := range []struct {
		name    string
		err     error
		reached bool
		want    time.Duration
	}{
		{"a busy store", errBusy, false, retryLimit},
		{"a store that has gone away", refused, true, retryLimit},
		{"a wrong address", refused, false, 0},
		{"a store that was silent for all of the provider's attempts", &networkError{errStalled, sending}, true, 0},
		{"a missing object", fs.ErrNotExist, true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := &retrying{provider: trickling{}}
			b.reached.Store(c.reached)
			start := time.Now()
			err := b.do(t.Context(), func() error { return c.err })
			if took := time.Since(start); !errors.Is(err, c.err) || took > c.want || took < c.want-maxPause {
				t.Errorf("%s: %v after %v", c.name, err, took)
			}
		})
	}
}

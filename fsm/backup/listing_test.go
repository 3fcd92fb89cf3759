package backup

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestAListingThatMayBeIncompleteIsRefused(t *testing.T) {
	const first = "<ListBucketResult><Contents><Key>data/a</Key></Contents>"
	for scheme, bodies := range map[string][]string{
		"s3": {
			"", "<html></html>", first, first + "</ListBucketResult>",
			first + "<IsTruncated>true</IsTruncated></ListBucketResult>",
		},
		"gs":     {"", "null", "{}", `{"error":{"code":503}}`, `{"items":[{"name":"data/a"}`},
		"azblob": {"", "<html></html>", "<EnumerationResults><Blobs></Blobs>"},
	} {
		link := new(badLink)
		b := openBehind(t, link, scheme, time.Minute)
		for _, body := range bodies {
			link.next.Store(new(fault(func(w http.ResponseWriter, _ *http.Request, _ []byte) {
				_, _ = io.WriteString(w, body)
			})))
			if all, err := b.list(t.Context(), dataPrefix); err == nil {
				t.Errorf("%s takes %q for the list %v", scheme, body, all)
			}
		}
	}
}

func TestRedirectsAreNotFollowed(t *testing.T) {
	var followed atomic.Bool
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { followed.Store(true) }))
	t.Cleanup(elsewhere.Close)
	for _, scheme := range []string{"gs", "azblob"} {
		link := new(badLink)
		b := openBehind(t, link, scheme, time.Minute)
		link.next.Store(new(fault(func(w http.ResponseWriter, r *http.Request, _ []byte) {
			http.Redirect(w, r, elsewhere.URL, http.StatusTemporaryRedirect)
		})))
		if _, err := b.list(t.Context(), dataPrefix); err == nil || followed.Swap(false) {
			t.Errorf("%s has followed a redirect: %v", scheme, err)
		}
	}
}

// forgetful is a bucket whose listings leave out the keys with a prefix, a number of times.
type forgetful struct {
	bucket
	prefix string
	times  int
}

func (f *forgetful) list(ctx context.Context, prefix string) ([]object, error) {
	all, err := f.bucket.list(ctx, prefix)
	if f.times == 0 || !strings.HasPrefix(f.prefix, prefix) {
		return all, err
	}
	f.times--
	return slices.DeleteFunc(all, func(o object) bool { return strings.HasPrefix(o.key, f.prefix) }), err
}

// agedStore returns a store in a folder with a backup of each of the clusters c and other. Their files are old enough
// to be pruned.
func agedStore(t *testing.T) (s *Store, dir string) {
	dir = t.TempDir()
	s = open(t, "file://"+dir)
	createFor(t, s, "c", 1, files{"1.sst": "own"})
	createFor(t, s, "other", 1, files{"1.sst": "other"})
	s.now = func() time.Time { return time.Now().Add(72 * time.Hour) }
	return s, dir
}

func wantDataFiles(t *testing.T, dir string, want int) {
	t.Helper()
	if left, err := os.ReadDir(filepath.Join(dir, dataPrefix)); err != nil || len(left) != want {
		t.Errorf("%d data files are left, want %d: %v", len(left), want, err)
	}
}

func TestPruneKeepsTheFilesOfBackupsThatAListingOmits(t *testing.T) {
	const always = -1
	for name, c := range map[string]struct {
		omitted forgetful
		keep    Keep
	}{
		"all":                     {forgetful{prefix: "backups/", times: always}, Keep{Last: 1}},
		"the cluster's own":       {forgetful{prefix: "backups/c/", times: always}, Keep{Last: 1}},
		"another cluster's, once": {forgetful{prefix: "backups/other/", times: 1}, Keep{Last: 1}},
		"all, once, keeping none": {forgetful{prefix: "backups/", times: 1}, Keep{None: true}},
	} {
		t.Run(name, func(t *testing.T) {
			s, dir := agedStore(t)
			c.omitted.bucket = s.bucket
			s.bucket = &c.omitted
			prune(t, s, "c", c.keep)
			wantDataFiles(t, dir, 2)
		})
	}
}

func TestPruneKeepsTheFilesOfAShardThatAListingOmits(t *testing.T) {
	for _, omitted := range []string{"d", "b"} {
		c := simulate(t)
		for _, shard := range c.shards {
			if err := os.WriteFile(filepath.Join(c.empty, "a.sst"), []byte(shard.Name), 0o600); err != nil {
				t.Fatal(err)
			}
			c.backUp(shard)
		}
		c.pass(3 * maxBackup)
		c.Store.bucket = &forgetful{bucket: c.bucket, prefix: manifestPrefix + omitted + "/", times: -1}
		prune(t, c.Store, "d", Keep{Last: 1})
		if left, err := c.bucket.list(t.Context(), dataPrefix); err != nil || len(left) != 2 {
			t.Errorf("without the backups of %s, these files are left: %v, %v", omitted, left, err)
		}
	}
}

func TestARestoreFindsTheLogThatOneListingOmits(t *testing.T) {
	s, _ := agedStore(t)
	appendLog(t, s, 2, 5, s.now())
	s.bucket = &forgetful{bucket: s.bucket, prefix: "log/c/", times: 1}
	if found, err := s.Confirming().Find(t.Context(), Target{Cluster: "c"}); err != nil || len(found.Log) != 1 {
		t.Errorf("found %+v, %v", found, err)
	}
}

func TestKeepingNoneEmptiesAStoreWithoutManifests(t *testing.T) {
	s, dir := agedStore(t)
	if err := os.RemoveAll(filepath.Join(dir, manifestPrefix)); err != nil {
		t.Fatal(err)
	}
	prune(t, s, "c", Keep{None: true})
	wantDataFiles(t, dir, 0)
}

func TestAFolderListsWhatItsLinksLeadTo(t *testing.T) {
	for _, linked := range []string{"backups", "backups/other"} {
		s, dir := agedStore(t)
		volume := filepath.Join(t.TempDir(), "volume")
		if err := os.Rename(filepath.Join(dir, linked), volume); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(volume, filepath.Join(dir, linked)); err != nil {
			t.Fatal(err)
		}
		if all, err := s.List(t.Context()); err != nil || len(all) != 2 {
			t.Errorf("with a link at %s, there are %d backups: %v", linked, len(all), err)
		}
		if err := os.RemoveAll(volume); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Prune(t.Context(), "c", Keep{Last: 1}); err == nil {
			t.Errorf("a broken link at %s counts as an empty folder", linked)
		}
		wantDataFiles(t, dir, 2)
	}
}

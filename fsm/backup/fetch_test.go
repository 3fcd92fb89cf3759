package backup

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// distant is a bucket that takes a second to open an object.
type distant struct{ bucket }

func (d distant) open(ctx context.Context, key string, offset int64) (io.ReadCloser, error) {
	time.Sleep(time.Second)
	return d.bucket.open(ctx, key, offset)
}

func TestFourFilesAreFetchedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "file://"+t.TempDir())
		m, _ := create(t, s, 1, files{"1": "a", "2": "b", "3": "c", "4": "d", "5": "e"})
		s.bucket = distant{s.bucket}
		start := time.Now()
		var done int64
		err := s.Fetch(t.Context(), m, t.TempDir()+"/db", func(bytes int64) { done = bytes })
		if took := time.Since(start); err != nil || took != 2*time.Second || done != m.Bytes() {
			t.Errorf("%d bytes in %v: %v", done, took, err)
		}
	})
}

func TestAFilePassesTheRateLimitOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "file://"+t.TempDir())
		s.limit.SetLimit(chunkBytes)
		for i, name := range []string{"new", "stored-under-another-name"} {
			start := time.Now()
			create(t, s, uint64(i), files{name: strings.Repeat("x", 8*chunkBytes)})
			if took := time.Since(start).Round(time.Second); took < 7*time.Second || took > 8*time.Second {
				t.Errorf("%s took %v", name, took)
			}
		}
	})
}

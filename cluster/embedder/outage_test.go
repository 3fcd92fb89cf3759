package embedder

import (
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/snippet"
)

func changingCollection() *snippet.Collection {
	return &snippet.Collection{ID: 1, Embedder: "e", Next: snippet.NextGeneration{Space: 2, Embedder: "next"}}
}

func TestSearchesUseWordsWhileTheOldModelIsDown(t *testing.T) {
	for status, atOnce := range map[int]bool{401: true, 403: true, 404: true, 400: false, 429: false, 503: false} {
		synctest.Test(t, func(t *testing.T) {
			var failing atomic.Bool
			e, _ := embedding(t, &memory{}, &fakeModel{fault: func(_ []string, w http.ResponseWriter) bool {
				if failing.Load() {
					w.WriteHeader(status)
				}
				return failing.Load()
			}}, Options{})
			c := changingCollection()
			search := func(text string, wantVector, wantWords bool) {
				t.Helper()
				_, err := e.Query(t.Context(), c, text)
				if (err == nil) != wantVector || errors.Is(err, contract.ErrOtherModel) != wantWords {
					t.Errorf("status %d, %s: %v", status, text, err)
				}
				time.Sleep(time.Minute)
			}
			search("a cached query", true, false)
			failing.Store(true)
			search("the first failure", false, atOnce)
			search("a cached query", false, true)
			if e.Progress(c).Error == "" {
				t.Errorf("status %d: the collection shows no error", status)
			}
			failing.Store(false)
			search("after the recovery", true, false)
			if err := e.OldModelOutage(c); err != nil {
				t.Errorf("status %d: after the recovery, %v", status, err)
			}
		})
	}
}

// A follower embeds no snippets. So a write that waits there for its vectors learns only from probes that the old model
// is down.
func TestProbesFindAnOldModelThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &loadingModel{}
		e, _ := embedding(t, &memory{}, &m.fakeModel, Options{})
		e.models["e"].client.Transport = m
		c := changingCollection()
		if err := e.OldModelOutage(c); err != nil {
			t.Fatalf("before any call: %v", err)
		}
		time.Sleep(7 * time.Second)
		began := time.Now()
		if _, err := e.Query(t.Context(), c, "a"); !errors.Is(err, contract.ErrOtherModel) || time.Since(began) > 0 {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

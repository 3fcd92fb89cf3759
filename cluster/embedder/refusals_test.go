package embedder

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/status"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestExhaustedCreditIsNoRateLimit(t *testing.T) {
	for code, body := range map[int]string{
		429: `{"error":{"message":"No credit is left.","type":"insufficient_quota"}}`,
		402: `{"detail":"No credit is left."}`,
	} {
		synctest.Test(t, func(t *testing.T) {
			n := &memory{}
			n.add(0, "a text", "another")
			m := &fakeModel{fault: func(_ []string, w http.ResponseWriter) bool {
				w.WriteHeader(code)
				_, _ = io.WriteString(w, body)
				return true
			}}
			e, _ := embedding(t, n, m, Options{})
			time.Sleep(10 * time.Minute)
			if calls := len(m.times()); calls > 30 {
				t.Errorf("status %d: %d calls in ten minutes", code, calls)
			}
			if err := e.Probe(t.Context(), "e"); err == nil || !strings.Contains(err.Error(), "No credit") {
				t.Errorf("status %d: the probe gives %v", code, err)
			}
			if transient, err := e.CheckWorks(t.Context(), "e"); transient || err == nil {
				t.Errorf("status %d: %v counts as transient", code, err)
			}
		})
	}
}

func TestARateLimitIsReportedOnceItHasLastedMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &memory{}
		n.add(0, "a text")
		var ended atomic.Bool
		e, _ := embedding(t, n, &fakeModel{fault: func(_ []string, w http.ResponseWriter) bool {
			return !ended.Load() && refuse(w, 429, "the quota for today is used up")
		}}, Options{})
		time.Sleep(90 * time.Second)
		if probe, lasting := e.Probe(t.Context(), "e"), e.LastingLimit("e"); probe != nil || lasting != nil {
			t.Errorf("after 90 s: %v, %v", probe, lasting)
		}
		time.Sleep(90 * time.Second)
		if err := e.LastingLimit("e"); err == nil || !strings.Contains(err.Error(), "3 minutes") {
			t.Errorf("after three minutes: %v", err)
		}
		ended.Store(true)
		time.Sleep(2 * time.Minute)
		if err := e.LastingLimit("e"); err != nil {
			t.Errorf("after the limit: %v", err)
		}
	})
}

func TestAServersLimitOfTextsIsLearned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &memory{}
		for i := range 480 {
			n.add(0, fmt.Sprint("text ", i))
		}
		m := &fakeModel{fault: func(texts []string, w http.ResponseWriter) bool {
			// The fake clock advances only when all goroutines wait. So the leader has handled every earlier answer
			// before this one arrives, and the scheduler can't change how many batches begin with an outdated limit.
			time.Sleep(time.Millisecond)
			return len(texts) > 10 && refuse(w, 413, "batch size > maximum allowed batch size 10")
		}}
		embedding(t, n, m, Options{})
		time.Sleep(time.Minute)
		if calls := len(m.times()); n.embedded(0) != 480 || calls > 90 { // 60 calls have 8 texts
			t.Errorf("%d texts have a vector after %d calls", n.embedded(0), calls)
		}
	})
}

func TestAnErrorWithStatus200IsShown(t *testing.T) {
	const body = `{"error":"no route POST /v1"}`
	m := modelAt(t, Options{Dimensions: 2}, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) })
	_, ofReranker := endpoint{}.parseScores([]byte(body), 1)
	for _, err := range []error{ask(t, m), ofReranker} {
		if !strings.Contains(err.Error(), "no route") {
			t.Error(err)
		}
	}
}

func TestAPeriodOfRefusalsLeavesNothingBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &memory{}
		add := func(from, to int) {
			var texts []string
			for i := from; i < to; i++ {
				texts = append(texts, fmt.Sprint("text ", i))
			}
			n.add(0, texts...)
		}
		add(0, 500)
		var calls atomic.Int64
		var recovered atomic.Bool
		m := &fakeModel{fault: func(texts []string, w http.ResponseWriter) bool {
			time.Sleep(time.Millisecond)
			isProbe := len(texts) == 1 && texts[0] == probeText
			return !recovered.Load() && !isProbe && calls.Add(1)%10 < 7 && refuse(w, 400, "no")
		}}
		e, _ := embedding(t, n, m, Options{})
		progress := func() *status.Embedding { return e.Progress(&snippet.Collection{Embedder: "e"}) }
		time.Sleep(3 * time.Second)
		if size := e.models["e"].batchSize(); size > 4 || progress().Refused == 0 {
			t.Fatalf("the refusals have had no effect: batches of %d, %+v", size, progress())
		}

		recovered.Store(true)
		time.Sleep(time.Minute)
		if p := progress(); n.embedded(0) != 500 || p.Refused != 0 || p.Error != "" {
			t.Errorf("%d of 500 texts have a vector: %+v", n.embedded(0), p)
		}
		before := len(m.times())
		add(500, 820)
		time.Sleep(time.Second)
		if calls := len(m.times()) - before; n.embedded(0) != 820 || calls > 20 {
			t.Errorf("%d of 320 new texts have a vector after %d calls", n.embedded(0)-500, calls)
		}
	})
}

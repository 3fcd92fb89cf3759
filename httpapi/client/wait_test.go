package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// slowEmbedder simulates a node with one document of 20 texts. Every 5 seconds, one more text gets its vector.
type slowEmbedder struct {
	began time.Time
	// old is how many texts have a vector before the write.
	old int
	// stopsAfter is how many further texts ever get a vector.
	stopsAfter int
	// warning comes with the response to the write.
	warning string
}

func (e slowEmbedder) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	doc := wire.Document{ID: "a", Snippets: make([]wire.Snippet, 20)}
	for i := range e.old + min(int(time.Since(e.began)/(5*time.Second)), e.stopsAfter) {
		doc.Snippets[i].Embedded = true
	}
	var body any = wire.DocumentList{Items: []wire.Document{doc}}
	if r.Method != http.MethodGet {
		w.Header().Set(wire.HeaderWarning, e.warning)
		w.WriteHeader(http.StatusAccepted)
		body = doc
	}
	err := json.NewEncoder(w).Encode(body)
	return w.Result(), err
}

func TestAWaitForVectorsLastsWhileTheyMakeProgress(t *testing.T) {
	noEmbedder := wire.NoEmbedderWarning("c", "")
	for _, tt := range []struct {
		name              string
		node              slowEmbedder
		timeout, deadline time.Duration
		seconds           float64
		warning           string
	}{
		{"progress", slowEmbedder{stopsAfter: 20}, 0, time.Hour, 100, ""},
		{"a stall", slowEmbedder{stopsAfter: 8}, 0, time.Hour, 70, waitEndedEarly},
		{"the embedder is down", slowEmbedder{}, 0, time.Hour, 10, waitEndedEarly},
		{"another warning", slowEmbedder{warning: "other"}, 0, time.Hour, 10, waitEndedEarly},
		{"no embedder", slowEmbedder{warning: noEmbedder}, 0, time.Hour, 0, noEmbedder},
		{"the client's timeout", slowEmbedder{stopsAfter: 20}, time.Minute, time.Hour, 60, waitEndedEarly},
		{"the context's deadline", slowEmbedder{stopsAfter: 20}, 0, time.Minute, 54, waitEndedEarly},
	} {
		synctest.Test(t, func(t *testing.T) {
			tt.node.began = time.Now()
			var warned string
			cl, err := New([]string{"node.invalid"}, Options{
				HTTPClient: &http.Client{Transport: tt.node}, Timeout: tt.timeout,
				OnWarning: func(text string) { warned = text },
			})
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			ctx, cancel := context.WithTimeout(t.Context(), tt.deadline)
			defer cancel()
			_, meta, err := cl.PutDocument(ctx, "c", "a", wire.DocumentInput{}, WaitEmbedded())
			if took := time.Since(tt.node.began).Seconds(); took < tt.seconds || took > tt.seconds+2 {
				t.Errorf("%s: the call took %g s, want %g", tt.name, took, tt.seconds)
			}
			endedEarly := meta.Status == http.StatusAccepted
			if err != nil || meta.Warning != tt.warning || warned != tt.warning || endedEarly != (warned != "") {
				t.Errorf("%s: got %+v, the warning %q, and %v", tt.name, meta, warned, err)
			}
		})
	}
}

func TestOldVectorsAreNoProgressOfAnAppend(t *testing.T) {
	for node, seconds := range map[slowEmbedder]float64{{old: 19}: 10, {old: 10, stopsAfter: 10}: 50} {
		synctest.Test(t, func(t *testing.T) {
			node.began = time.Now()
			cl, err := New([]string{"node.invalid"}, Options{
				HTTPClient: &http.Client{Transport: node}, OnWarning: func(string) {},
			})
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			in := wire.SnippetsInput{Snippets: []wire.SnippetInput{{Content: "new"}}}
			_, _, err = cl.AppendSnippets(t.Context(), "c", "a", in, WaitEmbedded())
			if took := time.Since(node.began).Seconds(); err != nil || took < seconds || took > seconds+2 {
				t.Errorf("with %d old vectors, the call took %g s, want %g: %v", node.old, took, seconds, err)
			}
		})
	}
}

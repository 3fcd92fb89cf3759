package embedder

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

func TestRemoteReranker(t *testing.T) {
	results := func(first, second string) string {
		return `[{"index":1,"relevance_score":` + second + `},{"index":0,"relevance_score":` + first + `}]`
	}
	for _, c := range []struct {
		name   string
		status int
		body   string
		want   string // the logits, or a part of the error
	}{
		{"probabilities", 200, `{"results":` + results("0.5", "0.8808") + `}`, "[0.0 2.0]"},
		{"certainties", 200, `{"results":` + results("0", "1") + `}`, "[-16.1 16.1]"},
		{"logits", 200, `{"results":` + results("-4.3", "0.5") + `}`, "[-4.3 0.5]"},
		{"under another name", 200, `{"data":` + results("-1", "1") + `}`, "[-1.0 1.0]"},
		{"too few", 200, `{"results":[{"index":0,"relevance_score":1}]}`, "1 scores for 2 texts"},
		{"one text twice", 200, `{"results":[{"index":0,"relevance_score":1},{"index":0,"relevance_score":1}]}`, "each text"},
		{"a score of null", 200, `{"results":` + results("null", "1") + `}`, "each text"},
		{"an infinite score", 200, `{"results":` + results("1e99", "1") + `}`, "not the JSON"},
		{"an error", 404, `{"message":"no such model"}`, "status 404: no such model"},
		{"a wrong key", 401, `{"message":"sk-1 is wrong"}`, "401: check the key"},
	} {
		t.Run(c.name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				var in rerankRequest
				if err := json.NewDecoder(r.Body).Decode(&in); err != nil || in.Model != "m" || in.Query != "q" ||
					!slices.Equal(in.Documents, []string{"a", " "}) || r.Header.Get("Authorization") != "Bearer sk-1" {
					t.Errorf("the request is %+v, %v", in, err)
				}
				w.WriteHeader(c.status)
				_, _ = io.WriteString(w, c.body)
			}))
			defer server.Close()
			r := NewRemoteReranker(server.URL, "m", "sk-1")
			defer r.Close()
			logits, err := r.Score(t.Context(), "q", []string{"a", ""})
			if got := fmt.Sprintf("%.1f %v", logits, err); !strings.Contains(got, c.want) || strings.Contains(got, "sk-1") {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

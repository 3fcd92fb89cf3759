package embedder

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"unicode/utf8"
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
		{"cosines", 200, `{"results":` + results("-0.1", "0.8808") + `}`, "[-18.1 2.0]"},
		{"a cosine that is rounded up", 200, `{"results":` + results("0.5", "1.001") + `}`, "[0.0 16.1]"},
		{"under another name", 200, `{"data":` + results("-2", "1") + `}`, "[-2.0 1.0]"},
		{"a bare list", 200, ` [{"index":1,"score":0.5},{"index":0,"score":0.8808}]`, "[2.0 0.0]"},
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
				if err := json.NewDecoder(r.Body).Decode(&in); err != nil || in.Model != "m" ||
					r.Header.Get("Authorization") != "Bearer sk-1" ||
					in.Query != scaleProbeQuery &&
						(in.Query != "q" || !slices.Equal(in.Documents, []string{"a", " "})) {
					t.Errorf("the request is %+v, %v", in, err)
				}
				w.WriteHeader(c.status)
				_, _ = io.WriteString(w, c.body)
			}))
			defer server.Close()
			r := NewRemoteReranker(RerankerOptions{URL: server.URL, Model: "m", Key: "sk-1"})
			defer r.Close()
			logits, err := r.Score(t.Context(), "q", []string{"a", ""})
			if got := fmt.Sprintf("%.1f %v", logits, err); !strings.Contains(got, c.want) || strings.Contains(got, "sk-1") {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

// rerankServer starts a rerank API in Cohere's form, and returns its client and the number of its calls. score returns
// the score of a pair, or a status and a body with which the whole call fails.
func rerankServer(t *testing.T, score func(query, text string) (float64, int, string)) (
	*RemoteReranker, *atomic.Int64,
) {
	t.Helper()
	calls := new(atomic.Int64)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		calls.Add(1)
		var in rerankRequest
		decoder := json.NewDecoder(r.Body)
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(&in); err != nil {
			t.Error(err)
		}
		var results []string
		for i, text := range in.Documents {
			value, status, body := score(in.Query, text)
			if status != 0 {
				http.Error(w, body, status)
				return
			}
			results = append(results, fmt.Sprintf(`{"index":%d,"relevance_score":%v}`, i, value))
		}
		fmt.Fprintf(w, `{"results":[%s]}`, strings.Join(results, ","))
	}))
	t.Cleanup(server.Close)
	r := NewRemoteReranker(RerankerOptions{URL: server.URL})
	t.Cleanup(r.Close)
	return r, calls
}

func TestARefusedRerankingIsShortened(t *testing.T) {
	const (
		vLLM  = `{"error":{"message":"This model's maximum context length is 512 tokens.","code":400}}`
		llama = `{"error":{"code":500,"message":"input is too large to process. increase the physical batch size"}}`
	)
	for _, c := range []struct {
		name        string
		status      int
		body        string
		fits        int // bytes of a pair
		query, text string
		want        string // the bytes of each pair that were scored, or a part of the error
		calls       int64
	}{
		{"nothing is too long", 400, vLLM, 2000, "q", strings.Repeat("x", 1999), "[101 2000]", 1},
		{"vLLM", 400, vLLM, 2000, "q", strings.Repeat("x", 3000), "[101 1501]", 2},
		{"llama.cpp", 500, llama, 2000, "q", strings.Repeat("x", 9000), "[101 1025]", 3},
		{"a proxy", 413, "<html>", 2000, "q", strings.Repeat("x", 3000), "[101 1501]", 2},
		{"a long query", 400, vLLM, 2000, strings.Repeat("q", 3000), "xx", "[1600 1502]", 2},
		{"a token for each byte", 400, vLLM, 250, strings.Repeat("語", 2000), strings.Repeat("語", 2000),
			"[220 240]", 7},
		{"a wrong request", 400, "no such model", 0, "q", strings.Repeat("x", 9000), "400: no such model", 7},
		{"a server that is down", 503, "loading", 0, "q", strings.Repeat("x", 9000), "503: loading", 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, calls := rerankServer(t, func(query, text string) (float64, int, string) {
				if strings.ContainsRune(query+text, utf8.RuneError) {
					t.Errorf("a character of %q or %q was cut", query, text)
				}
				if len(query+text) > c.fits {
					return 0, c.status, c.body
				}
				return float64(len(query + text)), 0, ""
			})
			for search := range int64(2) { // the first one leaves nothing behind that changes the second
				scores, err := r.Score(t.Context(), c.query, []string{strings.Repeat("s", 100), c.text})
				got := fmt.Sprint(scores, err)
				if !strings.Contains(got, c.want) || calls.Load() != (search+1)*c.calls {
					t.Errorf("got %s after %d calls, want %s and %d calls each", got, calls.Load(), c.want, c.calls)
				}
			}
		})
	}
}

func TestTheScaleOfScoresIsTheSameInAllCalls(t *testing.T) {
	for _, c := range []struct {
		name   string
		probe  float64  // the score of the probe's texts; with 0 the probe fails
		others []string // the score of the other text in each call
		want   string   // the logit of the score 0.5 in all calls
		probes int64
	}{
		{"logits that begin small", -11, []string{"0.9", "-0.3", "7", "0.1"}, "0.5", 1},
		{"logits that begin large", -11, []string{"7", "0.9", "-0.3"}, "0.5", 0},
		{"cosines", -0.02, []string{"0.9", "-0.3", "0.1"}, "0.0", 1},
		{"cosines that are negative only later", 0.1, []string{"0.9", "-0.3", "0.1"}, "0.0", 1},
		{"probabilities", 0.001, []string{"0.9", "0", "1"}, "0.0", 1},
		{"a probe that fails", 0, []string{"0.9", "0.1"}, "0.0", 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, calls := rerankServer(t, func(query, text string) (float64, int, string) {
				if query != scaleProbeQuery {
					score, _ := strconv.ParseFloat(text, 64)
					return score, 0, ""
				} else if c.probe == 0 {
					return 0, http.StatusBadGateway, ""
				}
				return c.probe, 0, ""
			})
			for _, other := range c.others {
				logits, err := r.Score(t.Context(), "q", []string{"0.5", other})
				if err != nil || fmt.Sprintf("%.1f", logits[0]) != c.want {
					t.Errorf("beside %s: got %v, %v; want %s first", other, logits, err, c.want)
				}
			}
			if probes := calls.Load() - int64(len(c.others)); probes != c.probes {
				t.Errorf("%d probes, want %d", probes, c.probes)
			}
		})
	}
}

func TestTheRerankAPIOfTEI(t *testing.T) {
	var refusals atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct {
			Texts    []string
			Truncate bool
		}
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil || in.Texts == nil {
			refusals.Add(1)
			http.Error(w, "Failed to deserialize the JSON body into the target type: missing field `texts` at line 1",
				http.StatusUnprocessableEntity)
			return
		}
		if !in.Truncate || len(in.Texts) != 2 {
			t.Errorf("the request is %+v", in)
		}
		_, _ = io.WriteString(w, `[{"index":1,"score":0.8808},{"index":0,"score":0.5}]`)
	}))
	defer server.Close()
	// The message has this key in it, and is not shown.
	r := NewRemoteReranker(RerankerOptions{URL: server.URL, Key: "x"})
	defer r.Close()
	for range 2 {
		logits, err := r.Score(t.Context(), "q", []string{"a", "b"})
		if got := fmt.Sprintf("%.1f", logits); err != nil || got != "[0.0 2.0]" || refusals.Load() != 1 {
			t.Errorf("got %s, %v, after %d calls in the wrong form", got, err, refusals.Load())
		}
	}
}

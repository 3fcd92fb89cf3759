package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// lengths is a model whose vector is the length of the text, and 1.
type lengths struct{}

func (lengths) Offered(model string) (string, int, error) {
	if model != "m" && model != "org/m+1" {
		return "", 0, errors.New("only m")
	}
	return "m", 2, nil
}

func (lengths) OfferedNames() []string { return []string{"m"} }

func (lengths) Embed(_ context.Context, _ string, texts []string) (vectors []snippet.Vector, tokens int, err error) {
	for _, text := range texts {
		if text == "fail" {
			return nil, 0, errors.New("it is down")
		}
		vectors = append(vectors, snippet.VectorOf([]float32{float32(len(text)), 1}))
	}
	return vectors, 7, nil
}

func TestEmbeddingsInOpenAIsForm(t *testing.T) {
	n := startNode(t, func(s *settings) { s.TextEmbedder = lengths{} })
	const end = `],"model":"m","usage":{"prompt_tokens":7,"total_tokens":7}}` + "\n"
	for body, data := range map[string]string{
		`{"model":"m","input":["a","bb"],"dimensions":2,"user":"u"}`: `{"object":"embedding","index":0,"embedding":[1,1]},` +
			`{"object":"embedding","index":1,"embedding":[2,1]}`,
		`{"model":"m","input":"a","encoding_format":"base64"}`: `{"object":"embedding","index":0,"embedding":"AACAPwAAgD8="}`,
	} {
		if a := n.do(t, "POST", "/v1/embeddings", body); string(a.body) != `{"object":"list","data":[`+data+end {
			t.Errorf("%s: %d %s", body, a.status, a.body)
		}
	}
	for _, c := range []struct {
		body   string
		status int
		words  string
	}{
		{`{"model":"other","input":"a"}`, 404, "only m"},
		{`{"model":"m"}`, 400, "1 to 2048"},
		{`{"model":"m","input":[` + strings.Repeat(`"a",`, maxEmbeddingInputs) + `"a"]}`, 400, "1 to 2048"},
		{`{"model":"m","input":["a",""]}`, 400, "input[1]"},
		{`{"model":"m","input":[[1,2]]}`, 400, "check_embedding_ctx_length"},
		{`{"model":"m","input":"a","dimensions":3}`, 400, "have 2"},
		{`{"model":"m","input":"a","encoding_format":"int8"}`, 400, "float or base64"},
		{`{"model":"m","input":"fail"}`, 503, "it is down"},
	} {
		var out struct{ Error struct{ Message string } }
		a := n.do(t, "POST", "/v1/embeddings", c.body)
		if json.Unmarshal(a.body, &out) != nil || a.status != c.status || !strings.Contains(out.Error.Message, c.words) {
			t.Errorf("%.100s: %d %s", c.body, a.status, a.body)
		}
	}
}

func TestModelsInOpenAIsForm(t *testing.T) {
	for data, embedder := range map[string]TextEmbedder{
		`{"id":"m","object":"model","created":0,"owned_by":"snipdb"}`: lengths{}, "": nil,
	} {
		n := startNode(t, func(s *settings) { s.TextEmbedder = embedder })
		a := n.do(t, "GET", "/v1/models", "")
		if a.status != 200 || strings.TrimSpace(string(a.body)) != `{"object":"list","data":[`+data+`]}` {
			t.Errorf("%d %s", a.status, a.body)
		}
	}
}

func TestAModelIsFoundByTheNamesThatEmbeddingsAccept(t *testing.T) {
	n := startNode(t, func(s *settings) { s.TextEmbedder = lengths{} })
	for path, id := range map[string]string{"m": "m", "org/m+1": "org/m+1", "org%2Fm%2B1": "org/m+1"} {
		want := `{"id":"` + id + `","object":"model","created":0,"owned_by":"snipdb"}`
		if a := n.do(t, "GET", "/v1/models/"+path, ""); a.status != 200 || strings.TrimSpace(string(a.body)) != want {
			t.Errorf("%s: %d %s", path, a.status, a.body)
		}
	}
	for _, path := range []string{"other", "org/m", ""} {
		var out struct{ Error struct{ Message string } }
		a := n.do(t, "GET", "/v1/models/"+path, "")
		if json.Unmarshal(a.body, &out) != nil || a.status != 404 || !strings.Contains(out.Error.Message, "only m") {
			t.Errorf("%q: %d %s", path, a.status, a.body)
		}
	}
}

// endless is a model that works until the request ends. It sends the context of each request to calls.
type endless struct {
	lengths
	calls chan context.Context
}

func (m endless) Embed(ctx context.Context, _ string, _ []string) ([]snippet.Vector, int, error) {
	m.calls <- ctx
	<-ctx.Done()
	return nil, 0, errors.New("it did not answer within 30s")
}

const twoTexts = `{"model":"m","input":["a","b"]}`

func TestEmbeddingsNameTheTimeoutThatWasReached(t *testing.T) {
	n := startNode(t, func(s *settings) {
		s.TextEmbedder = endless{calls: make(chan context.Context, 2)}
		s.EmbedTimeout = 200 * time.Millisecond
	})
	for timeout, want := range map[string]string{
		"1h":    "timeout of 200ms; send fewer texts",
		"100ms": "timeout of 100ms; allow it more time",
	} {
		a := n.do(t, "POST", "/v1/embeddings", twoTexts, wire.HeaderTimeout, timeout)
		if body := string(a.body); a.status != 503 || !strings.Contains(body, want) || strings.Contains(body, "30s") {
			t.Errorf("%s: %d %s", timeout, a.status, body)
		}
	}
}

func TestEmbeddingsMayTakeMinutesUnlessTheClientGoesAway(t *testing.T) {
	model := endless{calls: make(chan context.Context)}
	n := startNode(t, func(s *settings) { s.TextEmbedder = model })
	client, hangUp := context.WithCancel(t.Context())
	defer hangUp()
	request, err := http.NewRequestWithContext(client, "POST", n.url+"/v1/embeddings", strings.NewReader(twoTexts))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Content-Type", wire.TypeJSON)
	go func() {
		if response, err := http.DefaultClient.Do(request); err == nil {
			response.Body.Close()
		}
	}()
	work := <-model.calls
	if deadline, _ := work.Deadline(); time.Until(deadline) < 5*time.Minute {
		t.Errorf("the request has only %v", time.Until(deadline))
	}
	hangUp()
	<-work.Done()
	if work.Err() != context.Canceled {
		t.Errorf("the work has ended with %v", work.Err())
	}
}

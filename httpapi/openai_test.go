package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// lengths is a model whose vector is the length of the text, and 1.
type lengths struct{}

func (lengths) Offered(model string) (string, int, error) {
	if model != "m" {
		return "", 0, errors.New("only m")
	}
	return model, 2, nil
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

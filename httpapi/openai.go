package httpapi

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// TextEmbedder makes vectors for clients. Its errors are written for them.
type TextEmbedder interface {
	// Offered returns the name of the embedder that clients mean by a model's name, and the length of its vectors. It
	// fails if there is none, or if the operator hasn't allowed its use.
	Offered(model string) (name string, dimensions int, err error)
	// OfferedNames returns the names of the embedders that Offered accepts, sorted.
	OfferedNames() []string
	// Embed returns a vector for each text, and the number of tokens that the model has read.
	Embed(ctx context.Context, name string, texts []string) (vectors []snippet.Vector, tokens int, err error)
}

// maxEmbeddingInputs bounds the texts of one request, as at OpenAI.
const maxEmbeddingInputs = 2048

// openAIRoutes are not in openapi.json: OpenAI describes them.
var openAIRoutes = []route{
	{Method: "POST", Path: "/v1/embeddings", API: apiOpenAI, Kind: onThisNode, Class: classEmbed, Role: roleRead,
		Serve: createEmbeddings, Body: searchJSON},
	{Method: "GET", Path: "/v1/models", API: apiOpenAI, Kind: onThisNode, Class: classRead, Role: roleRead,
		Serve: listModels},
}

// listModels lists the embedders that createEmbeddings accepts, which are the same for every token.
func listModels(c *call) (*reply, error) {
	type model struct {
		ID      string `json:"id"`
		Object  string `json:"object"`
		Created int64  `json:"created"` // is unknown, but OpenAI's clients need a number
		OwnedBy string `json:"owned_by"`
	}
	list := struct {
		Object string  `json:"object"`
		Data   []model `json:"data"`
	}{"list", []model{}}
	if embedder := c.s.opts.TextEmbedder; embedder != nil {
		for _, name := range embedder.OfferedNames() {
			list.Data = append(list.Data, model{ID: name, Object: "model", OwnedBy: "snipdb"})
		}
	}
	return &reply{status: http.StatusOK, body: list}, nil
}

type embeddingsInput struct {
	Model      string          `json:"model"`
	Input      json.RawMessage `json:"input"`
	Format     string          `json:"encoding_format"`
	Dimensions *int            `json:"dimensions"`
	User       string          `json:"user"` // is for OpenAI's abuse detection
}

// createEmbeddings makes vectors of texts with one of the node's embedders.
func createEmbeddings(c *call) (*reply, error) {
	var in embeddingsInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	texts, err := in.texts()
	if err != nil {
		return nil, err
	}
	if in.Format != "" && in.Format != "float" && in.Format != "base64" {
		return nil, apierr.Field("encoding_format", "must be float or base64, it is %.40q", in.Format)
	}
	embedder := c.s.opts.TextEmbedder
	if embedder == nil {
		return nil, apierr.New(wire.CodeNotFound, "model", "this node has no embedder: start it with --model")
	}
	name, dimensions, err := embedder.Offered(in.Model)
	if err != nil {
		return nil, apierr.New(wire.CodeNotFound, "model", "%v", err)
	}
	if in.Dimensions != nil && *in.Dimensions != dimensions {
		return nil, apierr.Field("dimensions", "is %d, and the vectors of %q have %d", *in.Dimensions, name, dimensions)
	}
	vectors, tokens, err := embedder.Embed(c.ctx(), name, texts)
	if err != nil {
		return nil, apierr.New(wire.CodeEmbedderFailed, "", "%v", err)
	}
	w := newContentWriter(c, nil, nil, wire.TypeJSON)
	w.text(`{"object":"list","data":[`)
	for i, v := range vectors {
		w.comma(i)
		w.buf = fmt.Appendf(w.buf, `{"object":"embedding","index":%d,"embedding":`, i)
		if in.Format == "base64" {
			w.buf = append(base64.StdEncoding.AppendEncode(append(w.buf, '"'), v), '"')
		} else {
			w.buf = wire.Floats(v.Floats()).AppendJSON(w.buf)
		}
		w.text("}")
		if err := w.flush(contentPiece); err != nil {
			return nil, err
		}
	}
	w.buf = jsonbody.AppendText(append(w.buf, `],"model":`...), in.Model)
	w.buf = fmt.Appendf(w.buf, `,"usage":{"prompt_tokens":%d,"total_tokens":%[1]d}}`+"\n", tokens)
	return w.end()
}

// texts returns the input, which is a text or a list of texts.
func (in *embeddingsInput) texts() ([]string, error) {
	var texts wire.Content
	if in.Input != nil && json.Unmarshal(in.Input, &texts) != nil {
		return nil, apierr.Field("input", "must be a text or a list of texts. Token numbers belong to OpenAI's tokenizer; "+
			"LangChain sends texts with check_embedding_ctx_length=False")
	}
	if len(texts) == 0 || len(texts) > maxEmbeddingInputs {
		return nil, apierr.Field("input", "must have 1 to %d texts, it has %d", maxEmbeddingInputs, len(texts))
	}
	for i, text := range texts {
		if text == "" {
			return nil, apierr.Field(fmt.Sprintf("input[%d]", i), "must not be empty")
		}
	}
	return texts, nil
}

// openAIFailure returns the status and the body with which OpenAI reports an error. status is that of snipdb's own API.
func openAIFailure(e *apierr.Error, status int) (int, any) {
	kind := "invalid_request_error"
	if status == http.StatusUnprocessableEntity {
		status = http.StatusBadRequest
	} else if status >= http.StatusInternalServerError {
		kind = "server_error"
	}
	failure := map[string]any{"message": e.Detail, "type": kind, "param": e.Field, "code": e.Code}
	return status, map[string]any{"error": failure}
}

package httpapi

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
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
	// OfferedNames returns the names that Offered accepts, sorted.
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
	// The name of a model may have slashes, which not all clients escape.
	{Method: "GET", Path: "/v1/models/*model", API: apiOpenAI, Kind: onThisNode, Class: classRead, Role: roleRead,
		Serve: getModel},
}

// openAIModel is an embedder in OpenAI's form.
type openAIModel struct {
	ID      string `json:"id"`
	Object  string `json:"object"`
	Created int64  `json:"created"` // is unknown, but OpenAI's clients need a number
	OwnedBy string `json:"owned_by"`
}

func newOpenAIModel(id string) openAIModel {
	return openAIModel{ID: id, Object: "model", OwnedBy: "snipdb"}
}

// listModels lists the names that createEmbeddings accepts, which are the same for every token.
func listModels(c *call) (*reply, error) {
	list := struct {
		Object string        `json:"object"`
		Data   []openAIModel `json:"data"`
	}{"list", []openAIModel{}}
	if embedder := c.s.opts.TextEmbedder; embedder != nil {
		for _, name := range embedder.OfferedNames() {
			list.Data = append(list.Data, newOpenAIModel(name))
		}
	}
	return &reply{status: http.StatusOK, body: list}, nil
}

// getModel finds the names that createEmbeddings accepts. Like that, it answers with the name that the client has used.
func getModel(c *call) (*reply, error) {
	if _, _, err := c.offeredEmbedder(c.id); err != nil {
		return nil, err
	}
	return &reply{status: http.StatusOK, body: newOpenAIModel(c.id)}, nil
}

// offeredEmbedder is TextEmbedder.Offered with the errors of the API.
func (c *call) offeredEmbedder(model string) (name string, dimensions int, err error) {
	embedder := c.s.opts.TextEmbedder
	if embedder == nil {
		return "", 0, apierr.New(wire.CodeNotFound, "model", "this node has no embedder: start it with --model")
	}
	name, dimensions, err = embedder.Offered(model)
	if err != nil {
		return "", 0, apierr.New(wire.CodeNotFound, "model", "%v", err)
	}
	return name, dimensions, nil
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
	texts, err := in.texts(c.ctx())
	if err != nil {
		return nil, err
	}
	if in.Format != "" && in.Format != "float" && in.Format != "base64" {
		return nil, apierr.Field("encoding_format", "must be float or base64, it is %.40q", in.Format)
	}
	name, dimensions, err := c.offeredEmbedder(in.Model)
	if err != nil {
		return nil, err
	}
	if in.Dimensions != nil && *in.Dimensions != dimensions {
		return nil, apierr.Field("dimensions", "is %d, and the vectors of %q have %d",
			*in.Dimensions, in.Model, dimensions)
	}
	vectors, tokens, err := c.s.opts.TextEmbedder.Embed(c.ctx(), name, texts)
	if err != nil {
		return nil, c.embeddingError(err, len(texts))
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

// embeddingError explains why a request got no vectors. Only the API knows the request's timeout.
func (c *call) embeddingError(err error, texts int) error {
	if !errors.Is(c.ctx().Err(), context.DeadlineExceeded) {
		return apierr.New(wire.CodeEmbedderFailed, "", "%v", err)
	}
	remedy := "try again when the model is less busy"
	if texts > 1 {
		remedy = "send fewer texts in a request, or " + remedy
	}
	if c.timeout < c.maxTimeout() {
		remedy = "allow it more time, " + remedy
	}
	return apierr.New(wire.CodeEmbedderFailed, "", "the input wasn't embedded within the request's timeout of %v; %s",
		c.timeout, remedy)
}

// texts returns the input, which is a text or a list of texts.
func (in *embeddingsInput) texts(ctx context.Context) ([]string, error) {
	var texts wire.Content
	var err error
	if in.Input != nil {
		err = jsonbody.DecodeField(ctx, in.Input, &texts, jsonbody.Limit{Name: "input", Max: maxEmbeddingInputs})
	}
	if errors.Is(err, jsonbody.ErrType) {
		return nil, apierr.Field("input", "must be a text or a list of texts. Token numbers belong to OpenAI's tokenizer; "+
			"LangChain sends texts with check_embedding_ctx_length=False")
	}
	if err != nil {
		return nil, err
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

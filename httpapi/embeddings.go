package httpapi

import (
	"fmt"
	"net/http"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// putEmbeddings stores the vectors of many snippets: chosen ones as JSON, or all
// of the document as raw float32.
func putEmbeddings(c *call) (*reply, error) {
	result, err := c.propose(c.embeddingsMutation())
	if err != nil {
		return nil, err
	}
	revision := result.GetDocument().GetRevision()
	stored := wire.EmbeddingsResult{ID: c.id, Revision: revision, Updated: int(result.GetUpdated())}
	return &reply{status: http.StatusOK, body: stored, etag: revision}, nil
}

func (c *call) embeddingsMutation() (*command.Mutation, error) {
	if c.mediaType() == wire.TypeVector {
		return c.rawEmbeddings()
	}
	for _, name := range []string{wire.ParamModel, wire.ParamDimension} {
		if c.params.Has(name) {
			return nil, apierr.Param(name, "is for a body of type %s, and not for JSON", wire.TypeVector)
		}
	}
	var in write.EmbeddingsBody
	if err := c.decode(&in, writeLists...); err != nil {
		return nil, err
	}
	return c.write.Build.PutEmbeddings(c.id, in.Model, in.Embeddings)
}

// rawEmbeddings reads the vectors of all snippets, one after the other. Their length is the parameter
// dimension.
func (c *call) rawEmbeddings() (*command.Mutation, error) {
	dimension := c.query.dimension
	if dimension == 0 {
		return nil, apierr.Param(wire.ParamDimension,
			"is missing; it says how many numbers each vector of the body has")
	}
	size := 4 * dimension
	count := len(c.body) / size
	if len(c.body)%size != 0 {
		return nil, apierr.New(wire.CodeInvalidVector, "vectors",
			"the body has %d bytes, which is not a whole number of vectors of %d float32 values", len(c.body), dimension)
	}
	if count > snippet.MaxSnippets {
		return nil, apierr.New(wire.CodeLimitExceeded, "vectors",
			"a document has at most %d snippets, the body has %d vectors", snippet.MaxSnippets, count)
	}
	put := &command.PutEmbeddings{Id: c.id, Complete: true, Model: c.params.Get(wire.ParamModel)}
	if err := snippet.ValidateModel(wire.ParamModel, put.Model); err != nil {
		return nil, apierr.BadParameter(wire.ParamModel, err)
	}
	for index := range count {
		in := &command.EmbeddingInput{Index: uint32(index)}
		vector := c.body[index*size : (index+1)*size]
		field := fmt.Sprintf("vectors[%d]", index)
		if err := c.write.Build.RawVector(field, vector, &in.Vector, &put.Metric); err != nil {
			return nil, err
		}
		put.Embeddings = append(put.Embeddings, in)
	}
	return &command.Mutation{Collection: c.collection, Op: &command.Mutation_PutEmbeddings{PutEmbeddings: put}}, nil
}

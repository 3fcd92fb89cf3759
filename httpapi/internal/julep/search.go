package julep

import (
	"context"
	"encoding/json"
	"strconv"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

type hitSnippet struct {
	Index     int         `json:"index"`
	Content   string      `json:"content"`
	Embedding wire.Floats `json:"embedding,omitempty"`
}

// hit is Julep's DocReference. Julep 1.0 has Snippets, later releases Snippet.
type hit struct {
	ID    string `json:"id"`
	Title string `json:"title"`
	Owner struct {
		ID   string `json:"id"`
		Role string `json:"role"`
	} `json:"owner"`
	Metadata json.RawMessage `json:"metadata"`
	Snippet  hitSnippet      `json:"snippet"`
	Snippets []hitSnippet    `json:"snippets"`
	// Distance orders the hits: the nearest is first.
	Distance float64 `json:"distance"`
}

// Result is what a search has found.
type Result struct {
	query.Result
	mode snippet.Mode
}

// Search searches an owner's documents.
func Search(ctx context.Context, s *query.Searcher, r query.Request, body []byte) (Result, error) {
	q, err := parseSearch(ctx, body)
	if err != nil {
		return Result{}, err
	}
	result, err := s.Search(ctx, r, q)
	if err == nil && result.Found != nil {
		err = snippet.CheckLargeHits(result.Found.Hits)
	}
	return Result{result, q.Mode}, err
}

// WriteHits writes the response of a search.
func WriteHits(w Response, result Result) error {
	var hits []snippet.Hit
	if result.Found != nil { // otherwise the first document will create the collection
		hits = result.Found.Hits
	}
	w.Text(`{"docs":[`)
	for i := range hits {
		if i > 0 {
			w.Text(",")
		}
		if err := w.Open(renderHit(&hits[i], result.mode)); err != nil {
			return err
		}
		w.Text("}")
	}
	seconds := max(result.Took.Seconds(), 1e-6) // the SDK wants it above 0
	w.Text(`],"time":` + strconv.FormatFloat(seconds, 'f', -1, 64) + "}\n")
	return nil
}

// parseSearch reads the body. A text without a vector searches the text only, even
// if the collection has an embedder.
func parseSearch(ctx context.Context, body []byte) (*snippet.Search, error) {
	var in struct {
		Text              string          `json:"text"`
		Vector            wire.Floats     `json:"vector"`
		Limit             *int            `json:"limit"`
		Alpha             *float64        `json:"alpha"`
		Confidence        *float64        `json:"confidence"`
		MMRStrength       float64         `json:"mmr_strength"`
		MetadataFilter    json.RawMessage `json:"metadata_filter"`
		IncludeEmbeddings *bool           `json:"include_embeddings"`
		// These tune Julep's ranking and have no effect here.
		Lang             string   `json:"lang"`
		KMultiplier      int      `json:"k_multiplier"`
		TrigramThreshold *float64 `json:"trigram_similarity_threshold"`
	}
	if err := jsonbody.Decode(ctx, body, &in); err != nil {
		return nil, err
	}
	if !(in.MMRStrength >= 0 && in.MMRStrength <= 1) {
		return nil, apierr.Field("mmr_strength", "must be 0 to 1, it is %v", in.MMRStrength)
	}
	mode := snippet.ByText
	if in.Vector != nil && in.Text == "" {
		mode = snippet.ByVector
	} else if in.Vector != nil {
		mode = snippet.Hybrid
	}
	q, err := query.NewSearch(&wire.SearchInput{
		Mode:           string(mode),
		Text:           in.Text,
		Vector:         in.Vector,
		GroupBy:        "document",
		Limit:          in.Limit,
		Alpha:          in.Alpha,
		MinSimilarity:  in.Confidence,
		Diversity:      in.MMRStrength,
		WithEmbeddings: in.IncludeEmbeddings == nil || *in.IncludeEmbeddings,
	})
	if err != nil {
		return nil, err
	}
	q.Filter, err = snippet.ParseFilter("metadata_filter", in.MetadataFilter)
	return q, err
}

func renderHit(h *snippet.Hit, mode snippet.Mode) hit {
	out := hit{
		ID:       h.Document.Key().ID(),
		Title:    h.Document.Title,
		Metadata: jsonbody.Metadata(snippet.WithoutOrigin(h.Document.Metadata)),
		Distance: 1 - h.Score,
	}
	if mode == snippet.ByText {
		out.Distance = -h.Score // the score of a text has no upper bound
	}
	out.Owner.ID = h.Document.Owner.ID
	out.Owner.Role = h.Document.Owner.Type
	out.Snippet = hitSnippet{Index: h.Index, Content: h.Content}
	out.Snippets = []hitSnippet{out.Snippet}
	out.Snippet.Embedding = h.Vector.Floats()
	return out
}

// maxTexts bounds the texts of one call, as at Julep.
const maxTexts = 100

// Embed makes vectors of texts with the collection's embedder.
func Embed(ctx context.Context, s *query.Searcher, body []byte) (any, error) {
	var in struct {
		Text wire.Content `json:"text"`
		// EmbedInstruction has no effect: the models here take none.
		EmbedInstruction string `json:"embed_instruction"`
	}
	if err := jsonbody.Decode(ctx, body, &in, jsonbody.Limit{Name: "text", Max: maxTexts}); err != nil {
		return nil, err
	}
	if len(in.Text) == 0 || len(in.Text) > maxTexts {
		return nil, apierr.Field("text", "must be one text or 1 to %d of them, it is %d", maxTexts, len(in.Text))
	}
	vectors, err := s.Embed(ctx, Collection, in.Text)
	return map[string]any{"vectors": vectors}, err
}

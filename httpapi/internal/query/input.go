package query

import (
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// NewSearch converts the body of a search. Normalize checks most of it.
func NewSearch(in *wire.SearchInput) (*snippet.Search, error) {
	q := &snippet.Search{
		Mode:           snippet.Mode(in.Mode),
		Text:           in.Text,
		Syntax:         snippet.Syntax(in.Syntax),
		Typos:          in.Typos == nil || *in.Typos,
		Understand:     in.Understand == nil || *in.Understand,
		Offset:         in.Offset,
		Fusion:         snippet.Fusion(in.Fusion),
		Alpha:          in.Alpha,
		MinSimilarity:  in.MinSimilarity,
		MinRelevance:   in.MinRelevance,
		Diversity:      in.Diversity,
		Rerank:         in.Rerank,
		Approximate:    in.Approximate,
		Exact:          in.Exact,
		WithEmbeddings: in.WithEmbeddings || in.EmbeddingsBase64,
		Highlight:      in.Highlight,
		Explain:        in.Explain,
		Neighbors:      in.Neighbors,
		Partial:        in.Partial,
		UserTime:       in.Now,
	}
	var err error
	if q.Vector, err = searchVector(in); err != nil {
		return nil, err
	}
	for _, o := range in.Owners.Items() {
		q.Owners = append(q.Owners, snippet.Owner{Type: o.Type, ID: o.ID})
	}
	if in.Owners != nil && len(*in.Owners) == 0 {
		return nil, apierr.Field("owners", "is empty: name an owner, or skip the request")
	}
	if in.IDs != nil && len(*in.IDs) == 0 {
		return nil, apierr.Field("ids", "is empty: name an id, or skip the request")
	}
	q.IDs = in.IDs.Items()
	q.UpdatedSince = TimeBound(in.UpdatedSince)
	q.UpdatedBefore = TimeBound(in.UpdatedBefore)
	q.CreatedSince = TimeBound(in.CreatedSince)
	q.CreatedBefore = TimeBound(in.CreatedBefore)
	if q.RecencyMs, err = halfLifeMs(in.Recency); err != nil {
		return nil, err
	}
	if in.Around != nil {
		q.Around = snippet.Period{Since: TimeBound(in.Around.From), Before: TimeBound(in.Around.To)}
		if !q.Around.Bounded() {
			return nil, apierr.Field("around", `needs "from", "to" or both`)
		}
	}
	if in.Limit != nil {
		q.Limit = *in.Limit
		if q.Limit == 0 { // Normalize would take 0 for an absent limit, and set the default
			return nil, apierr.Field("limit", "must be 1 to %d, it is 0", snippet.MaxHits)
		}
	}
	if in.GroupBy != "" && in.GroupBy != "document" {
		return nil, apierr.Field("group_by", `must be "document" or absent, it is %q`, in.GroupBy)
	}
	q.OneADocument = in.GroupBy == "document"
	if q.Filter, err = snippet.ParseFilter("filter", in.Filter); err != nil {
		return nil, err
	}
	return q, nil
}

// halfLifeMs parses the field recency: a duration in Go's syntax, or a number of days. It returns 0 if that is absent.
func halfLifeMs(text string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	duration := text
	factor := int64(1)
	if days, ok := strings.CutSuffix(text, "d"); ok && strings.Trim(days, "0123456789.") == "" {
		// time.ParseDuration knows no days, so the number is parsed as hours and multiplied.
		duration = days + "h"
		factor = 24
	}
	d, err := time.ParseDuration(duration)
	if err != nil || d < time.Millisecond {
		return 0, apierr.Field("recency",
			`must be a half-life above zero, such as "30d", "12h" or "90m"; it is %.40q`, text)
	}
	return d.Milliseconds() * factor, nil
}

// TimeBound converts an optional bound on the times of documents.
func TimeBound(t *wire.Time) *int64 {
	if t == nil {
		return nil
	}
	return new(DocumentTime(t.Time))
}

// searchVector returns the vector of either form, or nil.
func searchVector(in *wire.SearchInput) (snippet.Vector, error) {
	if in.Vector == nil && in.VectorBase64 == "" {
		return nil, nil
	}
	if in.Vector != nil && in.VectorBase64 != "" {
		return nil, apierr.Field("vector_base64", "is another form of vector; send one of the two")
	}
	field := "vector"
	v := snippet.VectorOf(in.Vector)
	var err error
	if in.VectorBase64 != "" {
		field = "vector_base64"
		v, err = wire.DecodeBase64(in.VectorBase64)
	}
	if err == nil {
		err = v.Validate()
	}
	if err != nil {
		return nil, apierr.New(wire.CodeInvalidVector, field, "%s can't be used: %v", field, err)
	}
	return v, nil
}

// DocumentTime returns Unix milliseconds, rounded up, because the times of documents have milliseconds.
func DocumentTime(t time.Time) int64 { return t.Add(time.Millisecond - time.Nanosecond).UnixMilli() }

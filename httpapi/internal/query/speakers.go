package query

import (
	"context"
	"math"
	"strings"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Each turn of a conversation begins with a name. If the query has that name too, it swamps the query's vector, and the
// nearest turns are that speaker's greetings. So the database is asked for the speakers before the query is embedded.

// findSpeakers returns the speakers that the text of a hybrid search names, if their names are to be left out of its
// vector. They stay with MinSimilarity, which is a limit for the vector of the text as it was sent.
func (s *Searcher) findSpeakers(ctx context.Context, r Request, q *snippet.Search) (snippet.Understood, error) {
	if !q.Understand || q.Mode == snippet.ByVector || q.MinSimilarity != nil {
		return snippet.Understood{}, nil
	}
	ask := *q
	ask.Mode = snippet.ByText // there is no vector yet
	ask.OnlyUnderstand = true
	// With recency, each shard would look for its newest document (rank.Counts.NewestMs), which only the ranking needs.
	ask.RecencyMs = 0
	if err := ask.Normalize(); err != nil {
		return snippet.Understood{}, err
	}
	result, _, _, err := s.Backend.Search(ctx, r.Consistency, r.Collection, &ask)
	if err != nil || result == nil {
		return snippet.Understood{}, Waited(r.Consistency, err)
	}
	return result.Understood, nil
}

// embedQuery gives a search the vector of its text, without the names of speakers. If facts or documents are searched
// together with the turns, it needs the vector of the whole text too, because there a name says whom the snippet is
// about. Either way, the text is embedded once.
func (s *Searcher) embedQuery(
	ctx context.Context, coll *snippet.Collection, q *snippet.Search, named snippet.Understood,
) (err error) {
	q.VectorByEmbedder = true
	if named.WithoutNames == "" { // the text names no speaker
		q.Vector, err = s.Embedders.Query(ctx, coll, q.Text)
		return err
	}
	if named.OnlyTurns {
		q.Vector, err = s.Embedders.Query(ctx, coll, named.WithoutNames)
		q.VectorWithoutNames = err == nil
		return err
	}
	whole, err := s.Embedders.Query(ctx, coll, q.Text)
	if err != nil {
		return err
	}
	q.Vector, err = s.estimateWithoutNames(ctx, coll, whole, named.Speakers)
	if err != nil { // some models give only zeros for a text without a word that they know
		q.Vector, err = s.Embedders.Query(ctx, coll, named.WithoutNames)
	}
	if err != nil {
		return err
	}
	q.WholeVector = whole
	q.VectorWithoutNames = true
	return nil
}

// estimateWithoutNames gets the vectors that withoutNames needs. Their texts recur from question to question, so they
// come from the embedder's cache.
func (s *Searcher) estimateWithoutNames(
	ctx context.Context, coll *snippet.Collection, whole snippet.Vector, speakers []string,
) (snippet.Vector, error) {
	neutral, err := s.Embedders.Query(ctx, coll, neutralText)
	if err != nil {
		return nil, err
	}
	names, err := s.Embedders.Query(ctx, coll, strings.Join(speakers, ", "))
	if err != nil {
		return nil, err
	}
	return withoutNames(whole, names, neutral), nil
}

// neutralText is a question about nothing, in any language.
const neutralText = "?"

// withoutNames estimates the vector of a question without its names. It projects out the direction that leads from the
// vector of neutralText to that of the names. Counting from there and not from the origin keeps what all vectors of a
// model such as e5 have in common, and with it the scale of their cosines.
//
// The opposite way, adding the names to the vector of the other words, finds facts much worse: what is left of "Where
// does Ben live?" hardly asks for an address.
func withoutNames(whole, names, neutral snippet.Vector) snippet.Vector {
	if len(names) != len(whole) || len(neutral) != len(whole) { // the collection's model has just changed
		return whole
	}
	values := whole.Floats()
	var along, square float64
	for i, x := range values {
		direction := float64(names.At(i) - neutral.At(i))
		along += direction * float64(x-neutral.At(i))
		square += direction * direction
	}
	if along <= 0 { // the names have left no trace, or the model doesn't tell them from the neutral text
		return whole
	}
	before := lengthOf(values)
	for i := range values {
		values[i] -= float32(along/square) * (names.At(i) - neutral.At(i))
	}
	// The metrics dot and euclidean need the length that the model gives its vectors.
	scale := float32(before / lengthOf(values))
	for i := range values {
		values[i] *= scale
	}
	if estimate := snippet.VectorOf(values); estimate.Validate() == nil {
		return estimate
	}
	return whole // nothing but the names was in it
}

// lengthOf returns the Euclidean length of a vector.
func lengthOf(values []float32) float64 {
	var square float64
	for _, x := range values {
		square += float64(x) * float64(x)
	}
	return math.Sqrt(square)
}

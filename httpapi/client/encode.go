package client

import (
	"encoding/binary"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"math"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// encodeOptions write what encoding/json writes, with two differences. Text that is not UTF-8 is an error;
// encoding/json would silently replace it with U+FFFD. And vectors are written as base64, which is half the size
// of JSON numbers and cheaper to parse.
var encodeOptions = json.JoinOptions(
	jsonv1.DefaultOptionsV1(),
	jsonv1.ReportErrorsWithLegacySemantics(false), // the new errors name the field
	jsontext.AllowInvalidUTF8(false),
	jsontext.EscapeForHTML(false),
	json.WithMarshalers(json.JoinMarshalers(
		vectorAsBase64(func(in *wire.SnippetInput) (*wire.Floats, string) { return &in.Vector, in.VectorBase64 }),
		vectorAsBase64(func(in *wire.SnippetPatch) (*wire.Floats, string) { return &in.Vector, in.VectorBase64 }),
		vectorAsBase64(func(in *wire.EmbeddingInput) (*wire.Floats, string) { return &in.Vector, in.VectorBase64 }),
		vectorAsBase64(func(in *wire.SearchInput) (*wire.Floats, string) { return &in.Vector, in.VectorBase64 }),
	)),
)

// vectorAsBase64 writes the vector of a struct as base64. fields returns both forms of it.
func vectorAsBase64[T any](fields func(*T) (numbers *wire.Floats, base64 string)) *json.Marshalers {
	type output struct {
		Rest T `json:",embed"`
		// Vector replaces the field of Rest. Bytes are written as base64 without a search for characters to escape.
		Vector []byte `json:"vector_base64"`
	}
	return json.MarshalToFunc(func(e *jsontext.Encoder, in T) error {
		numbers, base64 := fields(&in)
		if len(*numbers) == 0 || base64 != "" { // if both forms are there, the node refuses them
			return errors.ErrUnsupported // write it unchanged
		}
		raw := littleEndian(*numbers)
		*numbers = nil
		return json.MarshalEncode(e, &output{in, raw})
	})
}

// encode returns the JSON of a struct of package wire.
func encode(in any) ([]byte, error) { return json.Marshal(in, encodeOptions) }

// decodeOptions take what encoding/json takes.
var decodeOptions = json.JoinOptions(
	jsonv1.DefaultOptionsV1(),
	jsonv1.ReportErrorsWithLegacySemantics(false), // or the text is parsed twice
)

// decode parses JSON, in half the time that encoding/json takes.
func decode(text []byte, into any) error { return json.Unmarshal(text, into, decodeOptions) }

// littleEndian encodes a vector as the API expects it.
func littleEndian(numbers []float32) []byte {
	raw := make([]byte, 4*len(numbers))
	for i, x := range numbers {
		binary.LittleEndian.PutUint32(raw[4*i:], math.Float32bits(x))
	}
	return raw
}

// SnippetVector returns the vector of a snippet read with WithEmbeddings, in either
// encoding, or nil if there is none.
func SnippetVector(s wire.Snippet) ([]float32, error) {
	if s.VectorBase64 == "" {
		return s.Vector, nil
	}
	raw, err := wire.DecodeBase64(s.VectorBase64)
	if err != nil {
		return nil, err
	}
	if len(raw)%4 != 0 {
		return nil, errors.New("client: the length of the vector is not a multiple of 4 bytes")
	}
	out := make([]float32, len(raw)/4)
	for i := range out {
		out[i] = math.Float32frombits(binary.LittleEndian.Uint32(raw[4*i:]))
	}
	return out, nil
}

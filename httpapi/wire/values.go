package wire

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"

	"github.com/snipdb/snipdb/cluster/jsontype"
)

// Floats is a []float32 that holds a vector. In JSON it is an array of numbers.
type Floats = jsontype.Floats

// ErrFloatRange is the error of a number that float32 can't hold.
var ErrFloatRange = jsontype.ErrFloatRange

// Content is the shorthand for snippets: one text, or a list of texts.
type Content []string

// UnmarshalJSON takes a string or an array of strings.
func (c *Content) UnmarshalJSON(b []byte) error {
	b = bytes.TrimSpace(b)
	if string(b) == "null" {
		*c = nil
		return nil
	}
	if len(b) > 0 && b[0] == '"' {
		var s string
		if err := json.Unmarshal(b, &s); err != nil {
			return err
		}
		*c = Content{s}
		return nil
	}
	var list []string
	if err := json.Unmarshal(b, &list); err != nil {
		return errors.New("content must be a text or an array of texts")
	}
	*c = list
	return nil
}

// DecodeBase64 decodes a vector's base64: standard or URL alphabet, padded or not.
func DecodeBase64(s string) ([]byte, error) {
	for _, enc := range []*base64.Encoding{
		base64.StdEncoding, base64.RawStdEncoding, base64.URLEncoding, base64.RawURLEncoding,
	} {
		if b, err := enc.DecodeString(s); err == nil {
			return b, nil
		}
	}
	return nil, errors.New("the vector is not base64")
}

// EncodeBase64 encodes a vector's bytes: standard alphabet, padded.
func EncodeBase64(b []byte) string { return base64.StdEncoding.EncodeToString(b) }

package httpapi

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/bits"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// encodeJSON encodes v without HTML escapes, with a final newline.
func encodeJSON(v any) ([]byte, error) {
	text, err := appendJSON(nil, v)
	return append(text, '\n'), err
}

// appendJSON appends v without HTML escapes.
func appendJSON(b []byte, v any) ([]byte, error) {
	buf := bytes.NewBuffer(b)
	enc := json.NewEncoder(buf)
	enc.SetEscapeHTML(false)
	err := enc.Encode(v)
	return bytes.TrimSuffix(buf.Bytes(), []byte("\n")), err
}

// appendDocument appends a document without its snippets, and without the closing brace. Documents and
// snippets are most of what is answered, and encoding/json takes several times as long.
func appendDocument(b []byte, d *wire.Document) []byte {
	b = appendText(append(b, `{"collection":`...), d.Collection)
	b = appendText(append(b, `,"id":`...), d.ID)
	b = appendOwner(b, d.Owner)
	b = appendText(append(b, `,"title":`...), d.Title)
	b = append(append(b, `,"metadata":`...), d.Metadata...)
	b = d.CreatedAt.AppendJSON(append(b, `,"created_at":`...))
	b = d.UpdatedAt.AppendJSON(append(b, `,"updated_at":`...))
	b = strconv.AppendUint(append(b, `,"revision":`...), d.Revision, 10)
	b = strconv.AppendInt(append(b, `,"snippet_count":`...), int64(d.SnippetCount), 10)
	if d.ExpiresAt != nil {
		b = d.ExpiresAt.AppendJSON(append(b, `,"expires_at":`...))
	}
	return b
}

func appendSnippet(b []byte, s *wire.Snippet) []byte {
	b = strconv.AppendInt(append(b, `{"index":`...), int64(s.Index), 10)
	b = appendText(append(b, `,"content":`...), s.Content)
	b = appendText(append(b, `,"content_hash":`...), s.ContentHash)
	b = strconv.AppendBool(append(b, `,"embedded":`...), s.Embedded)
	if s.Model != "" {
		b = appendText(append(b, `,"model":`...), s.Model)
	}
	b = strconv.AppendUint(append(b, `,"revision":`...), s.Revision, 10)
	return append(appendVector(b, s.Vector, s.VectorBase64), '}')
}

// appendSearchResult appends the response of a search.
func appendSearchResult(b []byte, r *wire.SearchResult) []byte {
	b = append(b, `{"hits":[`...)
	for i := range r.Hits {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendHit(b, &r.Hits[i])
	}
	b = strconv.AppendBool(append(b, `],"exact":`...), r.Exact)
	b = strconv.AppendUint(append(b, `,"unembedded":`...), r.Unembedded, 10)
	b = appendFloat(append(b, `,"took_ms":`...), r.TookMS)
	if len(r.Corrections) > 0 {
		b = append(b, `,"corrections":[`...)
		for _, c := range r.Corrections {
			b = appendText(append(b, `{"from":`...), c.From)
			b = append(appendText(append(b, `,"to":`...), c.To), '}', ',')
		}
		b[len(b)-1] = ']'
	}
	if r.Warning != "" { // it may quote an embedder, and so be invalid UTF-8
		b = appendText(append(b, `,"warning":`...), strings.ToValidUTF8(r.Warning, "\ufffd"))
	}
	b = appendMissingShards(b, r.MissingShards)
	return append(b, "}\n"...)
}

func appendHit(b []byte, h *wire.Hit) []byte {
	b = appendText(append(b, `{"id":`...), h.ID)
	b = strconv.AppendInt(append(b, `,"index":`...), int64(h.Index), 10)
	b = appendFloat(append(b, `,"score":`...), h.Score)
	b = appendFloat(append(b, `,"relevance":`...), h.Relevance)
	if h.Similarity != nil {
		b = appendFloat(append(b, `,"similarity":`...), *h.Similarity)
	}
	if h.TextScore != nil {
		b = appendFloat(append(b, `,"text_score":`...), *h.TextScore)
	}
	if h.RerankScore != nil {
		b = appendFloat(append(b, `,"rerank_score":`...), *h.RerankScore)
	}
	if h.TitleMatched {
		b = append(b, `,"title_matched":true`...)
	}
	b = appendText(append(b, `,"content":`...), h.Content)
	if len(h.Highlights) > 0 {
		b = append(b, `,"highlights":[`...)
		for _, highlight := range h.Highlights {
			b = append(appendText(b, highlight), ',')
		}
		b[len(b)-1] = ']'
	}
	b = appendOwner(appendText(append(b, `,"title":`...), h.Title), h.Owner)
	b = append(append(b, `,"metadata":`...), h.Metadata...)
	b = strconv.AppendUint(append(b, `,"revision":`...), h.Revision, 10)
	return append(appendVector(b, h.Vector, h.VectorBase64), '}')
}

// appendOwner appends the field "owner" behind another field, unless there is no owner.
func appendOwner(b []byte, o *wire.Owner) []byte {
	if o == nil {
		return b
	}
	b = appendText(append(b, `,"owner":{"type":`...), o.Type)
	return append(appendText(append(b, `,"id":`...), o.ID), '}')
}

// appendVector appends the field of whichever form a vector has, behind another field.
func appendVector(b []byte, numbers wire.Floats, base64 string) []byte {
	if len(numbers) > 0 {
		b = numbers.AppendJSON(append(b, `,"vector":`...))
	}
	if base64 != "" {
		b = appendText(append(b, `,"vector_base64":`...), base64)
	}
	return b
}

// appendFloat appends a finite number as encoding/json does.
func appendFloat(b []byte, x float64) []byte {
	if size := math.Abs(x); size == 0 || size >= 1e-6 && size < 1e21 {
		return strconv.AppendFloat(b, x, 'f', -1, 64)
	}
	text, err := appendJSON(b, x)
	if err != nil { // scores are finite, and if one were not, the response must still be JSON
		return append(b, "null"...)
	}
	return text
}

// appendText appends a text of the state, which is valid UTF-8, as a JSON string. This is most of the time that
// encoding a document takes, and both JSON libraries need several times as long.
func appendText(b []byte, text string) []byte {
	b = append(b, '"')
	for {
		n := plainLength(text)
		b = append(b, text[:n]...)
		if n == len(text) {
			return append(b, '"')
		}
		switch c := text[n]; c {
		case '"', '\\':
			b = append(b, '\\', c)
		case '\n':
			b = append(b, `\n`...)
		case '\r':
			b = append(b, `\r`...)
		case '\t':
			b = append(b, `\t`...)
		default:
			b = fmt.Appendf(b, `\u%04x`, c)
		}
		text = text[n+1:]
	}
}

// plainLength returns how many bytes come before the first one that JSON escapes. It looks at eight at a time: the
// high bit of each byte in found is set if that byte is a control character, a quote or a backslash. Bytes after the
// first such one may be wrong.
func plainLength(text string) int {
	const each = 0x0101010101010101
	i := 0
	for ; i+8 <= len(text); i += 8 {
		w := binary.LittleEndian.Uint64([]byte(text[i:]))
		found := (w - ' '*each) | (w ^ '"'*each - each) | (w ^ '\\'*each - each)
		if found &= ^w & (0x80 * each); found != 0 {
			return i + bits.TrailingZeros64(found)/8
		}
	}
	for i < len(text) && text[i] >= ' ' && text[i] != '"' && text[i] != '\\' {
		i++
	}
	return i
}

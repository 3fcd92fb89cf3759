package jsonbody

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/bits"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Encode encodes v without HTML escapes, with a final newline.
func Encode(v any) ([]byte, error) {
	text, err := Append(nil, v)
	return append(text, '\n'), err
}

// Append appends v without HTML escapes.
func Append(b []byte, v any) ([]byte, error) {
	buf := bytes.NewBuffer(b)
	enc := json.NewEncoder(buf)
	enc.SetEscapeHTML(false)
	err := enc.Encode(v)
	return bytes.TrimSuffix(buf.Bytes(), []byte("\n")), err
}

// AppendText appends a text of the state, which is valid UTF-8, as a JSON string. This is most of the time that
// encoding a document takes, and both JSON libraries need several times as long.
func AppendText(b []byte, text string) []byte {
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

// plainLength returns how many bytes come before the first one that JSON escapes. It tests eight at a time in one word
// (SWAR): the high bit of each byte in found is set if that byte is a control character, a quote or a backslash. A
// borrow may set wrong bits, but only after the first such byte.
func plainLength(text string) int {
	const each = 0x0101010101010101
	i := 0
	for ; i+8 <= len(text); i += 8 {
		w := binary.LittleEndian.Uint64([]byte(text[i:]))
		// A subtraction sets the high bit of each byte that underflows. The XOR turns the wanted byte into 0 first.
		control := w - ' '*each
		quote := (w ^ '"'*each) - each
		backslash := (w ^ '\\'*each) - each
		// Bytes outside ASCII have their high bit set anyway, and need no escape.
		ascii := ^w & (0x80 * each)
		found := (control | quote | backslash) & ascii
		if found != 0 {
			return i + bits.TrailingZeros64(found)/8
		}
	}
	for i < len(text) && text[i] >= ' ' && text[i] != '"' && text[i] != '\\' {
		i++
	}
	return i
}

// Time converts Unix milliseconds.
func Time(ms int64) wire.Time { return wire.Time{Time: time.UnixMilli(ms).UTC()} }

// Owner converts an owner. It returns nil for the zero owner.
func Owner(o snippet.Owner) *wire.Owner {
	if o.IsZero() {
		return nil
	}
	return new(wire.Owner(o))
}

// Metadata returns stored metadata; {} if there is none.
func Metadata(canonical []byte) json.RawMessage {
	if len(canonical) == 0 {
		return json.RawMessage("{}")
	}
	return canonical
}

// OptionalTime converts a stored time in Unix milliseconds. It returns nil for 0, which means never.
func OptionalTime(ms int64) *wire.Time {
	if ms == 0 {
		return nil
	}
	return new(Time(ms))
}

// Document converts a stored document without its snippets.
func Document(collection string, d *snippet.Document) wire.Document {
	return wire.Document{
		Collection:   collection,
		ID:           d.Key().ID(),
		Owner:        Owner(d.Owner),
		Title:        d.Title,
		Metadata:     Metadata(d.Metadata),
		CreatedAt:    Time(d.CreatedMs),
		UpdatedAt:    Time(d.UpdatedMs),
		Revision:     d.Revision,
		SnippetCount: d.SnippetCount,
		ExpiresAt:    OptionalTime(d.ExpiresMs),
	}
}

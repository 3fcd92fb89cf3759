// Package jsonbody decodes the JSON of requests strictly, and has the pieces from which responses are encoded.
package jsonbody

import (
	"bytes"
	"cmp"
	"context"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// decodeOptions take the same JSON as encoding/json with DisallowUnknownFields,
// except text that encoding/json would silently replace by U+FFFD: bytes that
// are not UTF-8, and half a surrogate pair such as "\ud800".
var decodeOptions = json.JoinOptions(
	json.RejectUnknownMembers(true),
	json.MatchCaseInsensitiveNames(true),
	jsonv1.MatchCaseSensitiveDelimiter(true), // or "vectorbase64" would be vector_base64
	jsontext.AllowDuplicateNames(true),
)

// decodeContent decodes a text or a list of texts in one pass. Content.UnmarshalJSON needs three.
func decodeContent(d *jsontext.Decoder, content *wire.Content) error {
	switch d.PeekKind() {
	case '"':
		text, err := d.ReadToken()
		if err != nil {
			return err
		}
		*content = wire.Content{text.String()}
		return nil
	case '[':
		return json.UnmarshalDecode(d, (*[]string)(content))
	}
	return errors.ErrUnsupported // the decoder falls back on Content.UnmarshalJSON
}

// Decode decodes a body that must be one JSON object: no unknown field, no
// wrong type, nothing after it. The error is an apierr.Error that names the
// field at fault, if there is one.
//
// It charges the account of ctx for what it decodes, and also returns the errors of budget.Account.Charge.
func Decode(ctx context.Context, body []byte, into any, limits ...Limit) error {
	body = bytes.TrimPrefix(body, []byte("\uFEFF")) // files from Windows begin with it
	trimmed := bytes.TrimLeft(body, " \t\r\n")
	if len(trimmed) == 0 || trimmed[0] != '{' {
		return apierr.New(wire.CodeInvalidJSON, "", "expected one JSON object in UTF-8")
	}
	refusal, err := unmarshal(ctx, "", body, into, limits)
	if refusal == nil && err != nil {
		return jsonError(err)
	}
	return refusal
}

// Optional is a field whose absence differs from null.
type Optional[T any] struct {
	Value   T
	Present bool
}

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (o *Optional[T]) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	o.Present = true
	return json.UnmarshalDecode(d, &o.Value)
}

// ErrType is the error of DecodeField for a value of the wrong type.
var ErrType = errors.New("jsonbody: the field has another type")

// DecodeField decodes a field that Decode has kept as raw JSON because it may have several types. limit.Name must be
// the field's name.
func DecodeField(ctx context.Context, raw []byte, into any, limit Limit) error {
	refusal, err := unmarshal(ctx, limit.Name, raw, into, []Limit{limit})
	if refusal == nil && err != nil {
		return ErrType
	}
	return refusal
}

// unmarshal decodes with a meter. It returns the meter's error and the decoder's.
func unmarshal(ctx context.Context, root string, text []byte, into any, limits []Limit) (refusal, err error) {
	m := meters.Get().(*meter)
	*m = meter{options: m.options, ctx: ctx, account: budget.Of(ctx), limits: limits, root: root}
	err = json.Unmarshal(text, into, m.options)
	refusal = m.refusal
	*m = meter{options: m.options}
	meters.Put(m)
	return refusal, err
}

func jsonError(err error) error {
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		if errors.Is(err, io.ErrUnexpectedEOF) {
			return apierr.New(wire.CodeInvalidJSON, "", "the body ends in the middle of the JSON")
		}
		field := fieldPath(syntax.JSONPointer)
		return apierr.New(wire.CodeInvalidJSON, field, "%s is not valid JSON: %v, at byte %d",
			cmp.Or(field, "the body"), syntax.Err, syntax.ByteOffset)
	}
	value, ok := errors.AsType[*json.SemanticError](err)
	if !ok {
		return apierr.New(wire.CodeInvalidJSON, "", "the body can't be decoded: %v", err)
	}
	field := fieldPath(value.JSONPointer)
	switch {
	case errors.Is(err, json.ErrUnknownName):
		return apierr.New(wire.CodeInvalidJSON, field, "the field %.100q is unknown here; there are %s",
			field, strings.Join(fieldNames(value.GoType), ", "))
	case errors.Is(err, wire.ErrFloatRange):
		return apierr.New(wire.CodeInvalidVector, field, "%s: %v", field, value.Err)
	case errors.Is(value.Err, strconv.ErrSyntax):
		return apierr.New(wire.CodeInvalidJSON, field, "%s must be a whole number, such as 10", field)
	case errors.Is(value.Err, strconv.ErrRange):
		return apierr.New(wire.CodeInvalidJSON, field, "%s is out of range", field)
	case value.GoType == reflect.TypeFor[wire.Time]() || value.GoType == reflect.TypeFor[wire.Expiry]():
		return apierr.New(wire.CodeInvalidJSON, field, "%s must be a time as in 2026-01-31T12:00:00Z", field)
	case value.GoType == reflect.TypeFor[time.Time]():
		return apierr.New(wire.CodeInvalidJSON, field,
			"%s must be a time with the user's offset, as in 2026-01-31T18:00:00-08:00", field)
	case value.Err != nil:
		return apierr.New(wire.CodeInvalidJSON, field, "%s: %v", cmp.Or(field, "a value"), value.Err)
	}
	return apierr.New(wire.CodeInvalidJSON, field, "%s must not be a JSON %s",
		cmp.Or(field, "the value"), kindName(value.JSONKind))
}

// fieldNames returns the names that a struct has in JSON.
func fieldNames(t reflect.Type) (names []string) {
	if t == nil || t.Kind() != reflect.Struct {
		return nil
	}
	for _, field := range reflect.VisibleFields(t) {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if field.Anonymous || name == "-" || slices.Contains(names, name) {
			continue
		}
		names = append(names, name)
	}
	return names
}

// maxFieldPath bounds the path of a field in an error: JSON may be nested 10,000 deep.
const maxFieldPath = 200

// fieldPath writes a JSON pointer as errors name fields: snippets[2].content.
func fieldPath(pointer jsontext.Pointer) string {
	var path strings.Builder
	for name := range pointer.Tokens() {
		if path.Len() > maxFieldPath {
			path.WriteString("…")
			break
		}
		if _, err := strconv.ParseUint(name, 10, 32); err == nil {
			fmt.Fprintf(&path, "[%s]", name)
			continue
		}
		if path.Len() > 0 {
			path.WriteByte('.')
		}
		path.WriteString(name)
	}
	return path.String()
}

func kindName(kind jsontext.Kind) string {
	switch kind {
	case '{':
		return "object"
	case '[':
		return "array"
	case 't', 'f':
		return "boolean"
	}
	return kind.String()
}

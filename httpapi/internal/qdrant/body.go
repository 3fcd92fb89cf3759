package qdrant

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"iter"
	"slices"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// others are the members of an object that its struct has no field for. Qdrant ignores members that it doesn't know.
// Here they are refused, because most of them are features that would change the result.
//
// They stay one JSON object, because a map would take many times their size.
type others struct {
	Object jsontext.Value `json:",embed"`
}

// features names the features behind members that aren't served, where the member's name doesn't.
var features = map[string]string{
	"context":            "discovery",
	"datatype":           "vectors of the type uint8",
	"dbsf":               "fusion",
	"discover":           "discovery",
	"geo_bounding_box":   "geo conditions",
	"geo_polygon":        "geo conditions",
	"geo_radius":         "geo conditions",
	"indices":            "sparse vectors",
	"model":              "inference",
	"multivector_config": "multivectors",
	"prefetch":           "prefetch and fusion",
	"recommend":          "recommendations",
	"rrf":                "fusion",
	"shard_key":          "custom sharding",
	"update_filter":      "conditional updates",
}

// refuse returns an error for the first member that has a value, except for those that only tune Qdrant. at is the path
// of the object, with a final dot. Clients send null, or [] for a list, for what they don't use.
func (o others) refuse(at string, tuning ...string) error {
	name, found := o.first(func(name string, value jsontext.Value) bool {
		_, known := features[name]
		unused := absent(value) || known && string(value) == "[]"
		return !unused && !slices.Contains(tuning, name)
	})
	if !found {
		return nil
	}
	return unserved(at+name, cmp.Or(features[name], "a field of this name"))
}

// first returns the lexicographically smallest name among the members that pass test.
func (o others) first(test func(name string, value jsontext.Value) bool) (lowest string, found bool) {
	for name, value := range members(o.Object) {
		if test(name, value) && (!found || name < lowest) {
			lowest = name
			found = true
		}
	}
	return lowest, found
}

// unserved is the error for a feature of Qdrant that snipdb lacks.
func unserved(field, feature string) error {
	return apierr.New(wire.CodeInvalidField, field, "%.200s: snipdb doesn't serve %s", field, feature)
}

// absent reports whether a value is missing or null.
func absent(v jsontext.Value) bool { return len(v) == 0 || v.Kind() == 'n' }

// urlParameters belong in the URL. Requests that are written by hand often have them in the body, where Qdrant ignores
// them.
var urlParameters = []string{"wait", "ordering", "consistency", "timeout"}

// listLimits are the limits at which decoding stops. Only the request's memory bounds lists of points, ids and values.
var listLimits = []jsonbody.Limit{
	{Name: "must", Max: maxConditions},
	{Name: "should", Max: maxConditions},
	{Name: "must_not", Max: maxConditions},
	{Name: "searches", Max: maxSearches},
	{Name: "keys", Max: maxPaths},
}

// decode decodes the body. rest is the field of into that gets the other members.
func (r *Request) decode(ctx context.Context, into any, rest *others, tuning ...string) error {
	if err := jsonbody.Decode(ctx, r.Body, into, listLimits...); err != nil {
		return err
	}
	if len(rest.Object) == 0 {
		return nil
	}
	err := rest.refuse("", slices.Concat(tuning, urlParameters)...)
	*rest = others{} // a search checks rest again, and would then refuse the members that were just accepted
	return err
}

// list is a JSON array, or a single value that stands for an array of one.
type list[T any] []T

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (l *list[T]) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	if kind := d.PeekKind(); kind == '[' || kind == 'n' {
		return json.UnmarshalDecode(d, (*[]T)(l))
	}
	*l = make(list[T], 1)
	return json.UnmarshalDecode(d, &(*l)[0])
}

// limitOf returns a limit, which is 10 if it is absent. It is capped so that an offset can be added to it.
func limitOf(field string, limit *uint64) (int, error) {
	switch {
	case limit == nil:
		return 10, nil
	case *limit == 0:
		return 0, apierr.Field(field, "must be 1 or more")
	}
	return capped(*limit), nil
}

func capped(n uint64) int { return int(min(n, 1<<40)) }

// members yields the names and the values of a valid JSON object. Other values have no members.
func members(object jsontext.Value) iter.Seq2[string, jsontext.Value] {
	return func(yield func(string, jsontext.Value) bool) {
		if object.Kind() != '{' {
			return
		}
		d := open(object)
		for d.PeekKind() == '"' {
			name, _ := d.ReadToken()
			if !yield(name.String(), next(d, object)) {
				return
			}
		}
	}
}

// member returns a member of a valid JSON object, or nil.
func member(object jsontext.Value, name string) jsontext.Value {
	for other, value := range members(object) {
		if other == name {
			return value
		}
	}
	return nil
}

// elements yields the elements of a valid JSON array with their indexes. Other values have none. A slice of them could
// take twelve times as much memory as the array.
func elements(array jsontext.Value) iter.Seq2[int, jsontext.Value] {
	return func(yield func(int, jsontext.Value) bool) {
		if array.Kind() != '[' {
			return
		}
		d := open(array)
		for i := 0; d.PeekKind() != ']' && d.PeekKind() != 0; i++ { // the kind is 0 after an error
			if !yield(i, next(d, array)) {
				return
			}
		}
	}
}

// hasElement reports whether an element of a valid JSON array passes a test.
func hasElement(array jsontext.Value, test func(jsontext.Value) bool) bool {
	for _, element := range elements(array) {
		if test(element) {
			return true
		}
	}
	return false
}

// open returns a decoder that is inside an object or an array. It reads a bytes.Buffer in place.
func open(v jsontext.Value) *jsontext.Decoder {
	d := jsontext.NewDecoder(bytes.NewBuffer(v), jsontext.AllowDuplicateNames(true))
	_, _ = d.ReadToken()
	return d
}

// next returns the decoder's next value as a part of its input, so that the value outlives the next call.
func next(d *jsontext.Decoder, input jsontext.Value) jsontext.Value {
	v, _ := d.ReadValue()
	end := int(d.InputOffset())
	return input[end-len(v) : end : end]
}

// textOf returns the value of a JSON string.
func textOf(v jsontext.Value) (text string, ok bool) {
	if v.Kind() != '"' {
		return "", false
	}
	unquoted, err := jsontext.AppendUnquote(nil, v)
	return string(unquoted), err == nil
}

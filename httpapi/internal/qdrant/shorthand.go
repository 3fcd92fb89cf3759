package qdrant

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"slices"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
)

// Qdrant reads {"key": "a", "is_empty": true} as a shorthand for {"is_empty": {"key": "a"}}, and the same for is_null.

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (k *keyed) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	if kind := d.PeekKind(); kind == 't' || kind == 'f' {
		return json.UnmarshalDecode(d, &k.flag)
	}
	type plain keyed // without this method
	return json.UnmarshalDecode(d, (*plain)(k))
}

// isShorthand reports whether the condition, which may be nil, is only true or false.
func (k *keyed) isShorthand() bool { return k != nil && k.flag != nil }

// withoutShorthand expands the filter's shorthand, if any, to the long form. It doesn't expand nested filters. at is
// the filter's JSON path in the body.
func (f *filter) withoutShorthand(at string) (*filter, error) {
	if !f.IsEmpty.isShorthand() && !f.IsNull.isShorthand() {
		return f, nil
	}
	hasOtherTest := f.valueTests() > 0 || f.IsEmpty != nil && f.IsNull != nil
	if f.Key == nil || hasOtherTest {
		return nil, apierr.Field(at, "needs a key and no other test beside a boolean is_empty or is_null")
	}
	long := &filter{IsEmpty: &keyed{Key: *f.Key}}
	short := f.IsEmpty
	if short == nil {
		long = &filter{IsNull: &keyed{Key: *f.Key}}
		short = f.IsNull
	}
	out := &filter{Must: f.Must, Should: f.Should, MustNot: f.MustNot, HasID: f.HasID}
	if *short.flag {
		out.Must = append(slices.Clip(f.Must), long)
	} else {
		out.MustNot = append(slices.Clip(f.MustNot), long)
	}
	return out, nil
}

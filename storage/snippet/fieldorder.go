package snippet

import (
	"bytes"
	"encoding/binary"
	"math"
	"strings"
	"time"
)

// fieldOrderPrefix begins an Order that sorts by a metadata field, as in "metadata.price".
const fieldOrderPrefix = "metadata."

// ByField returns the Order that sorts by a metadata field. field is a path, written as in a filter.
func ByField(field string, descending bool) Order {
	if descending {
		return Order("-" + fieldOrderPrefix + field)
	}
	return Order(fieldOrderPrefix + field)
}

// FieldOrder sorts documents by a field of their metadata. It gives each document a place, which is a memcomparable
// key: the listing is in the ascending order of these bytes, in either direction and in every shard.
//
//	1 byte   class: number, text, boolean, or no value
//	n bytes  the value, in a prefix-free form
//	m bytes  the document's key, which breaks ties
//
// A descending order inverts the class and the value. Documents without a value are last in both directions. Cursors
// contain places, so the encoding must not change.
type FieldOrder struct {
	// Field is the path of the field.
	Field      string
	path       path
	descending bool
}

// The type classes, which are the first byte of a place (sort key). Null, lists and objects count as no value.
const (
	classNumber  = 1
	classText    = 2
	classBoolean = 3
	classNoValue = 0xff
)

// maxSortedBytes is how much of a value is compared. It keeps a cursor short enough for a URL.
const maxSortedBytes = 1024

// MaxPlaceBytes is the maximum length of a place (sort key) of a FieldOrder. The longest value is a large number, which
// takes 12 bytes in addition to its digits.
const MaxPlaceBytes = 12 + maxSortedBytes + MaxKeyBytes

// FieldOrder returns the order as a FieldOrder, or nil if it is not by a field of the metadata.
func (o Order) FieldOrder() *FieldOrder {
	name, descending := strings.CutPrefix(string(o), "-")
	field, ok := strings.CutPrefix(name, fieldOrderPrefix)
	if !ok {
		return nil
	}
	return &FieldOrder{Field: field, path: newPath(field), descending: descending}
}

// AppendPlace appends a document's place (sort key) to dst. If the field's path leads through a list to several values,
// the first value is used.
func (o *FieldOrder) AppendPlace(dst []byte, d *Document) []byte {
	var first []byte
	o.path.each(d.Metadata, func(raw []byte) bool {
		first = raw
		return true
	})
	return append(o.appendValue(dst, canonicalValue(first)), d.ID...)
}

// HasValue reports whether a document has a value to be sorted by.
func (o *FieldOrder) HasValue(d *Document) bool { return o.AppendPlace(nil, d)[0] != classNoValue }

// AppendTermPlace is like AppendPlace, but works from the document's key and the first of its terms for the field,
// which may be nil. ok is false if the term lacks the value. The caller must then read the document.
func (o *FieldOrder) AppendTermPlace(dst, key []byte, first Term) (place []byte, ok bool) {
	var v operand
	switch {
	case first == nil:
	case !first.opaque():
		v = first.value()
	case first[1] == '"': // a long text, whereas a list or an object counts as no value
		return dst, false
	}
	return append(o.appendValue(dst, v), key...), true
}

func (o *FieldOrder) appendValue(dst []byte, v operand) []byte {
	start := len(dst)
	switch v.kind {
	case kindNumber:
		dst = appendSortedNumber(append(dst, classNumber), v)
	case kindText:
		dst = appendSortedText(append(dst, classText), inUTC(v.text()))
	case kindBoolean:
		dst = append(dst, classBoolean, v.raw[0]) // 'f' is less than 't'
	default:
		return append(dst, classNoValue)
	}
	if o.descending {
		invert(dst[start:])
	}
	return dst
}

// appendSortedNumber encodes a number so that the bytes sort in numeric order: a 1 bit and then the magnitude, with all
// bits inverted if the number is negative.
func appendSortedNumber(dst []byte, v operand) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint64(dst, math.Float64bits(v.float)|1<<63)
	if v.isLarge() { // different large numbers, such as times in nanoseconds, may round to the same float64
		digits := v.exactDigits()
		whole, _, _ := bytes.Cut(digits, []byte("."))
		dst = binary.BigEndian.AppendUint16(dst, uint16(len(whole)))
		dst = appendSortedText(dst, digits)
	}
	if v.float < 0 {
		invert(dst[start:])
	}
	return dst
}

// appendSortedText appends a text and a terminating zero byte. It adds 1 to each byte of the text, so that the
// terminator is the only zero. That keeps the order and can't overflow, because UTF-8 has no byte 0xff.
func appendSortedText(dst, text []byte) []byte {
	for _, c := range text[:min(len(text), maxSortedBytes)] {
		dst = append(dst, c+1)
	}
	return append(dst, 0)
}

// latestSorted is the last time with a four-digit year. Later times are clamped to it, so that they still sort last.
// They do occur: the end of 9999 often stands for "never", and in a zone west of UTC it falls in the UTC year 10000.
var latestSorted = time.Date(9999, 12, 31, 23, 59, 59, 999_999_999, time.UTC)

// inUTC rewrites a timestamp in UTC with a fixed width, and returns any other text unchanged. Timestamps then sort
// chronologically, and a plain date such as 2026-03-01 sorts before the timestamps of that day.
func inUTC(text []byte) []byte {
	t, ok := parseTime(text)
	if !ok {
		return text
	}
	if t.After(latestSorted) {
		t = latestSorted
	}
	const layout = "2006-01-02T15:04:05.000000000Z"
	return t.UTC().AppendFormat(make([]byte, 0, len(layout)), layout)
}

func invert(b []byte) {
	for i := range b {
		b[i] = ^b[i]
	}
}

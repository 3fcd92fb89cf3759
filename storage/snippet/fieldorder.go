package snippet

import (
	"bytes"
	"encoding/binary"
	"math"
	"strings"
	"time"
)

// fieldOrderPrefix is in front of the field's path in an Order by a field of the metadata.
const fieldOrderPrefix = "metadata."

// ByField returns the order by a field of the metadata, whose path is as in a filter.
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

// The classes of a place. Null, lists and objects count as no value.
const (
	classNumber  = 1
	classText    = 2
	classBoolean = 3
	classNoValue = 0xff
)

// maxSortedBytes is how much of a value is compared. It keeps a cursor short enough for a URL.
const maxSortedBytes = 1024

// MaxPlaceBytes bounds a place of a FieldOrder. Besides its digits, a large number has 12 bytes.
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

// AppendPlace appends the place of a document. If the path leads through a list to several values, the first counts.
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

// AppendTermPlace is AppendPlace for a caller that has a document's key and its terms of the field. ok is false if the
// terms don't tell the value, so that the document must be read.
func (o *FieldOrder) AppendTermPlace(dst, key []byte, terms []Term) (place []byte, ok bool) {
	var v operand
	switch {
	case len(terms) == 0:
	case len(terms) == 1 && !terms[0].opaque():
		v = terms[0].value()
	default:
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

// appendSortedNumber appends the magnitude with a leading 1 bit, all inverted if the number is negative.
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

// appendSortedText appends a text and a zero byte. UTF-8 has no byte 0xff, so adding 1 to each byte keeps their order
// and leaves no other zero.
func appendSortedText(dst, text []byte) []byte {
	for _, c := range text[:min(len(text), maxSortedBytes)] {
		dst = append(dst, c+1)
	}
	return append(dst, 0)
}

// latestSorted is the last time whose year has four digits. The end of 9999, which often stands for "never", is later
// than that in zones west of UTC.
var latestSorted = time.Date(9999, 12, 31, 23, 59, 59, 999_999_999, time.UTC)

// inUTC returns a time in UTC with a fixed width, and any other text as it is. Times then sort as instants, and a
// plain date such as 2026-03-01 sorts before the times of its day.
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

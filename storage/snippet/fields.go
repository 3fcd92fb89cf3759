package snippet

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"
	"time"
)

// The stored field index finds the few documents that may match a selective filter while the in-memory index of the
// collection (condition.go) is not loaded. Each value in the metadata has a key:
//
//	4 bytes  CRC-32 of the path: the names of the objects and the field, joined by dots
//	1 byte   kind of the value
//	boolean  1 byte
//	number   8 bytes, in numeric order
//	text     the first 16 bytes, padded with zeros, and the CRC-32 of the whole
//
// Different values may have the same key, so the index only returns candidates. Filter.Matches
// decides. Fields of the objects in a list have no keys, but the list has one.

// MaxFieldKeys limits the keys of one document. A document with more values only has the key
// ManyFields, and is a candidate for every filter.
const MaxFieldKeys = 64

// ManyFields is the only key of a document with too many values.
const ManyFields = "\x00\x00\x00\x00\xff"

const fieldTextBytes = 16

// FieldKeys returns the sorted keys of a document with this canonical metadata.
func FieldKeys(metadata []byte) []string {
	keys := appendFieldKeys(nil, 0, metadata)
	if len(keys) > MaxFieldKeys {
		return []string{ManyFields}
	}
	return keys
}

// appendFieldKeys adds the keys of an object to a sorted set. It stops once there are too many, so that large metadata
// doesn't hold up the state machine.
func appendFieldKeys(keys []string, parent pathSum, object []byte) []string {
	for name, raw := range objectFields(object) {
		path := parent.with(name)
		values := [][]byte{raw}
		switch raw[0] {
		case '{':
			keys = appendFieldKeys(keys, path.inside(), raw)
		case '[':
			values = slices.AppendSeq(values, arrayElements(raw))
		}
		for _, value := range values {
			if len(keys) > MaxFieldKeys {
				return keys
			}
			v := canonicalValue(value)
			if v.kind == kindNull {
				continue
			}
			key := string(v.appendKey(path.key()))
			if at, found := slices.BinarySearch(keys, key); !found {
				keys = slices.Insert(keys, at, key)
			}
		}
	}
	return keys
}

// ObjectListKeys returns those of FieldKeys(metadata) that stand for lists with objects. It may leave them out if the
// document has the key ManyFields.
func ObjectListKeys(metadata []byte) []string {
	if !bytes.Contains(metadata, []byte("[{")) && !bytes.Contains(metadata, []byte(",{")) { // the usual case
		return nil
	}
	return appendObjectListKeys(nil, 0, metadata)
}

func appendObjectListKeys(keys []string, parent pathSum, object []byte) []string {
	for name, raw := range objectFields(object) {
		switch {
		case len(keys) > MaxFieldKeys:
			return keys
		case raw[0] == '{':
			keys = appendObjectListKeys(keys, parent.with(name).inside(), raw)
		case raw[0] == '[' && hasObject(raw):
			key := string(listAt(parent.with(name).key()).First)
			if !slices.Contains(keys, key) {
				keys = append(keys, key)
			}
		}
	}
	return keys
}

func hasObject(list []byte) bool {
	for element := range arrayElements(list) {
		if element[0] == '{' {
			return true
		}
	}
	return false
}

// pathSum is the CRC-32 of the beginning of a path. The paths themselves are never built: each field repeats the path
// of its parent, so 1 MiB of metadata can have 30 GiB of them.
type pathSum uint32

// with appends a name, which is in quotes.
func (s pathSum) with(name []byte) pathSum {
	return pathSum(crc32.Update(uint32(s), crc32.IEEETable, unquoted(name)))
}

// inside appends the dot before the name of a nested field.
func (s pathSum) inside() pathSum { return s.with([]byte(`"."`)) }

func (s pathSum) key() []byte { return binary.BigEndian.AppendUint32(make([]byte, 0, 32), uint32(s)) }

// key returns the prefix of the keys for a field.
func (p path) key() []byte { return pathSum(0).with(p.whole).key() }

// appendKey appends the kind and the value.
func (v operand) appendKey(dst []byte) []byte {
	dst = v.appendOrder(dst)
	if v.kind == kindText {
		dst = binary.BigEndian.AppendUint32(dst, crc32.ChecksumIEEE(v.text()))
	}
	return dst
}

// appendOrder appends the part of a key that sorts like the values.
func (v operand) appendOrder(dst []byte) []byte {
	dst = append(dst, byte(v.kind))
	switch v.kind {
	case kindBoolean:
		dst = append(dst, v.raw[0])
	case kindNumber:
		bits := math.Float64bits(v.float + 0) // -0 is 0
		if v.float < 0 {
			bits = ^bits
		} else {
			bits |= 1 << 63
		}
		dst = binary.BigEndian.AppendUint64(dst, bits)
	case kindText:
		var start [fieldTextBytes]byte
		copy(start[:], v.text())
		dst = append(dst, start[:]...)
	}
	return dst
}

// Lookup says where the index of fields has the documents that may match a filter. It is either All or
// Any, or a range of keys.
type Lookup struct {
	All, Any []*Lookup // documents that all of these have, or any
	// First and Last are the prefixes of the lowest and the highest keys.
	First, Last []byte
	// ObjectLists says that First is the key of a list or an object, and that only the documents for which it is among
	// their ObjectListKeys are needed.
	ObjectLists bool
	// Narrow, if not nil, finds the same documents by many smaller ranges.
	Narrow *Lookup
	// narrow builds the value for Narrow. addNarrow decides whether to call it.
	narrow func() *Lookup
}

// Lookup says which documents may match the filter, except for those with the key ManyFields. It is nil
// if the index doesn't help.
func (f *Filter) Lookup() *Lookup {
	l := f.node.lookup()
	if l != nil {
		l.addNarrow(maxNarrow)
	}
	return l
}

// maxNarrow limits how many timestamps in one filter get a Lookup.Narrow, because each Narrow takes 50 KB.
const maxNarrow = 32

// addNarrow sets Narrow in at most n lookups of the tree l. It returns n minus the number that it has set.
func (l *Lookup) addNarrow(n int) int {
	if l.narrow != nil && n > 0 {
		l.Narrow = l.narrow()
		n--
	}
	for _, one := range l.All {
		n = one.addNarrow(n)
	}
	for _, one := range l.Any {
		n = one.addNarrow(n)
	}
	return n
}

// lookup returns the documents with a key between two prefixes, and those with a list on the way to the
// field: the index doesn't have what is in the list's objects.
func (p path) lookup(first, last []byte) *Lookup {
	return p.orInside(&Lookup{First: first, Last: last})
}

func (p path) orInside(l *Lookup) *Lookup {
	any := []*Lookup{l}
	var parent pathSum
	for i := 1; i < len(p.parts); i++ {
		parent = parent.with(p.parts[i-1])
		lists := listAt(parent.key())
		parent = parent.inside()
		lists.ObjectLists = true
		any = append(any, lists)
	}
	if len(any) == 1 {
		return l
	}
	return &Lookup{Any: any}
}

// listAt returns the documents with a list at a path, and those with an object there, which has the same key.
func listAt(key []byte) *Lookup {
	key = append(key, byte(kindComposed))
	return &Lookup{First: key, Last: key}
}

// lookup leaves out conditions with which the index doesn't help.
func (n allOf) lookup() *Lookup {
	var all []*Lookup
	for _, one := range n.flat() {
		if l := one.lookup(); l != nil {
			all = append(all, l)
		}
	}
	switch len(all) {
	case 0:
		return nil
	case 1:
		return all[0]
	}
	return &Lookup{All: all}
}

// flat returns the conditions without allOf in allOf. A lower and an upper bound of the same field
// become one range.
func (n allOf) flat() []node {
	var flat []node
	for _, one := range n {
		if inner, ok := one.(allOf); ok {
			flat = append(flat, inner.flat()...)
		} else {
			flat = append(flat, one)
		}
	}
	for i := 0; i < len(flat); i++ {
		for j := i + 1; j < len(flat); j++ {
			if both, ok := bounded(flat[i], flat[j]); ok {
				flat[i] = both
				flat = slices.Delete(flat, j, j+1)
				break
			}
		}
	}
	return flat
}

// bounds are a lower and an upper bound. Different elements of a list may keep them.
type bounds struct{ between }

func bounded(a, b node) (bounds, bool) {
	low, ok := a.(order)
	high, also := b.(order)
	if !ok || !also || !bytes.Equal(low.path.whole, high.path.whole) || low.value.kind != high.value.kind {
		return bounds{}, false
	}
	if !low.isLower() {
		low, high = high, low
	}
	return bounds{between{low.path, low.outermost(), high.outermost()}}, low.isLower() && !high.isLower()
}

func (n order) isLower() bool { return n.operator == "$gt" || n.operator == "$gte" }

func (n bounds) lookup() *Lookup {
	return &Lookup{Any: []*Lookup{n.between.lookup(), listAt(n.path.key())}}
}

func (n between) lookup() *Lookup {
	return n.path.lookup(n.low.appendLowest(n.path.key()), n.high.appendHighest(n.path.key()))
}

func (n order) lookup() *Lookup {
	kind, value := append(n.path.key(), byte(n.value.kind)), n.outermost()
	if n.isLower() {
		return n.path.lookup(value.appendLowest(n.path.key()), kind)
	}
	return n.path.lookup(kind, value.appendHighest(n.path.key()))
}

// outermost returns the last value that may match: above 5, that is the next float64. Otherwise
// {"$gt": 0} would look up all zeros.
func (n order) outermost() operand {
	v := n.value
	if v.kind == kindNumber && math.Abs(v.float) < 1<<53 {
		switch n.operator {
		case "$gt":
			v.float = math.Nextafter(v.float, math.Inf(1))
		case "$lt":
			v.float = math.Nextafter(v.float, math.Inf(-1))
		}
	}
	return v
}

func (n anyOf) lookup() *Lookup {
	any := &Lookup{Any: []*Lookup{}}
	for _, one := range n {
		l := one.lookup()
		if l == nil {
			return nil
		}
		any.Any = append(any.Any, l)
	}
	return any
}

// lookup returns nil, because the index doesn't have the documents without a value.
func (n not) lookup() *Lookup { return nil }

func (n exists) lookup() *Lookup {
	if !n.want {
		return nil
	}
	return n.path.lookup(n.path.key(), n.path.key())
}

func (n in) lookup() *Lookup {
	any := &Lookup{Any: []*Lookup{}}
	for _, v := range n.values {
		if v.kind == kindNull { // a missing field has no key
			return nil
		}
		any.Any = append(any.Any, v.lookup(n.path))
	}
	return n.path.orInside(any)
}

// lookup returns the documents with this value in a field.
func (v operand) lookup(p path) *Lookup {
	if !v.isTime {
		key := v.appendKey(p.key())
		return &Lookup{First: key, Last: key}
	}
	narrow := func() *Lookup { return v.lookupSpellings(p) }
	return &Lookup{First: v.appendLowest(p.key()), Last: v.appendHighest(p.key()), narrow: narrow}
}

// lookupSpellings returns a lookup that finds the timestamp v in whichever time zone a document writes it. The lookup
// has a key prefix for each spelling, which ends after the minutes.
func (v operand) lookupSpellings(p path) *Lookup {
	narrow := &Lookup{}
	for zone := earliestZone; zone <= latestZone; zone += zoneStep {
		local := v.time.UTC().Add(zone).Format("2006-01-02T15:04")
		for _, separator := range []byte("T t") {
			key := append(append(p.key(), byte(kindText)), local...)
			key[len(key)-len("T15:04")] = separator
			narrow.Any = append(narrow.Any, &Lookup{First: key, Last: key})
		}
	}
	return narrow
}

// appendLowest appends a prefix that isn't above the key of any value that is equal or greater.
func (v operand) appendLowest(dst []byte) []byte {
	return v.appendBound(dst, earliestZone, "0000-01-01")
}

// appendHighest appends a prefix that isn't below the key of any value that is equal or less.
func (v operand) appendHighest(dst []byte) []byte {
	return v.appendBound(dst, latestZone, "9999-12-31")
}

// appendBound appends the day of a time in a zone, or outermost if that has another form. Other values
// have the same key everywhere.
func (v operand) appendBound(dst []byte, zone time.Duration, outermost string) []byte {
	if !v.isTime {
		return v.appendOrder(dst)
	}
	day := v.time.UTC().Add(zone).Format(time.DateOnly)
	if len(day) != len(outermost) {
		day = outermost
	}
	return append(append(dst, byte(kindText)), day...)
}

// lookup returns the documents with a text that has the value in it, or with a list that does.
func (n contains) lookup() *Lookup {
	if n.value.kind == kindText {
		kind := append(n.path.key(), byte(kindText))
		return n.path.lookup(kind, kind)
	}
	return n.path.orInside(n.value.lookup(n.path))
}

func (n like) lookup() *Lookup {
	prefix := n.pattern.prefix()
	key := append(append(n.path.key(), byte(kindText)), prefix[:min(len(prefix), fieldTextBytes)]...)
	return n.path.lookup(key, key)
}

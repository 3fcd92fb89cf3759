package feed

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Cursor is how far a consumer has read the feed of a cluster.
type Cursor struct {
	// Cluster is the GroupID of the default shard.
	Cluster uint64
	// Catalog is the version of the catalog with which the cursor was made, and Drained the number of drained or
	// removed shards in it. Both are 0 in a cluster of one shard.
	Catalog, Drained uint64
	Positions        []Position
}

// Has reports whether the cursor has a position in a shard.
func (c *Cursor) Has(shard string) bool { return c.indexOf(shard) >= 0 }

// Set adds or replaces the position in a shard.
func (c *Cursor) Set(p Position) {
	if i := c.indexOf(p.Shard); i >= 0 {
		c.Positions[i] = p
	} else {
		c.Positions = append(c.Positions, p)
	}
}

func (c *Cursor) indexOf(shard string) int {
	return slices.IndexFunc(c.Positions, func(p Position) bool { return p.Shard == shard })
}

// A cursor's text is the base64url of these fields. Numbers are varints, and a text has its length in front.
//
//	version (1), Cluster, Catalog, Drained
//	for each position: Shard, Group, Collection, Start, Scanning (0 or 1), ScanAfter, After.Index, After.Sequence
//	4 bytes: CRC-32 of the collection's name, the owner and all of the above
//
// Consumers store cursors, so a later release must still read this version. The checksum catches cursors that are
// damaged or belong to another feed. It is no signature, and none is needed: a cursor only says where to continue, and
// the request's token alone decides whose feed is read.
const (
	cursorVersion = 1
	// maxPositions is the most shards that a catalog can have.
	maxPositions = 256
)

// ErrCursor means that a text is not a cursor of the feed for which it was given.
var ErrCursor = errors.New("not a cursor of this feed")

// Encode returns the cursor's text for the feed of a collection, or of one owner in it.
func (c *Cursor) Encode(collection string, owner snippet.Owner) string {
	b := appendNumbers(nil, cursorVersion, c.Cluster, c.Catalog, c.Drained)
	for _, p := range c.Positions {
		scanning := uint64(0)
		if p.Scanning {
			scanning = 1
		}
		b = appendNumbers(appendText(b, p.Shard), p.Group, uint64(p.Collection), p.Start, scanning)
		b = appendNumbers(appendText(b, p.ScanAfter), p.After.Index, uint64(p.After.Sequence))
	}
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, checksum(collection, owner, b)))
}

// ParseCursor is the inverse of Encode. Its only error is ErrCursor.
func ParseCursor(text, collection string, owner snippet.Owner) (*Cursor, error) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	end := len(b) - crc32.Size
	if err != nil || end < 0 || binary.BigEndian.Uint32(b[end:]) != checksum(collection, owner, b[:end]) {
		return nil, ErrCursor
	}
	const anything = math.MaxUint64
	d := decoder{rest: b[:end]}
	if d.number(anything) != cursorVersion {
		return nil, ErrCursor
	}
	c := &Cursor{Cluster: d.number(anything), Catalog: d.number(anything), Drained: d.number(maxPositions)}
	for len(d.rest) > 0 && len(c.Positions) < maxPositions {
		p := Position{
			Shard:      d.text(),
			Group:      d.number(anything),
			Collection: uint32(d.number(math.MaxUint32)),
			Start:      d.number(math.MaxInt64),
			Scanning:   d.number(1) == 1,
			ScanAfter:  d.text(),
			After:      snippet.ChangeKey{Index: d.number(math.MaxInt64), Sequence: uint32(d.number(math.MaxUint32))},
		}
		if snippet.ValidateName("shard", p.Shard) != nil || c.Has(p.Shard) {
			return nil, ErrCursor
		}
		// The position in a shard that hasn't been read yet has nothing but the shard's name.
		unread := p.Collection == 0
		if unread && p != (Position{Shard: p.Shard}) {
			return nil, ErrCursor
		}
		c.Positions = append(c.Positions, p)
	}
	if d.failed || len(d.rest) > 0 || len(c.Positions) == 0 {
		return nil, ErrCursor
	}
	return c, nil
}

func checksum(collection string, owner snippet.Owner, fields []byte) uint32 {
	return crc32.ChecksumIEEE(append(snippet.AppendOwner(appendText(nil, collection), owner), fields...))
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func appendText(b []byte, text string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}

// decoder reads the fields of a cursor. After a failure, all fields are zero.
type decoder struct {
	rest   []byte
	failed bool
}

// fail drops the rest of the input, so that all later reads fail too.
func (d *decoder) fail() {
	d.rest = nil
	d.failed = true
}

func (d *decoder) number(most uint64) uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 || n > most {
		d.fail()
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *decoder) text() string {
	n := d.number(math.MaxUint64)
	if n > uint64(len(d.rest)) {
		d.fail()
		return ""
	}
	text := string(d.rest[:n])
	d.rest = d.rest[n:]
	return text
}

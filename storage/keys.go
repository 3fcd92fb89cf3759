package storage

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Families returns the names of the column families, in the order of View.Dump.
func Families() []string {
	names := make([]string, familyCount)
	for cf := range names {
		names[cf] = rocks.FamilyName(cf)
	}
	return names
}

// The first byte of a key in meta and in idempotency.
const (
	metaFormat     = 'f'
	metaPosition   = 'p'
	metaNextID     = 'n'
	metaCount      = 'k'
	metaCollection = 'c'
	metaSystem     = 's'
	metaHash       = 'h' // alone: the state hash; with a collection's id: its sum
	metaPoints     = 't' // the newest points of the state hash
	metaServing    = 'v' // a collection's serving space; no row if the space equals the collection's id
	metaSpace      = 'w' // the collection that a space belongs to; no row if their ids are equal

	idemRow   = 'k'
	idemQueue = 'q'
	idemCount = 'n'
)

// The byte after the collection's id in keys of listing.
const (
	listOwnerID      = 'i' // an owner's documents by id
	listOwnerCreated = 'o' // an owner's documents by time of creation
	listOwnerUpdated = 'v' // an owner's documents by time of the last change
	listCreated      = 't' // all documents by time of creation
	listUpdated      = 'u' // all documents by time of the last change
	listRenewed      = 'r' // documents that were renewed, by that time
	listOwnerRenewed = 'n' // an owner's documents that were renewed, by that time
	listField        = 'm' // all documents by the values of their metadata
	listExpires      = 'x' // documents that expire, by that time
	listChanged      = 'c' // the change feed: all documents by their last change
	listOwnerChanged = 'w' // the change feed: an owner's documents by their last change
	listDeleted      = 'd' // the change feed: all tombstones
	listOwnerDeleted = 'e' // the change feed: an owner's tombstones
	listIDEntry      = 's' // the id index: only with several shards
	listUsage        = 'q' // the usage of owners: only in collections that have had a quota

	// Backdated documents are in the following listings instead of listUpdated and listOwnerUpdated. See
	// list_backdated.go.
	listBackdated      = 'U' // by time of the last change
	listOwnerBackdated = 'V'
	listSaved          = 'S' // by Document.SavedMs
	listOwnerSaved     = 'O'
)

// Keys of single rows. They must not be modified or appended to.
var (
	keyFormat           = []byte{metaFormat}
	keyPosition         = []byte{metaPosition}
	keyNextID           = []byte{metaNextID}
	keyCollectionCount  = []byte{metaCount}
	keyHash             = []byte{metaHash}
	keyPoints           = []byte{metaPoints}
	keyIdempotencyCount = []byte{idemCount}
)

func appendCollectionKey(dst []byte, name string) []byte {
	return append(append(dst, metaCollection), name...)
}

// appendHashKey appends the key of the sum of a collection's rows.
func appendHashKey(dst []byte, coll uint32) []byte {
	return binary.BigEndian.AppendUint32(append(dst, metaHash), coll)
}

func appendSystemKey(dst []byte, key string) []byte {
	return append(append(dst, metaSystem), key...)
}

// appendCollectionPrefix appends the prefix of all keys of a collection's data.
func appendCollectionPrefix(dst []byte, coll uint32) []byte {
	return binary.BigEndian.AppendUint32(dst, coll)
}

func appendDocumentKey(dst []byte, coll uint32, id string) []byte {
	return append(appendCollectionPrefix(dst, coll), id...)
}

func appendListingPrefix(dst []byte, coll uint32, kind byte) []byte {
	return append(appendCollectionPrefix(dst, coll), kind)
}

func appendOwnerIDKey(dst []byte, coll uint32, o snippet.Owner, id string) []byte {
	return append(snippet.AppendOwner(appendListingPrefix(dst, coll, listOwnerID), o), id...)
}

// appendTime appends Unix milliseconds, with the sign bit flipped so that negative times sort
// first.
func appendTime(dst []byte, ms int64) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(ms)^(1<<63))
}

// timePlaceBytes is the length of a position in a listing by time: the time and the document's
// first ordinal.
const timePlaceBytes = 16

// appendTimeKey appends a document's key in a listing of all documents by time, such as listCreated.
func appendTimeKey(dst []byte, coll uint32, kind byte, ms int64, ordinal uint64) []byte {
	return binary.BigEndian.AppendUint64(appendTime(appendListingPrefix(dst, coll, kind), ms), ordinal)
}

// appendOwnerTimeKey appends a document's key in its owner's listing by time, such as listOwnerCreated.
func appendOwnerTimeKey(dst []byte, coll uint32, kind byte, o snippet.Owner, ms int64, ordinal uint64) []byte {
	dst = snippet.AppendOwner(appendListingPrefix(dst, coll, kind), o)
	return binary.BigEndian.AppendUint64(appendTime(dst, ms), ordinal)
}

// endTimeKey completes a key that ends with a document's time and first ordinal. A document from another shard may
// share both with others, so its ordinal in this shard follows. Every such key thus ends with the ordinal.
func endTimeKey(key []byte, d *snippet.Document) []byte {
	if d.Origin.Ordinal == 0 {
		return key
	}
	return binary.BigEndian.AppendUint64(key, d.Ordinal)
}

// appendDocumentPrefix appends the prefix of the keys of a document's snippets. The owner comes
// first, so that all snippets of an owner are one range.
func appendDocumentPrefix(dst []byte, coll uint32, d *snippet.Document) []byte {
	dst = snippet.AppendOwner(appendCollectionPrefix(dst, coll), d.Owner)
	return binary.BigEndian.AppendUint64(dst, d.Ordinal)
}

// appendSnippetKey appends the key of a snippet's meta row.
func appendSnippetKey(dst []byte, coll uint32, d *snippet.Document, index int) []byte {
	return binary.BigEndian.AppendUint32(appendDocumentPrefix(dst, coll, d), uint32(index))
}

// appendTextKey appends the key of a snippet's text. It has the snippet's number instead of its
// document and index, so a snippet that moves keeps its rows, and the newest texts of a
// collection are one range.
func appendTextKey(dst []byte, coll uint32, number uint64) []byte {
	return binary.BigEndian.AppendUint64(appendCollectionPrefix(dst, coll), number)
}

// appendVectorKey appends the key of a snippet's vector. All vectors of an owner are one range.
func appendVectorKey(dst []byte, space uint32, o snippet.Owner, number uint64) []byte {
	return binary.BigEndian.AppendUint64(snippet.AppendOwner(appendCollectionPrefix(dst, space), o), number)
}

func appendIdempotencyKey(dst []byte, hash [32]byte) []byte {
	return append(append(dst, idemRow), hash[:]...)
}

// appendQueueKey appends a key of the expiry queue. The first to expire sorts first.
func appendQueueKey(dst []byte, expiresMs int64, index uint64, seq uint32) []byte {
	dst = appendTime(append(dst, idemQueue), expiresMs)
	dst = binary.BigEndian.AppendUint64(dst, index)
	return binary.BigEndian.AppendUint32(dst, seq)
}

// prefixEnd returns the first key after all keys with the prefix, or nil if there is none.
func prefixEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i] != math.MaxUint8 {
			end[i]++
			return end[:i+1]
		}
	}
	return nil
}

// parseQueueKey parses a queue key, which must have the right length.
func parseQueueKey(key []byte) (expiresMs int64, index uint64, seq uint32) {
	return parseTime(key[1:]), binary.BigEndian.Uint64(key[9:]), binary.BigEndian.Uint32(key[17:])
}

// parseTime is the inverse of appendTime.
func parseTime(b []byte) int64 { return int64(binary.BigEndian.Uint64(b) ^ (1 << 63)) }

// keyForms describe the keys of each family, with these parts of the key:
//
//	[f]  the byte f, which is not shown
//	%i   4 bytes: a number
//	%n   8 bytes: a number
//	%t   8 bytes: a time
//	%h   32 bytes: a hash
//	%o   an owner
//	%q   a text, up to the parts after it
//	%d   a document key, likewise
//	%x   other bytes, up to the parts after them
var keyForms = [familyCount][]string{
	cfMeta: {
		"[f]format level", "[p]position", "[n]next collection id", "[k]number of collections", "[c]collection %q",
		"[s]system %q", "[h]state hash", "[h]collection %i sum", "[t]points of the state hash",
		"[v]space of collection %i", "[w]collection of space %i",
	},
	cfDocs: {"collection %i document %d"},
	cfListing: {
		"collection %i[i] owner %o document %d",
		"collection %i[o] owner %o created %t ordinal %n", "collection %i[v] owner %o updated %t ordinal %n",
		"collection %i[t] created %t ordinal %n", "collection %i[u] updated %t ordinal %n",
		"collection %i[o] owner %o created %t first ordinal %n ordinal %n",
		"collection %i[v] owner %o updated %t first ordinal %n ordinal %n",
		"collection %i[t] created %t first ordinal %n ordinal %n", "collection %i[u] updated %t first ordinal %n ordinal %n",
		"collection %i[r] renewed %t ordinal %n", "collection %i[r] renewed %t first ordinal %n ordinal %n",
		"collection %i[n] owner %o renewed %t ordinal %n",
		"collection %i[n] owner %o renewed %t first ordinal %n ordinal %n",
		"collection %i[U] backdated, updated %t ordinal %n",
		"collection %i[U] backdated, updated %t first ordinal %n ordinal %n",
		"collection %i[V] owner %o backdated, updated %t ordinal %n",
		"collection %i[V] owner %o backdated, updated %t first ordinal %n ordinal %n",
		"collection %i[S] saved %t ordinal %n", "collection %i[S] saved %t first ordinal %n ordinal %n",
		"collection %i[O] owner %o saved %t ordinal %n",
		"collection %i[O] owner %o saved %t first ordinal %n ordinal %n",
		"collection %i[c] changed at index %n sequence %i", "collection %i[w] owner %o changed at index %n sequence %i",
		"collection %i[d] deleted at index %n sequence %i", "collection %i[e] owner %o deleted at index %n sequence %i",
		"collection %i[m] field %x ordinal %n", "collection %i[x] expires %t ordinal %n",
		"collection %i[q] usage of owner %o",
		"collection %i[s] signpost of document %q", // an id index entry; a golden file has this text
	},
	cfIdempotency: {
		"[n]number of idempotency rows", "[k]idempotency %h", "[q]idempotency expires %t index %n seq %i",
	},
	cfSnippetMeta: {"collection %i owner %o ordinal %n snippet %i"},
	cfText:        {"collection %i number %n"},
	cfVectors:     {"collection %i owner %o number %n"},
	cfWords: {
		"collection %i build %i[a]", "collection %i build %i[t] all owners", "collection %i build %i[o] owner %o",
		"collection %i build %i[r] removed number %n",
		"collection %i build %i[s] segment %i",
		"collection %i build %i[s] segment %i[\x00] word list",
		"collection %i build %i[s] segment %i word %q[\x00] up to owner %i number %n",
	},
}

// partBytes are the lengths of parts. The others have any length.
var partBytes = map[byte]int{'i': 4, 'n': 8, 't': 8, 'h': 32}

// DescribeKey describes a key for people. It returns ErrCorrupt for a key that this package
// can't have written.
func DescribeKey(family string, key []byte) (string, error) {
	if cf := slices.Index(Families(), family); cf >= 0 {
		for _, form := range keyForms[cf] {
			if text, ok := describe(form, key); ok {
				return text, nil
			}
		}
	}
	return "", fmt.Errorf("storage: describe key %x of %s: %w", key, family, ErrCorrupt)
}

// describe fills a form with the parts of a key. ok is false if the key doesn't have it.
func describe(form string, key []byte) (text string, ok bool) {
	for form != "" {
		part := strings.IndexAny(form, "[%")
		if part < 0 {
			text, form = text+form, ""
			break
		}
		text, form = text+form[:part], form[part:]
		if form[0] == '[' {
			if len(key) == 0 || key[0] != form[1] {
				return "", false
			}
			key, form = key[1:], form[len("[f]"):]
			continue
		}
		verb := form[1]
		form = form[len("%i"):]
		if verb == 'o' {
			var o snippet.Owner
			if o, key, ok = snippet.CutOwner(key); !ok {
				return "", false
			}
			text += fmt.Sprintf("%q %q", o.Type, o.ID)
			continue
		}
		size := partBytes[verb]
		if size == 0 {
			size = len(key) - strings.Count(form, "[")
			for after, n := range partBytes {
				size -= n * strings.Count(form, "%"+string(after))
			}
		}
		if size < 1 || size > len(key) {
			return "", false
		}
		text += formatPart(verb, key[:size])
		key = key[size:]
	}
	return text, len(key) == 0
}

func formatPart(verb byte, part []byte) string {
	switch verb {
	case 'i':
		return strconv.FormatUint(uint64(binary.BigEndian.Uint32(part)), 10)
	case 'n':
		return strconv.FormatUint(binary.BigEndian.Uint64(part), 10)
	case 't':
		return strconv.FormatInt(parseTime(part), 10)
	case 'q':
		return strconv.Quote(string(part))
	case 'd':
		return snippet.QuoteDocument(string(part))
	}
	return hex.EncodeToString(part)
}

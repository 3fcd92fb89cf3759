package storage

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/snipdb/snipdb/storage/snippet"
)

// If this test fails, existing databases can't be read: raise the format version, and don't
// just replace the golden file.
func TestKeysAndRecordsHaveTheBytesOfTheGoldenFile(t *testing.T) {
	o := snippet.Owner{Type: "agent", ID: "a1"}
	d := &snippet.Document{ID: "d1", Owner: o, Ordinal: 0x0102030405060708, Title: "T", Metadata: []byte(`{"k":"v"}`),
		CreatedMs: 1700000000000, UpdatedMs: 1700000000001, Revision: 42, SnippetCount: 3, EmbeddedCount: 2,
		Moved: true, SnippetsSum: snippet.Sum{Hi: 0x0102030405060708, Lo: 0x090a0b0c0d0e0f10}}
	c := &snippet.Collection{
		Name:        "docs",
		ID:          5,
		Dimension:   1024,
		Metric:      snippet.Cosine,
		Analyzer:    snippet.AnalyzerStandard,
		CreatedMs:   1700000000000,
		UpdatedMs:   1700000000001,
		Revision:    9,
		Documents:   1,
		Snippets:    3,
		Embedded:    2,
		LastOrdinal: 6,
		NextSnippet: 78,
	}
	hash := snippet.HashContent("hello")
	var out strings.Builder
	key := func(what, cf string, key []byte) {
		words, err := DescribeKey(cf, key)
		must(t, err)
		fmt.Fprintf(&out, "key    %-28s %-12s %s  (%s)\n", what, cf, hex.EncodeToString(key), words)
	}
	key("format", "meta", keyFormat)
	key("position", "meta", keyPosition)
	key("next collection id", "meta", keyNextID)
	key("collection count", "meta", keyCollectionCount)
	key("state hash", "meta", keyHash)
	key("sum of a collection", "meta", appendHashKey(nil, c.ID))
	key("points of the state hash", "meta", keyPoints)
	key("collection", "meta", appendCollectionKey(nil, c.Name))
	key("system", "meta", appendSystemKey(nil, SystemClusterID))
	key("document", "docs", appendDocumentKey(nil, c.ID, d.ID))
	key("listing by creation", "listing", appendTimeKey(nil, c.ID, listCreated, d.CreatedMs, d.Ordinal))
	key("listing by change", "listing", appendTimeKey(nil, c.ID, listUpdated, d.UpdatedMs, d.Ordinal))
	key("listing by owner, id", "listing", appendOwnerIDKey(nil, c.ID, o, d.ID))
	key("listing by owner, creation", "listing",
		appendOwnerTimeKey(nil, c.ID, listOwnerCreated, o, d.CreatedMs, d.Ordinal))
	key("listing by owner, change", "listing",
		appendOwnerTimeKey(nil, c.ID, listOwnerUpdated, o, d.UpdatedMs, d.Ordinal))
	key("listing by a field", "listing", appendFieldKey(nil, c.ID, snippet.FieldKeys(d.Metadata)[0], d.Ordinal))
	key("snippet", "snippet_meta", appendSnippetKey(nil, c.ID, d, 2))
	key("text", "snippet_text", appendTextKey(nil, c.ID, 77))
	key("vector", "embeddings", appendVectorKey(nil, c.ID, d.Owner, 77))
	key("words of an owner", "words", []byte("\x00\x00\x00\x05\x00\x00\x00\x01oagent\x00a1\x00")) // package textindex makes them
	key("a word in a segment", "words",
		[]byte("\x00\x00\x00\x05\x00\x00\x00\x01s\x00\x00\x00\x02line\x00\x00\x00\x00\t\x00\x00\x00\x00\x00\x00\x00\xff"))
	key("idempotency", "idempotency", appendIdempotencyKey(nil, hash))
	key("idempotency queue", "idempotency", appendQueueKey(nil, 1700000000000, 43, 2))
	key("idempotency count", "idempotency", keyIdempotencyCount)

	value := func(what string, m proto.Message) {
		b, err := marshalRecord(nil, what, m)
		must(t, err)
		fmt.Fprintf(&out, "value  %-28s %s\n", what, hex.EncodeToString(b))
	}
	var cr CollectionRecord
	cr.set(c)
	value("collection", &cr)
	var dr DocumentRecord
	dr.set(d)
	value("document", &dr)
	var sr SnippetRecord
	sr.set(&SnippetMeta{Number: 77, ContentHash: hash, ContentLength: 5, Model: "m", Embedded: true, Revision: 42,
		TextDigest: 0x0102030405060708, VectorDigest: 0x1112131415161718})
	value("snippet", &sr)
	fmt.Fprintf(&out, "value  %-28s %s\n",
		"position", hex.EncodeToString(appendPosition(nil, Position{Index: 42, Term: 3})))
	points := []Point{{Index: 42, Term: 3, Sum: d.SnippetsSum}}
	fmt.Fprintf(&out, "value  %-28s %s\n", "points of the state hash", hex.EncodeToString(encodePoints(points)))
	row := rowSum(new(hasher), cfDocs, appendDocumentKey(nil, c.ID, d.ID), []byte("value"))
	fmt.Fprintf(&out, "hash   %-28s %s\n", "of a document's row", row)
	fmt.Fprintf(&out, "hash   %-28s %016x\n",
		"of an idempotency row", new(hasher).idemDigest(hash[:], []byte("value")))
	golden(t, "encodings.golden", out.String())
}

// What came with format level 2.
func TestNewKeysAndRecordsHaveTheBytesOfTheGoldenFile(t *testing.T) {
	var out strings.Builder
	key := appendTimeKey(nil, 5, listExpires, 1700000000002, 6)
	words, err := DescribeKey("listing", key)
	must(t, err)
	fmt.Fprintf(&out, "key    listing by expiry  %s  (%s)\n", hex.EncodeToString(key), words)
	var doc DocumentRecord
	doc.set(&snippet.Document{ID: "d1", Ordinal: 6, ExpiresMs: 1700000000002})
	var coll CollectionRecord
	coll.set(&snippet.Collection{Name: "docs", ID: 5, Expiring: 1})
	var snip SnippetRecord
	snip.set(&SnippetMeta{Number: 77, Embedded: true, ByEmbedder: true})
	for _, m := range []proto.Message{&doc, &coll, &snip} {
		row, err := marshalRecord(nil, "record", m)
		must(t, err)
		fmt.Fprintf(&out, "value  %s  %s\n", m.ProtoReflect().Descriptor().Name(), hex.EncodeToString(row))
	}
	golden(t, "encodings-v2.golden", out.String())
}

// What came with format level 3.
func TestAnApproximateCollectionHasTheBytesOfTheGoldenFile(t *testing.T) {
	var coll CollectionRecord
	coll.set(&snippet.Collection{Name: "docs", ID: 5, Approximate: true})
	row, err := marshalRecord(nil, "record", &coll)
	must(t, err)
	golden(t, "encodings-v3.golden", fmt.Sprintf("value  CollectionRecord  %s\n", hex.EncodeToString(row)))
}

// This test covers the keys and records that format level 10 introduced.
func TestGenerationsAndBackdatingHaveTheBytesOfTheGoldenFile(t *testing.T) {
	var coll CollectionRecord
	coll.set(&snippet.Collection{
		ID: 5, Generation: 1, Space: 6, Retired: snippet.RetiredGeneration{Space: 5, Dimension: 2, Below: 3},
		Next: snippet.NextGeneration{
			Generation: 2, Space: 7, Embedder: "e", Model: "m", Dimension: 4, Embedded: 8, Refused: 9, Paired: 10,
			Lost: 11, LateFrom: 12, Late: 13, Closings: 14, Confirmed: true, OldModelGone: true,
		},
	})
	collRow, err := marshalRecord(nil, "record", &coll)
	must(t, err)
	var meta SnippetRecord
	meta.set(&SnippetMeta{Space: 6, Second: SecondVector{
		Space: 7, Refused: true, Model: "m", ByEmbedder: true, Composed: true, Digest: 8,
	}})
	metaRow, err := marshalRecord(nil, "record", &meta)
	must(t, err)
	var doc DocumentRecord
	doc.set(&snippet.Document{Backdated: true})
	docRow, err := marshalRecord(nil, "record", &doc)
	must(t, err)
	golden(t, "encodings-v10.golden", fmt.Sprintf(
		"value  CollectionRecord  %x\nvalue  SnippetRecord  %x\nvalue  DocumentRecord  %x\nkeys  %x %x\nlistings  %c\n",
		collRow, metaRow, docRow, appendMappingKey(nil, metaServing, 5), appendMappingKey(nil, metaSpace, 6),
		[]byte{listBackdated, listOwnerBackdated, listSaved, listOwnerSaved}))
}

// What came with format level 6.
func TestRankingSettingsHaveTheBytesOfTheGoldenFile(t *testing.T) {
	var coll CollectionRecord
	coll.set(&snippet.Collection{Name: "docs", ID: 5, Alpha: 0.3, Rerank: true, Model: "m"})
	row, err := marshalRecord(nil, "record", &coll)
	must(t, err)
	golden(t, "encodings-v6.golden", fmt.Sprintf("value  CollectionRecord  %s\n", hex.EncodeToString(row)))
}

// Format level 6 also brought the origin of a document that has migrated.
func TestOriginsHaveTheBytesOfTheGoldenFile(t *testing.T) {
	d := &snippet.Document{ID: "d", Ordinal: 9, Origin: snippet.Origin{Shard: "b", Ordinal: 7}}
	var record DocumentRecord
	record.set(d)
	row, err := marshalRecord(nil, "record", &record)
	must(t, err)
	out := fmt.Sprintf("value  DocumentRecord  %x\n", row)
	for _, key := range [][]byte{
		appendTimeKey(nil, 5, listCreated, 1000, d.FirstOrdinal()),
		appendOwnerTimeKey(nil, 5, listOwnerUpdated, snippet.Owner{Type: "agent", ID: "a1"}, 1000, d.FirstOrdinal()),
	} {
		key = endTimeKey(key, d)
		words, err := DescribeKey("listing", key)
		must(t, err)
		out += fmt.Sprintf("key  %x  (%s)\n", key, words)
	}
	golden(t, "encodings-v6-origin.golden", out)
}

// What came with format level 4.
func TestIDEntriesHaveTheBytesOfTheGoldenFile(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	b := db.NewBatch()
	defer b.Destroy()
	b.PutIDEntry(5, "d1", IDEntry{Version: 42, Owner: snippet.Owner{Type: "agent", ID: "a1"}})
	b.PutIDEntry(5, "d2", IDEntry{Version: 43})
	var out strings.Builder
	for _, id := range []string{"d1", "d2"} {
		key := appendIDEntryKey(nil, 5, id)
		words, err := DescribeKey("listing", key)
		must(t, err)
		row, err := b.get(cfListing, key)
		must(t, err)
		fmt.Fprintf(&out, "%s  %s  (%s)\n", hex.EncodeToString(key), hex.EncodeToString(row), words)
	}
	golden(t, "encodings-v4.golden", out.String())
}

// Scans need that the keys of an owner are together, without those of others, and that numbers
// are in order.
func TestOrderOfKeys(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		part := rapid.StringMatching(`[a-c\x{7f}é]{1,3}`)
		a := snippet.Owner{Type: part.Draw(rt, "type a"), ID: part.Draw(rt, "id a")}
		b := snippet.Owner{Type: part.Draw(rt, "type b"), ID: part.Draw(rt, "id b")}
		i, j := rapid.Uint64().Draw(rt, "i"), rapid.Uint64().Draw(rt, "j")
		x, y := rapid.Int64().Draw(rt, "x"), rapid.Int64().Draw(rt, "y")
		if a != b {
			lo := snippet.AppendOwner(appendListingPrefix(nil, 1, listOwnerCreated), a)
			key := appendOwnerTimeKey(nil, 1, listOwnerCreated, b, x, i)
			if bytes.Compare(key, lo) >= 0 && bytes.Compare(key, prefixEnd(lo)) < 0 {
				rt.Fatalf("a key of %v is in the range of %v", b, a)
			}
		}
		got := bytes.Compare(appendOwnerTimeKey(nil, 1, listOwnerCreated, a, x, i),
			appendOwnerTimeKey(nil, 1, listOwnerCreated, a, x, j))
		equal(rt, "order of ordinals", got < 0, i < j)
		got = bytes.Compare(appendTimeKey(nil, 1, listUpdated, x, i), appendTimeKey(nil, 1, listUpdated, y, j))
		equal(rt, "order of listings by time", got < 0, x < y || x == y && i < j)
		got = bytes.Compare(appendQueueKey(nil, x, 0, 0), appendQueueKey(nil, y, 0, 0))
		equal(rt, "order of times", got < 0, x < y)
		ms, index, seq := parseQueueKey(appendQueueKey(nil, x, i, 7))
		equal(rt, "queue key", fmt.Sprint(ms, index, seq), fmt.Sprint(x, i, 7))
	})
}

func TestPrefixEnd(t *testing.T) {
	for _, c := range []struct{ in, want string }{
		{"a", "b"}, {"a\xff", "b"}, {"\xff\xff", ""}, {"", ""}, {"a\x00", "a\x01"},
	} {
		if got := prefixEnd([]byte(c.in)); string(got) != c.want {
			t.Errorf("prefixEnd(%q) = %q, want %q", c.in, got, c.want)
		}
	}
}

// FuzzDescribeKey decodes any key. It must not panic, and an owner must have the same bytes when
// encoded again.
func FuzzDescribeKey(f *testing.F) {
	o := snippet.Owner{Type: "agent", ID: "a1"}
	f.Add("meta", appendCollectionKey(nil, "c"))
	f.Add("listing", appendOwnerIDKey(nil, 1, o, "d"))
	f.Add("listing", appendOwnerTimeKey(nil, 1, listOwnerUpdated, o, 1, 1))
	f.Add("snippet_meta", appendSnippetKey(nil, 1, &snippet.Document{Owner: o, Ordinal: 1}, 0))
	f.Add("idempotency", appendQueueKey(nil, 1, 2, 3))
	f.Add("docs", []byte{0, 0, 0, 1})
	f.Fuzz(func(t *testing.T, cf string, key []byte) {
		words, err := DescribeKey(cf, key)
		if (err == nil) == (words == "") {
			t.Errorf("DescribeKey(%q, %x) = %q, %v", cf, key, words, err)
		}
		if owner, rest, ok := snippet.CutOwner(key); ok {
			if back := append(snippet.AppendOwner(nil, owner), rest...); !bytes.Equal(back, key) {
				t.Errorf("snippet.CutOwner(%x) gives %v and %x", key, owner, rest)
			}
		}
	})
}

func TestDescribeKeyKnowsTheWordListOfASegment(t *testing.T) {
	got, err := DescribeKey("words", []byte{0, 0, 0, 1, 0, 0, 0, 2, 's', 0, 0, 0, 3, 0})
	if want := "collection 1 build 2 segment 3 word list"; got != want || err != nil {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

package feed

import (
	"encoding/base64"
	"encoding/binary"
	"reflect"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

var (
	testOwner  = snippet.Owner{Type: "agent", ID: "a"}
	testCursor = Cursor{Cluster: 1 << 60, Catalog: 7, Drained: 1, Positions: []Position{
		{Shard: "default", Group: 1 << 60, Collection: 3, Start: 40, After: EndOf(900)},
		{Shard: "b", Group: 5, Collection: 1, Start: 8, Scanning: true, ScanAfter: "doc"},
		{Shard: "c"},
	}}
)

// Consumers store cursors, so this text must stay valid.
const testText = "AYCAgICAgICAEAcBB2RlZmF1bHSAgICAgICAgBADKAAAhAf_____DwFiBQEIAQNkb2MAAAFjAAAAAAAAAOmX4U8"

func TestACursorIsOnlyValidUnchangedAndForItsFeed(t *testing.T) {
	if got := testCursor.Encode("c", testOwner); got != testText {
		t.Fatalf("the text is %s", got)
	}
	if got, err := ParseCursor(testText, "c", testOwner); err != nil || !reflect.DeepEqual(*got, testCursor) {
		t.Errorf("it is parsed as %+v, %v", got, err)
	}
	refused := func(text, collection string, owner snippet.Owner) {
		t.Helper()
		if got, err := ParseCursor(text, collection, owner); err == nil {
			t.Errorf("%q for %s of %v is parsed as %+v", text, collection, owner, got)
		}
	}
	refused(testText, "d", testOwner)
	refused(testText, "c", snippet.Owner{})
	refused(testText, "c", snippet.Owner{Type: "agent", ID: "b"})
	for i := range testText {
		refused(testText[:i], "c", testOwner)
		refused(testText[:i]+string(testText[i]^1)+testText[i+1:], "c", testOwner)
	}
	for _, positions := range [][]Position{nil, {{Shard: "b"}, {Shard: "b"}}, {{Shard: "/"}}, {{Shard: "b", Start: 1}}} {
		refused((&Cursor{Positions: positions}).Encode("c", testOwner), "c", testOwner)
	}
}

// The fields get a valid checksum, as from a client that knows the format.
func FuzzParseCursor(f *testing.F) {
	raw, _ := base64.RawURLEncoding.DecodeString(testText)
	for end := range raw {
		f.Add(raw[:end:end])
	}
	f.Fuzz(func(t *testing.T, fields []byte) {
		raw := binary.BigEndian.AppendUint32(append([]byte{}, fields...), checksum("c", testOwner, fields))
		c, err := ParseCursor(base64.RawURLEncoding.EncodeToString(raw), "c", testOwner)
		if err != nil {
			return
		}
		if again, err := ParseCursor(c.Encode("c", testOwner), "c", testOwner); !reflect.DeepEqual(c, again) {
			t.Errorf("%+v becomes %+v, %v", c, again, err)
		}
	})
}

package textindex

import (
	"testing"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestKeysHaveTheirReleasedBytes(t *testing.T) {
	x := &Index{coll: 5, build: 1}
	for got, want := range map[string]string{
		string(x.ownerKey(nil, snippet.Owner{Type: "agent", ID: "a1"})): "\x00\x00\x00\x05\x00\x00\x00\x01oagent\x00a1\x00",
		string(x.appendChunkKey(nil, 2, "line", 9, 255)): "\x00\x00\x00\x05\x00\x00\x00\x01s\x00\x00\x00\x02line\x00" +
			"\x00\x00\x00\x09\x00\x00\x00\x00\x00\x00\x00\xff",
	} {
		if got != want {
			t.Errorf("the key is %q, not %q", got, want)
		}
	}
}

// A search computes with the range of numbers several times, while commits add texts. After deletions and a restart,
// the newest numbers of its view may have none.
func TestNumbersOfASearchStayTheSame(t *testing.T) {
	x, err := newFixture(t, Options{}).newIndex(1, 1, text.Standard, 0)
	if err != nil {
		t.Fatal(err)
	}
	x.add(queuedText{number: 1, owner: 1})
	s := &Search{indexes: &Indexes{}, x: x, coll: &snippet.Collection{NextSnippet: 1 << 20}}
	part := s.Text(t.Context(), nil, 1).Parts[0]
	x.add(queuedText{number: 1 << 20, owner: 1})
	if from, to := part.Numbers(); from != 0 || to != 2 {
		t.Errorf("the numbers are now [%d, %d), and were [0, 2)", from, to)
	}
}

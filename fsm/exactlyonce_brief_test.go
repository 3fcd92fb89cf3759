package fsm

import (
	"bytes"
	"crypto/sha256"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// putLong puts a document with a title, and with metadata and a text of that size.
func putLong(id string, size int) *command.Mutation {
	m := putDoc(id, text(strings.Repeat("x", size)))
	m.GetPutDocument().Title = "Title"
	m.GetPutDocument().Metadata = []byte(objectOfSize("a", size))
	return m
}

// briefEntries is a small log with results around the size that is stored, and their replays.
func briefEntries() [][]*command.Command {
	const fitting = maxStoredContentBytes - len("Title")
	writes := []*command.Command{
		keyed("fits", "r", mutation(appendSnips("fits", text("b")))),
		keyed("long", "r", mutation(appendSnips("long", text("b")))),
		keyed("put", "r", mutation(putLong("put", 2000))),
		keyed("vector", "r", mutation(patchSnip(&command.PatchSnippet{Id: "put", Vector: vector(2)}))),
		keyed("batch", "r", batchOf(putLong("a", 600), putLong("b", 600), deleteDoc("a"))),
	}
	return [][]*command.Command{
		{setLevel(13)},
		{mutation(putLong("fits", fitting)), mutation(putLong("long", fitting+1))},
		writes[:3], writes[3:],
		{mutation(appendSnips("long", text("c"))), mutation(appendSnips("put", text("c")))},
		writes,
		{mutation(putDoc("fits")), mutation(putDoc("long")), mutation(putDoc("put", text("d")))},
		writes,
	}
}

func TestAStoredResultIsSmallWhateverItsDocumentHas(t *testing.T) {
	m := newMachine(t)
	for name, c := range map[string]*command.Command{
		"put":                   mutation(putLong("d", 30_000)),
		"patch":                 mutation(patchDoc("d", "New", "")),
		"append":                mutation(appendSnips("d", text("b"))),
		"put of a snippet":      mutation(putSnip("d", 0, text("b"))),
		"patch of a vector":     mutation(patchSnip(&command.PatchSnippet{Id: "d", Vector: vector(2)})),
		"embeddings":            mutation(embed("d", 2, 0)),
		"deletion of a snippet": mutation(deleteSnip("d", 0)),
		"deletion":              mutation(deleteDoc("d")),
		"batch":                 batchOf(patchDoc("d", "A", ""), patchDoc("d", "B", ""), deleteDoc("d")),
	} {
		m.must(putLong("d", 30_000))
		if r := m.one(keyed(name, "r", c)); !r.GetOutcome().Applied() {
			t.Fatalf("%s: %.300s", name, show(r))
		}
		if size := len(m.idempotencyRow(name)); size > 300 {
			t.Errorf("%s: the stored result has %d bytes", name, size)
		}
	}
}

// A leader of level 12 has emptied the titles and metadata in stored results that crowded a disk.
func TestAnEmptyHeaderOfALowerLevelCountsOnlyIfTheDocumentConfirmsIt(t *testing.T) {
	m := newMachineAt(t, 12)
	appendTo := func(id string) *command.Result { return m.one(keyed(id, "r", mutation(appendSnips(id, text("b"))))) }
	m.must(putDoc("empty"), putLong("unchanged", 2000), putLong("changed", 2000))
	first := map[string]*command.Result{}
	for _, id := range []string{"empty", "unchanged", "changed"} {
		first[id] = appendTo(id)
		key, row := sha256.Sum256([]byte(id)), sha256.Sum256(m.idempotencyRow(id))
		trim := &command.PurgedResult{KeyHash: key[:], RowHash: row[:], Keep: []byte{keepNames}}
		m.one(purgeCommand(&command.Purge{Results: []*command.PurgedResult{trim}}))
	}
	m.must(appendSnips("empty", text("c")), appendSnips("changed", text("c")))
	m.one(setLevel(13))

	for id, want := range first {
		got := appendTo(id)
		if isOmitted := got.GetDocument().GetHeaderOmitted(); isOmitted != (id == "changed") {
			t.Errorf("%s: the replay is %.300s", id, show(got))
		} else if !isOmitted {
			sameAnswer(t, want, got)
		}
	}
}

func TestAPurgeRemovesOnlyTheDigestsOfDeletedHeaders(t *testing.T) {
	m := newMachine(t)
	m.must(putLong("d", 2000))
	turn := keyed("k", "r", mutation(appendSnips("d", text("b"))))
	first := m.one(turn)
	digest := headerDigest("Title", snippet.MetadataDigest(first.GetDocument().GetMetadata()))
	m.must(appendSnips("d", text("c")))
	m.purgeResults(t)
	sameAnswer(t, first, m.one(turn))
	if !bytes.Contains(m.idempotencyRow("k"), digest) {
		t.Fatal("the stored result has no digest")
	}

	m.must(putDoc("d"))
	m.purgeResults(t)
	if bytes.Contains(m.idempotencyRow("k"), digest) || !m.one(turn).GetDocument().GetHeaderOmitted() {
		t.Errorf("after the purge, the stored result is %q", m.idempotencyRow("k"))
	}
}

// A router below format level 13 doesn't ask, and would show an omitted header as an empty one.
func TestAShardStoresABriefResultOnlyIfTheRouterAsks(t *testing.T) {
	m := newMachine(t)
	m.must(putLong("d", 2000))
	slots := &command.SetSlots{Shard: "s0", Move: 1, Slots: bytes.Repeat([]byte{0xFF}, slotsBytes)}
	m.one(proposed(&command.Command{Op: &command.Command_SetSlots{SetSlots: slots}}))
	for key, asks := range map[string]bool{"old": false, "new": true} {
		c := keyed(key, "r", mutation(appendSnips("d", text("b"))))
		c.BriefResult = asks
		m.one(c)
		if size := len(m.idempotencyRow(key)); (size < 2000) != asks {
			t.Errorf("the result for the %s router has %d bytes", key, size)
		}
	}
}

package fsm

import (
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
)

func TestAnotherTextEndsTheExpiryOfAFormerVersion(t *testing.T) {
	testExpiryOfAFormerVersion(t, newMachine(t))
}

func TestAFormerVersionKeepsItsExpiryInAnOldLog(t *testing.T) {
	const short, own = t0 + 1000, t0 + 3000
	m := newMachineAt(t, command.OwnExpiryLevel-1)
	m.must(putMarked(short, own, text("a")), appendSnips("d", text("b")))
	if d, _ := m.document("c", "d"); d.ExpiresMs != short {
		t.Errorf("it expires at %d, want %d", d.ExpiresMs, short)
	}
	m.verified()
}

// putMarked writes a document with the mark of a former version that was to expire at t0 + 1000.
func putMarked(expiresMs int64, ownMs any, snippets ...*command.SnippetInput) *command.Mutation {
	m := putDoc("d", snippets...)
	m.GetPutDocument().ExpiresMs = expiresMs
	m.GetPutDocument().Metadata = fmt.Appendf(nil,
		`{"_snipdb_replaced_text":{"expires_ms":%d,"own_expires_ms":%v}}`, t0+1000, ownMs)
	return m
}

func testExpiryOfAFormerVersion(t *testing.T, m *machine) {
	const short, chosen, own = t0 + 1000, t0 + 2000, t0 + 3000
	a, b, c := text("a"), text("b"), text("c")
	check := func(name string, before, write *command.Mutation, want int64) {
		t.Helper()
		m.must(before)
		m.must(write)
		if d, _ := m.document("c", "d"); d.ExpiresMs != want {
			t.Errorf("%s: expires at %d, want %d", name, d.ExpiresMs, want)
		}
		m.verified()
		m.must(deleteDoc("d"))
	}
	former := putMarked(short, own, a, b)
	check("an append", former, appendSnips("d", c), own)
	check("a permanent document", putMarked(short, 0, a), appendSnips("d", c), 0)
	check("a snippet", former, putSnip("d", 1, c), own)
	check("a patch of a text", former, patchSnip(&command.PatchSnippet{Id: "d", Content: new("c")}), own)
	check("a put that copies the expiry", former, putMarked(short, own, c), own)
	check("a snippet less", former, putMarked(short, own, a), own)
	check("another order", former, putMarked(short, own, b, a), own)

	check("the same text", former, putMarked(short, own, embedded("a", 2), b), short)
	check("a title", former, patchDoc("d", "title", `{"a":1}`), short)
	check("a put with another expiry", former, putMarked(chosen, own, c), chosen)
	check("an expiry that was chosen since", putMarked(chosen, own, a), appendSnips("d", c), chosen)
	check("an import of a former version", putMarked(own, own, c), former, short)
	for _, wrong := range []any{-1, 1, maxExpiresMs + 1, 0.5, `"0"`, "null"} {
		check(fmt.Sprint("a mark with ", wrong), putMarked(short, wrong, a), appendSnips("d", c), short)
	}
}

package fsm

import (
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
)

func TestAnotherTextEndsTheExpiryOfAFormerVersion(t *testing.T) {
	const short, chosen, own = t0 + 1000, t0 + 2000, t0 + 3000
	put := func(expiresMs int64, ownMs any, snippets ...*command.SnippetInput) *command.Mutation {
		m := putDoc("d", snippets...)
		m.GetPutDocument().ExpiresMs = expiresMs
		m.GetPutDocument().Metadata = fmt.Appendf(nil,
			`{"_snipdb_replaced_text":{"expires_ms":%d,"own_expires_ms":%v}}`, short, ownMs)
		return m
	}
	a, b, c := text("a"), text("b"), text("c")
	m := newMachine(t)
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
	former := put(short, own, a, b)
	m.one(setLevel(command.OwnExpiryLevel - 1))
	check("below the format level", former, appendSnips("d", c), short)
	m.one(setLevel(command.OwnExpiryLevel))
	check("an append", former, appendSnips("d", c), own)
	check("a permanent document", put(short, 0, a), appendSnips("d", c), 0)
	check("a snippet", former, putSnip("d", 1, c), own)
	check("a patch of a text", former, patchSnip(&command.PatchSnippet{Id: "d", Content: new("c")}), own)
	check("a put that copies the expiry", former, put(short, own, c), own)
	check("a snippet less", former, put(short, own, a), own)
	check("another order", former, put(short, own, b, a), own)

	check("the same text", former, put(short, own, embedded("a", 2), b), short)
	check("a title", former, patchDoc("d", "title", `{"a":1}`), short)
	check("a put with another expiry", former, put(chosen, own, c), chosen)
	check("an expiry that was chosen since", put(chosen, own, a), appendSnips("d", c), chosen)
	check("an import of a former version", put(own, own, c), former, short)
	for _, wrong := range []any{-1, 1, maxExpiresMs + 1, 0.5, `"0"`, "null"} {
		check(fmt.Sprint("a mark with ", wrong), put(short, wrong, a), appendSnips("d", c), short)
	}
}

package fsm

import (
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
)

func TestOnlyAPutOfAnotherTextRenewsADocument(t *testing.T) {
	testRenewal(t, newMachine(t))
}

func testRenewal(t *testing.T, m *machine) {
	const created, renewed, now = t0 - 100, t0 + 10, t0 + 20
	put := func(createdMs, renewedMs int64, snippets ...*command.SnippetInput) *command.Mutation {
		m := putDoc("d", snippets...)
		if m.GetPutDocument().RenewedMs = renewedMs; createdMs != 0 {
			m.GetPutDocument().CreatedMs = &createdMs
		}
		return m
	}
	a, b, c := text("a"), text("b"), text("c")
	m.must(put(created, 0, a))
	m.one(stageChunk(7, 0, a, b))
	m.one(stageChunk(8, 0, a, c))
	for _, test := range []struct {
		name  string
		write *command.Command
		want  int64
	}{
		{"another text", mutation(put(0, 0, a, c)), now},
		{"another order", mutation(put(0, 0, b, a)), now},
		{"a snippet more", mutation(put(0, 0, a, b, c)), now},
		{"a snippet less", mutation(put(0, 0, a)), now},
		{"another text in a batch", batchOf(putDoc("x"), put(0, 0, c)), now},
		{"the same text in chunks", mutation(fromChunks(7, 1, put(0, 0))), renewed},
		{"another text in chunks", mutation(fromChunks(8, 1, put(0, 0))), now},
		{"a snippet with another text", mutation(putSnip("d", 1, c)), now},
		{"the same text with a vector", mutation(put(0, 0, embedded("a", 2), b)), renewed},
		{"the same text and time of creation", mutation(put(created, 0, a, b)), renewed},
		{"a snippet with the same text", mutation(putSnip("d", 1, b)), renewed},
		{"a snippet at the end", mutation(putSnip("d", 2, c)), renewed},
		{"an append", mutation(appendSnips("d", c)), renewed},
		{"a patch", mutation(patchDoc("d", "title", `{"a":1}`)), renewed},
		{"a patch of a text", mutation(patchSnip(&command.PatchSnippet{Id: "d", Content: new("c")})), renewed},
		{"another text with a time of creation", mutation(put(created, 0, c)), created},
		{"another time of creation", mutation(put(created+1, 0, a, b)), created + 1},
		{"a line of an export", mutation(put(created, created+5, c)), created + 5},
		{"a deletion and a creation", batchOf(deleteDoc("d"), put(created, 0, a, b)), created},
	} {
		m.must(deleteDoc("d"))
		m.must(put(created, 0, c))
		m.one(at(renewed, mutation(put(0, 0, a, b))))
		r := m.one(at(now, test.write))
		if d, _ := m.document("c", "d"); d.WrittenMs() != test.want || d.CreatedMs > created+1 {
			t.Errorf("%s: %s\nthe document is %+v, want it written at %d", test.name, show(r), d, test.want)
		}
	}
	m.verified()
}

func TestAPutRenewsNothingInAnOldLog(t *testing.T) {
	m := newMachineAt(t, command.RenewalLevel-1)
	m.must(putDoc("d", text("a")), putDoc("d", text("b")))
	if d, _ := m.document("c", "d"); d.RenewedMs != 0 {
		t.Errorf("renewed below the format level: %+v", d)
	}
}

func TestACopyKeepsTheLastChangeOfItsOriginal(t *testing.T) {
	testLastChangeOfACopy(t, newMachine(t))
}

func testLastChangeOfACopy(t *testing.T, m *machine) {
	const created, appended, now = t0 - 100, t0 - 50, t0 + 20
	copied := func(savedMs int64) *command.Command {
		m := putDoc("d", text("a"))
		m.GetPutDocument().CreatedMs = new(int64(created))
		m.GetPutDocument().SavedMs = savedMs
		return at(now, mutation(m))
	}
	patched := func(savedMs int64) *command.Command {
		m := putDoc("d")
		m.Op = &command.Mutation_PatchDocument{PatchDocument: &command.PatchDocument{Id: "d", SavedMs: &savedMs}}
		return at(now, mutation(m))
	}
	for _, step := range []struct {
		name  string
		write *command.Command
		want  int64
	}{
		{"a time before the text's", copied(created - 1), created},
		{"the time of an append", copied(appended), appended},
		{"the same import without it", copied(0), appended},
		{"a time in the future", copied(now + 1000), now},
		{"an append to the copy", at(now+1, mutation(appendSnips("d", text("b")))), now + 1},
		{"a patch that sets the time", patched(appended), appended},
		{"one with a time before the text's", patched(0), created},
		{"a newer export with another text", copied(appended + 1), appended + 1},
		{"the same text without times", at(now+2, mutation(putDoc("d", text("a")))), now + 2},
		{"an import over that original", at(now+3, copied(0)), now + 2},
	} {
		r := m.one(step.write)
		if d, _ := m.document("c", "d"); d.SavedMs() != step.want {
			t.Errorf("%s: %s\nthe document is %+v, want it saved at %d", step.name, show(r), d, step.want)
		}
	}
	m.verified()
}

func TestAnEditIsNotBackdated(t *testing.T) {
	const created, copied, now = t0 - 100, t0 + 10, t0 + 20
	dated := func(content, title, metadata string) *command.Mutation {
		m := putDoc("d", text(content))
		put := m.GetPutDocument()
		put.CreatedMs = new(int64(created))
		put.Title = title
		put.Metadata = []byte(metadata)
		return m
	}
	original := dated("a", "t", `{"a":1}`)
	expiring := dated("a", "t", `{"a":1}`)
	expiring.GetPutDocument().ExpiresMs = now + 1000
	m := newMachine(t)
	for _, test := range []struct {
		name  string
		write *command.Command
		want  int64
	}{
		{"the same import again", mutation(original), created},
		{"a deletion and an import", batchOf(deleteDoc("d"), original), created},
		{"another text", mutation(dated("b", "t", `{"a":1}`)), now},
		{"another title", mutation(dated("a", "u", `{"a":1}`)), now},
		{"other metadata", mutation(dated("a", "t", `{"a":2}`)), now},
		{"an expiry", mutation(expiring), now},
		{"an append", mutation(appendSnips("d", text("b"))), now},
		{"an edit that is taken back", batchOf(dated("b", "t", `{"a":1}`), original), now},
	} {
		m.one(mutation(deleteDoc("d")))
		m.one(at(copied, mutation(original)))
		r := m.one(at(now, test.write))
		if d, _ := m.document("c", "d"); d.SavedMs() != test.want {
			t.Errorf("%s: %s\nthe document is %+v, want it saved at %d", test.name, show(r), d, test.want)
		}
	}
	m.verified()
}

func TestAnEditCountsIfTheClientsClockWasAhead(t *testing.T) {
	m := newMachine(t)
	for i, content := range []string{"first", "edited"} {
		now := t0 + 10 + 1000*int64(i)
		put := putDoc("d", text(content))
		put.GetPutDocument().CreatedMs = new(int64(t0 + 500))
		m.one(at(now, mutation(put)))
		if d, _ := m.document("c", "d"); d.SavedMs() != now {
			t.Errorf("%s: the document is %+v, want it saved at %d", content, d, now)
		}
	}
}

package display

import (
	"io"
	"runtime"
	"strings"
	"testing"
	"time"
)

// A long id doesn't cost a list its form.
func TestALongValueTakesALineOfItsOwn(t *testing.T) {
	t.Setenv("COLUMNS", "40")
	list := NewTable("ID", "TITLE", ">SNIPPETS")
	list.Add(Whole("a.md"), "Raft", 3)
	list.Add(Whole("papers/consensus/paxos made simple.md"), "Paxos", 12)
	list.Add(Whole("c.md"), "Zab", 1)
	var out strings.Builder
	const want = `
ID                       TITLE  SNIPPETS
a.md                     Raft          3
papers/consensus/paxos made simple.md
                         Paxos        12
c.md                     Zab           1
`
	if err := list.Render(&out); err != nil || "\n"+out.String() != want {
		t.Errorf("%v: got\n%swant%s", err, &out, want)
	}
}

// Metadata can have a megabyte, and in a pipe it stays on one line.
func TestALongLineIsNotCopiedForEachWord(t *testing.T) {
	text := strings.Repeat("word ", 20_000)
	for _, columns := range []string{"", "80"} {
		t.Setenv("COLUMNS", columns)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if err := Fields("metadata", text, "id", "a").Render(io.Discard); err != nil {
			t.Fatal(err)
		}
		runtime.ReadMemStats(&after)
		if copies := int(after.TotalAlloc-before.TotalAlloc) / len(text); copies > 1000 {
			t.Errorf("with COLUMNS=%s, the table has allocated %d times the size of its text", columns, copies)
		}
	}
}

func TestSizesAndAges(t *testing.T) {
	for n, want := range map[uint64]string{0: "0B", 1023: "1023B", 1024: "1.0KiB", 3 << 30: "3.0GiB"} {
		if got := Size(n); got != want {
			t.Errorf("Size(%d) is %s, want %s", n, got, want)
		}
	}
	for d, want := range map[time.Duration]string{
		5 * time.Second:  "5s",
		65 * time.Second: "1m5s",
		90 * time.Minute: "1h30m",
		50 * time.Hour:   "2d2h",
	} {
		if got := Age(d); got != want {
			t.Errorf("age(%s) is %s, want %s", d, got, want)
		}
	}
}

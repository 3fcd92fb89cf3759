package files

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/testenv"
)

func firstItem(t *testing.T, name, content string, o Options) Item {
	t.Helper()
	source, err := Open(writeFiles(t, t.TempDir(), name, content), o)
	if err != nil {
		t.Fatal(err)
	}
	items := slices.Collect(source.Items)
	if len(items) == 0 || items[0].Err != nil {
		t.Fatalf("%s: %+v", name, items)
	}
	return items[0]
}

func TestSnippetsKnowTheirLines(t *testing.T) {
	const row = "| a cell with some words | another one |\n"
	for _, c := range []struct {
		name, content string
		want          []int
	}{
		{"a.md", "# a\n\nOne.\n\n\n## B\nTwo.  \n\n## C\n\n```sh\nls\n```\n", []int{3, 7, 12}},
		{"a.md", "---\nlang: en\n---\n# a\n\nSame.\n\n# B\n\nSame.\n", []int{6, 10}},
		{"a.md", "# a\r\n\r\nOne.\r\n\r\n# B\r\n\r\nTwo.\r\n", []int{3, 7}},
		// The later parts repeat the sentence and the header, but begin at their own rows.
		{"a.md", "See a:\n\n| x | y |\n| - | - |\n" + strings.Repeat(row, 6), []int{1, 7, 9}},
		{"a.md", "# a\n\n![p](data:image/png;base64," + strings.Repeat("A", 400) + ")\n\n# B\n\nTwo.", []int{3, 7}},
		{"a.md", "| x   | y |\n| ----- | - |\n" + strings.Repeat("| a cell with some words    | another one |\n", 6),
			[]int{3, 5, 7}},
		{"a.md", "# a\n|" + strings.Repeat("the name of a column|", 9) + "\n" + strings.Repeat("|-", 9) + "|\n" +
			strings.Repeat("|the text of its cell", 9) + "|\n\n# B \nTwo.", []int{0, 0, 0, 0, 0, 0, 0, 0, 7}},
		{"a.txt", "\n" + strings.Repeat(strings.Repeat("a word ", 15)+"\n\n", 2), []int{2, 4}},
		{"a.csv", "id,text\n1,A row has no lines.\n", nil},
		{"a.html", "<p>Neither has a page.</p>", nil},
	} {
		if item := firstItem(t, c.name, c.content, Options{Target: 130}); !slices.Equal(item.Lines, c.want) {
			t.Errorf("%.60q: the lines are %v, want %v, of %q", c.content, item.Lines, c.want, item.Doc.Content)
		}
	}
}

func TestLinesOfSourceCodeAreExact(t *testing.T) {
	var code strings.Builder
	for i := range 30 {
		fmt.Fprintf(&code, "/**\n * Does it.\n */\nvoid f%d() {\n%s}\n\n\n", i, strings.Repeat("\tstep();\n", i*3))
	}
	item, file := firstItem(t, "a.c", code.String(), Options{Target: 200}), strings.SplitAfter(code.String(), "\n")
	if len(item.Lines) != len(item.Doc.Content) || !slices.IsSorted(item.Lines) {
		t.Fatalf("%d snippets have the lines %v", len(item.Doc.Content), item.Lines)
	}
	for i, text := range item.Doc.Content {
		_, text, _ = strings.Cut(text, "```c\n")
		text, _, _ = strings.Cut(text, "```")
		if !strings.HasPrefix(strings.Join(file[item.Lines[i]-1:], ""), text) {
			t.Errorf("snippet %d is not at line %d: %q", i, item.Lines[i], text)
		}
	}
}

func TestOnlyTheLineOfAnExportMayHaveAnyLength(t *testing.T) {
	testenv.Long(t)
	one := `{"content":"` + strings.Repeat("x", 1_000_000) + `"}`
	list := "[" + strings.Repeat(one+",", 69) + one + "]}\n"
	// This name, like standard input, doesn't tell that there is a document in each line.
	result, err := ReadFile("chats", []byte(`{"id":"a","metadata":{"k":[1]},"snippets":`+list), Options{})
	if err != nil || len(result.Documents) != 1 || len(result.Documents[0].Snippets) != 70 {
		t.Errorf("the export isn't read as one document: %v", err)
	}
	_, err = ReadFile("chats.ndjson", []byte(`{"id":"a","messages":`+list), Options{})
	if err == nil || !strings.Contains(err.Error(), "it has more than") {
		t.Errorf("another line gives %v", err)
	}
}

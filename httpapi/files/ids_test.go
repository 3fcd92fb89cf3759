package files

import "testing"

func TestFileInID(t *testing.T) {
	for _, c := range []struct {
		id, file, name string
		numbered       bool
	}{
		{"p/a.md", "a.md", "p/a.md", false},
		{"p/a.md#2", "a.md", "p/a.md", false},
		{"p/a.txt:2#3", "a.txt", "p/a.txt", true},
		{"p/a.json:7:parent", "a.json", "p/a.json", true},
		{"p/a.csv:7", "a.csv.GZ", "p/a.csv", true},
		{"p/a.csv:7", "a.csv.gz.xz", "p/a.csv", true},
		{"p/a.csv.gz:7", "a.csv.gz.xz", "p/a.csv.gz", true},
		{"p/notes:1", "notes:1", "p/notes:1", false},
		{"a.csv:7", "a.csv", "", false},
		{"p/a.csv:own", "a.csv", "", false},
		{"p/a.2024:7", "a.2024.csv", "", false},
		{"p/a.zip/b.csv:7", "a.zip", "", false},
	} {
		name, numbered := (&Options{Prefix: "p/"}).FileInID(c.id, c.file)
		if name != c.name || numbered != c.numbered {
			t.Errorf("%s of %s: got %q, %v", c.id, c.file, name, numbered)
		}
	}
}

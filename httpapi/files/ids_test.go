package files

import "testing"

func TestIsNamedAfter(t *testing.T) {
	for _, c := range []struct {
		id, file string
		want     bool
	}{
		{"p/a.md", "a.md", true},
		{"p/a.md#2", "a.md", true},
		{"p/a.txt:2#3", "a.txt", true},
		{"p/a.json:7:parent", "a.json", true},
		{"p/a.csv:7", "a.csv.GZ", true},
		{"p/a.csv:7", "a.csv.gz.xz", true},
		{"p/a.csv.gz:7", "a.csv.gz.xz", true},
		{"p/notes:1", "notes:1", true},
		{"a.csv:7", "a.csv", false},
		{"p/a.csv:own", "a.csv", false},
		{"p/a.2024:7", "a.2024.csv", false},
		{"p/a.zip/b.csv:7", "a.zip", false},
	} {
		if got := (&Options{Prefix: "p/"}).IsNamedAfter(c.id, c.file); got != c.want {
			t.Errorf("%s of %s: got %v", c.id, c.file, got)
		}
	}
}

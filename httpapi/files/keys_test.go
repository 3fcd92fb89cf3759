package files

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestKeysOfTheMetadataKeepTheirNames(t *testing.T) {
	const chroma = `{"ids":["a"],"documents":["x"],"metadatas":[%s]}`
	for _, c := range []struct{ name, file, content, want, note string }{
		{"another id", "f.json", fmt.Sprintf(chroma, `{"id":"b"}`), `{"id":"b","id_2":"b"}`, `also as "id_2"`},
		{"the same id", "f.json", fmt.Sprintf(chroma, `{"id":"a"}`), `{"id":"a"}`, ""},
		{"a title", "f.json", fmt.Sprintf(chroma, `{"title":"T"}`), `a|T|x|{"title":"T"}`, ""},
		{"a payload's title", "f.json", `[{"id":1,"payload":{"text":"x","name":"T"}}]`, `1|T|x|{"name":"T"}`, ""},
		{"a bookmark", "f.json", `[{"id":"a","content":"x","saved_at":"2024-05-01T00:00:00Z"}]`, `{"saved_at":`, ""},
		{"a car", "f.json", `[{"id":"a","content":"x","original_owner":"Bo"}]`, `{"original_owner":"Bo"}`, ""},
		{"a clash", "f.json", `[{"id":"a","text":"x","n":1,"metadata":{"n":2}}]`, `{"n":1,"n_2":2}`, `as "n_2"`},
		{"a column", "f.csv", "id,title,content,metadata\n1,T,x,\"{\"\"title\"\":\"\"U\"\"}\"\n",
			`{"title":"U","title_2":"U"}`, "to_jsonb"},
	} {
		source, err := Open(filepath.Join(writeFiles(t, t.TempDir(), c.file, c.content), c.file), Options{})
		if err != nil {
			t.Fatal(err)
		}
		got := describe(source)
		if notes := fmt.Sprint(source.Notes); !strings.Contains(got, c.want) || !strings.Contains(notes, c.note) {
			t.Errorf("%s: got %s, want %s; the notes are %s", c.name, got, c.want, notes)
		}
	}
}

func TestLargeMetadataIsImportedLikeSmall(t *testing.T) {
	long := strings.Repeat("x", 2*guessedMetadataBytes)
	for _, c := range []struct{ name, file, content, want string }{
		{
			"a title", "f.json", `{"ids":["a"],"documents":["x"],"metadatas":[{"title":"T","log":"` + long + `"}]}`,
			`{"log":"…","title":"T"}`,
		},
		{"a column", "f.csv", "id,content,metadata\n1,x,\"{\"\"log\"\":\"\"" + long + "\"\"}\"\n", `{"log":"…"}`},
		{"another column", "f.csv", "id,content,v\n1,x,\"[\"\"" + long + "\"\"]\"\n", `{"v":"[\"…\"]"}`},
	} {
		source, err := Open(filepath.Join(writeFiles(t, t.TempDir(), c.file, c.content), c.file), Options{})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.ReplaceAll(describe(source), long, "…"); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %.200s, want %s; the notes are %v", c.name, got, c.want, source.Notes)
		}
	}
}

package documents

import (
	"context"
	"fmt"
	"hash/fnv"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// pgvectorTable returns a table as CSV: `nulls` rows without a vector, followed by three rows with a vector. If
// dimensions is 32 and shift is 0, the vectors equal what ModelServer computes for the rows' texts.
func pgvectorTable(nulls, dimensions, shift int) string {
	table := "id,content,who,metadata,embedding\n"
	for i := range nulls {
		table += fmt.Sprintf("null%d,water,ana,,\n", i)
	}
	for _, word := range []string{"coffee", "tea", "milk"} {
		h := fnv.New32a()
		_, _ = h.Write([]byte(word))
		vector := slices.Repeat([]string{"0"}, dimensions)
		vector[(int(h.Sum32())+shift)%dimensions] = "1"
		table += fmt.Sprintf(`%s,%[1]s,ana,"{""page"": 1}","[%s]"`+"\n", word, strings.Join(vector, ","))
	}
	return table
}

func TestMovingFromPgvector(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	model := NewModelServer(t)
	options := model.Cluster("local", "--default-embedder", "local")
	options.Nodes = 1
	n := proctest.Start(t, options).Nodes[0]
	sh := Shell{T: t, Base: n.URL}
	cl, err := client.New([]string{n.URL}, client.Options{OnWarning: func(string) {}})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	upload := func(collection, table string) string {
		t.Helper()
		file := client.File{Name: "t.csv", Data: []byte(table), VectorField: "embedding", OwnerField: "who"}
		result, _, err := cl.ImportFile(t.Context(), collection, file)
		if err != nil || result.Failed > 0 {
			t.Fatal(result, err)
		}
		return strings.Join(result.Notes, "\n")
	}

	// Even if the first rows have no vectors, the new collection must not get the default embedder, whose dimension
	// differs from the later rows' vectors.
	WantText(t, sh.Run(0, pgvectorTable(300, 8, 0), "import imported -"), "embedding = vector of 8",
		"(300×): the text gets no vector")
	WantText(t, upload("uploaded", pgvectorTable(600, 8, 0)), "embedding = vector of 8", "who = owner")
	folder := newFolder(t, n.URL, "owned", filepath.Join(t.TempDir(), "tables"))
	folder.Write("t.csv", pgvectorTable(2, 8, 0))
	folder.Run("5 0 0 0", "--sync", "--ids", "per_owner", "--owner-field", "who")
	folder.Run("0 5 0 0", "--sync", "--ids", "per_owner", "--owner-field", "who")
	for _, name := range []string{"imported", "uploaded", "owned"} {
		var c wire.Collection
		n.Must(http.StatusOK, http.MethodGet, "/v1/collections/"+name, nil, &c)
		if c.Embedder != "" || c.Embedded != 3 {
			t.Errorf("the collection is %+v", c)
		}
	}

	for shift, name := range []string{"same", "other"} {
		table := pgvectorTable(0, 32, shift)
		sh.Run(0, table, "import "+name+" - --owner-field who --owner user/ben")
		WantText(t, sh.Run(0, "", "-o json doc count "+name+" --owner user/ben"), `"documents": 0`)
		WantText(t, sh.Run(0, "", "search "+name+" espresso"), "embed all 3 snippets again")
		for step, said := range []string{
			sh.Run(0, "", "collection update "+name+" --embedder local"),
			sh.Run(0, table, "import "+name+" -"),
			upload(name, table),
		} {
			if strings.Contains(said, "snipctl collection reembed "+name) != (shift != 0) {
				t.Errorf("step %d with the %s model: %s", step, name, said)
			}
		}
	}

	const misfit = "they have 8 dimensions, and the collection has 32"
	WantText(t, sh.Run(0, pgvectorTable(0, 8, 0), "import same - --wait"), misfit)
	WantText(t, upload("same", pgvectorTable(0, 8, 0)), misfit)

	// An import compares its vectors with the embedder's. After that comparison has timed out once, the next import
	// skips it, even though the embedder would answer by then.
	hanging, release := context.WithCancel(t.Context())
	defer release()
	model.Set(func(int, []string, http.ResponseWriter) bool {
		<-hanging.Done()
		return false
	})
	WantText(t, sh.Run(0, pgvectorTable(0, 32, 0), "import same -"), "were not compared")
	release()
	WantText(t, sh.Run(0, pgvectorTable(0, 32, 0), "import same -"), "were not compared")

	// The check of a collection's vectors samples the documents with the lowest ids. Here, those documents have no
	// vectors.
	upload("late", strings.ReplaceAll(pgvectorTable(1000, 32, 1), "null", "a"))
	WantText(t, sh.Run(0, "", "collection update late --embedder local"), "the first documents have no vectors")
}

// The snipctl of fifthRelease ignored the vector column of a pgvector table, so the node embedded the texts itself.
// After a sync with the current snipctl, the texts must still have the embedder's vectors, so that searches keep
// working.
func TestUpgradeOfASyncedPgvectorTable_Older(t *testing.T) {
	OnlyIn(t, "upgrade")
	BuildPrograms(t)
	released := proctest.ReleasedProgram(t, "snipctl", fifthRelease)
	options := NewModelServer(t).Cluster("local", "--default-embedder", "local")
	options.Nodes = 1
	n := proctest.Start(t, options).Nodes[0]
	f := newFolder(t, n.URL, "c", filepath.Join(t.TempDir(), "tables"))
	f.Write("ids.csv", pgvectorTable(0, 32, 1), "rows.csv", strings.Replace(pgvectorTable(0, 8, 0), "id,", "kind,", 1))
	f.Check(syncWith(released, f), "6 0 0 0")
	f.Patch("tea", `{"tag":1}`)
	f.Patch("rows.csv:2", `{"mark":2}`)
	wantModel := func(want string) {
		t.Helper()
		var doc wire.Document
		n.Must(http.StatusOK, http.MethodGet, "/v1/collections/c/docs/tea", nil, &doc)
		if s := doc.Snippets[0]; !s.Embedded || s.Model != want {
			t.Errorf("the snippet is %+v, want a vector of the model %q", s, want)
		}
	}
	// Today's reader gives the rows other texts, so the label of a row without an id can't follow its text.
	f.Run("3 0 0 1", "--sync", "--wait")
	f.WantField("mark", "rows.csv:2=2")
	f.Run("3 3 1 0", "--sync", "--wait", "--drop-added")
	f.Succeed("0 6 0 0")
	wantModel("words")
	f.Patch("rows.csv:1", `{"mark":2}`)

	f.Run("3 3 0 0", "--sync", "--vector", "embedding")
	f.Succeed("0 6 0 0")
	wantModel("")
	f.WantField("tag", "tea=1")
	f.WantField("mark", "rows.csv:1=2")
}

// fifthRelease is older than the last release. Its clients and its data must keep working, but its nodes don't have to
// work in one cluster with nodes of the current version.
const fifthRelease = "e9a9273"

package ingest_test

import (
	"fmt"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/test/foldertest"
)

// lookalikeScenarios are about documents that share an id, a text or a file's name with others.
func lookalikeScenarios(run func(name string, test func(f *foldertest.Folder))) {
	run("rows with ids stay if a quota refuses their new file name", func(f *foldertest.Folder) {
		f.Write("k.csv", "id,text\n1,one\n2,two\n", "other.md", "Other")
		f.Run("3 0 0 0", asOwner...)
		f.Quota(`"bytes":%d`, f.Usage().Bytes)
		f.Move("k.csv", "a-much-longer-name.csv")
		if f.Importer(f, asOwner...).Err == nil {
			f.T.Error("the sync has succeeded")
		}
		f.Want("1=one 2=two other.md=Other")
	})

	run("added metadata follows the equal rows of several owners to a new file name", func(f *foldertest.Folder) {
		f.Write("t.jsonl", ownedRow("ann", "", "yes")+ownedRow("bob", "", "yes"))
		f.Run("2 0 0 0", "--sync")
		f.Patch("t.jsonl:1", `{"tag":"ann"}`)
		f.Write("t.jsonl", ownedRow("bob", "", "yes")+ownedRow("ann", "", "yes")+ownedRow("ann", "", "yes"))
		f.Run("1 2 0 0", "--sync")
		f.Move("t.jsonl", "u.jsonl")
		f.Run("3 0 3 0", "--sync")
		f.WantField("tag", `u.jsonl:2="ann"`)
	})
}

// ownedRow returns a JSON line. The id may be "".
func ownedRow(owner, id, text string) string {
	row := fmt.Sprintf(`{"id":%q,"text":%q,"owner":{"type":"user","id":%q}}`+"\n", id, text, owner)
	return strings.Replace(row, `"id":"",`, "", 1)
}

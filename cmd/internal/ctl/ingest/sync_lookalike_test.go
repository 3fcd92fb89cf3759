package ingest_test

import (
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
}

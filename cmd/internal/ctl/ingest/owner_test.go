package ingest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/foldertest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// wantOwnedTexts checks the owner and the first text of all documents.
func wantOwnedTexts(f *foldertest.Folder, want string) {
	f.T.Helper()
	var got []string
	list := nodetest.Request(f.T, "GET", f.URL()+"/docs?with_snippets=true", "")
	for _, doc := range nodetest.Decode[wire.DocumentList](f.T, list).Items {
		got = append(got, fmt.Sprint(doc.Owner.ID, ":", doc.Snippets[0].Content))
	}
	slices.Sort(got)
	if strings.Join(got, " ") != want {
		f.T.Errorf("the collection has %v, want %s", got, want)
	}
}

func TestAForcedOwnerLeavesOtherOwnersAlone(t *testing.T) {
	t.Parallel()
	run := startFolderTests(t)
	for _, ids := range []string{wire.IDsGlobal, wire.IDsPerOwner} {
		run(ids, func(f *foldertest.Folder) {
			flags := []string{"--ids", ids, "--owner", "agent/guest", "--sync"}
			f.Write("a.jsonl", exportLine("a", "team", "one")+"\n"+exportLine("b", "team", "two"))
			importFolder(f, "--ids", ids, "--sync")

			flags = append(flags, "--force-owner")
			f.Write("a.jsonl", exportLine("a", "team", "one"))
			wantText(f.T, importFolder(f, flags...).Messages, "stored under agent/guest")
			want := map[string]string{wire.IDsGlobal: "", wire.IDsPerOwner: "guest:one "}[ids] + "team:one team:two"
			wantOwnedTexts(f, want)

			f.Write("a.jsonl", exportLine("a", "team", "three")+"\n"+exportLine("a", "guest", "four"))
			wantText(f.T, importFolder(f, flags...).Messages, "nothing of the file is stored", "collide")
			wantText(f.T, importFolder(f, "--owner", "agent/guest", "--force-owner").Messages,
				"nothing of the file is stored")
			wantOwnedTexts(f, want)
		})
	}
}

func TestAFileThatNamesAnotherOwnerIsRefusedWhole(t *testing.T) {
	t.Parallel()
	run := startFolderTests(t)
	for name, flags := range map[string][]string{"plain": nil, "sync": {"--sync"}, "missing": {"--only-missing"}} {
		run(name, func(f *foldertest.Folder) {
			flags := append(flags, "--ids", wire.IDsPerOwner, "--owner", "agent/guest")
			f.Write("a.jsonl", exportLine("a", "guest", "one")+"\n"+exportLine("b", "team", "two"))
			f.Write("b.md", "---\nowner: {type: agent, id: team}\n---\nthree\n")
			f.Write("c.jsonl", exportLine("c", "guest", "four"))
			wantText(f.T, importFolder(f, flags...).Messages, "a.jsonl", "b.md", `"agent/team"`, "--force-owner")
			wantOwnedTexts(f, "guest:four")

			// The former version of a refused file stays.
			f.Write("c.jsonl", exportLine("d", "guest", "five")+"\n"+exportLine("c", "team", "six"))
			wantText(f.T, importFolder(f, flags...).Messages, "c.jsonl")
			wantOwnedTexts(f, "guest:four")
		})
	}
}

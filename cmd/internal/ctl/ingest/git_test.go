package ingest_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/foldertest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// shell runs commands in the folder.
func shell(f *foldertest.Folder, script string) {
	f.T.Helper()
	cmd := exec.Command("sh", "-ec", "commit() { git add -A; git commit -qm Work; }\n"+script)
	cmd.Dir = f.Dir
	if output, err := cmd.CombinedOutput(); err != nil {
		f.T.Fatalf("%s: %v\n%s", script, err, output)
	}
}

// twoBranches makes a repository whose branch main has one file. The branch more is checked out, and has 25 others.
func twoBranches(f *foldertest.Folder) {
	f.Write("main.md", "The main file.")
	shell(f, `git init -qb main; git config user.name Ana; git config user.email ana@example.com
		commit; git checkout -qb more`)
	f.Notes("more/%d.md", 25)
	shell(f, "commit")
	f.Succeed("26 0 0 0")
}

func TestGitConfirmsDeletions(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	testenv.PreventCaching()
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	run := startFolderTests(t)
	run("after a switch, even if the branch is deleted", func(f *foldertest.Folder) {
		twoBranches(f)
		shell(f, "git checkout -q main; git branch -qD more")
		f.T.Setenv("GIT_INDEX_FILE", "elsewhere") // as in a hook of another repository
		f.Succeed("0 1 25 0")
	})
	run("beside a refused file with the same extension", func(f *foldertest.Folder) {
		twoBranches(f)
		f.Create("latin1.md", []byte("caf\xe9"))
		shell(f, "git rm -q main.md")
		f.Run("0 25 1 1", "--sync")
	})
	for name, script := range map[string]string{
		"not while the index has the files": "rm -r more",
		"not without an index":              "rm -r more .git/index",
		"not if all files are gone":         "git rm -qr .; touch .keep; git add .keep",
		"not in a submodule": `git rm -qr more
			git update-index --add --cacheinfo "160000,$(git rev-parse HEAD),more"`,
	} {
		run(name, func(f *foldertest.Folder) {
			twoBranches(f)
			shell(f, script)
			if report := importFolder(f, "--sync").Report; report.Deleted != 0 || report.HeldBack < 25 {
				f.T.Errorf("%+v", report)
			}
		})
	}
	run("not for files that git has never seen", func(f *foldertest.Folder) {
		twoBranches(f)
		for i := range 21 {
			f.Write(fmt.Sprintf("drive/%d.md", i), fmt.Sprint("On the drive: ", i))
		}
		f.Succeed("21 26 0 0")
		shell(f, "rm -r drive; git checkout -q main")
		f.Run("0 1 25 0", "--sync")
	})
	run("not for a labelled file, however often the sync runs", func(f *foldertest.Folder) {
		twoBranches(f)
		f.Patch("more/3.md", `{"secret": true}`)
		shell(f, "git checkout -q main")
		f.Run("0 1 0 0", "--sync")
		f.Run("0 1 0 0", "--sync")
		if got := importFolder(f, "--sync").Messages; !strings.Contains(got, `added to "more/3.md"`) ||
			strings.Contains(got, "mounted") {
			f.T.Errorf("the message doesn't give the reason:\n%s", got)
		}
		f.Request("DELETE", "/docs/more%2F3.md", "")
		f.Succeed("0 1 24 0")
	})
	run("not for a labelled text that the last release has parked", func(f *foldertest.Folder) {
		twoBranches(f)
		origin := foldertest.OriginOf(f.Documents()[0])
		origin.File, origin.Sum = "main.md/", ""
		origin.For = snippet.OriginBinding("main.md~movingAAAA", snippet.Owner{}, false)
		parked, _ := json.Marshal(map[string]any{"content": "Parked", "title": "main.md", "metadata": map[string]any{
			"_import": origin, "format": "markdown", "path": "main.md", "secret": true,
		}})
		f.Request("PUT", "/docs/main.md~movingAAAA", string(parked))
		shell(f, "git checkout -q main")
		f.Run("0 1 0 0", "--sync")
	})
	run("not without git", func(f *foldertest.Folder) {
		twoBranches(f)
		shell(f, "git checkout -q main")
		f.T.Setenv("PATH", f.T.TempDir())
		f.Run("0 1 0 0", "--sync")
	})
	run("without running what the repository's settings name", func(f *foldertest.Folder) {
		twoBranches(f)
		// The repository becomes a partial clone that lacks a tree, which git would fetch.
		shell(f, `git checkout -q main
			echo '* diff=x filter=x' > .git/info/attributes
			git config remote.origin.url "$PWD"; git config remote.origin.promisor true
			for setting in core.fsmonitor core.pager pager.log diff.external diff.x.textconv filter.x.clean \
				filter.x.smudge remote.origin.uploadpack; do git config $setting 'touch ../ran; false'; done
			rm -f ".git/objects/$(git rev-parse more:more | sed 's|..|&/|')"`)
		importFolder(f, "--sync")
		if _, err := os.Stat(filepath.Join(f.Dir, "..", "ran")); err == nil {
			f.T.Error("a command of the repository has run")
		}
	})
	run("in a watch, which then stores the files that a quota has refused", func(f *foldertest.Folder) {
		f.Write("a.md", "A", "b.md", "B", "kept.md", "K")
		shell(f, "git init -q; git config user.name Ana; git config user.email ana@example.com; commit")
		f.Run("3 0 0 0", "--sync", "--owner", "user/u1")
		f.Quota(`"documents":3`)
		shell(f, "rm a.md b.md; echo C >c.md; echo D >d.md; commit")
		watch(f, "--owner", "user/u1")
		f.WaitFor("c.md=C d.md=D kept.md=K")
	})
	run("in a watch, which reads each commit once", func(f *foldertest.Folder) {
		twoBranches(f)
		real, _ := exec.LookPath("git")
		bin := f.T.TempDir()
		logging := fmt.Sprintf("#!/bin/sh\ncase $* in *' log '*) %q \"$@\" | tee -a %q;; *) exec %[1]q \"$@\";; esac\n",
			real, filepath.Join(bin, "log"))
		if err := os.WriteFile(filepath.Join(bin, "git"), []byte(logging), 0o700); err != nil {
			f.T.Fatal(err)
		}
		f.T.Setenv("PATH", bin+":"+os.Getenv("PATH"))
		shell(f, "rm -r more")
		messages := watch(f)
		proctest.Eventually(f.T, "the deletions are held back", func() error {
			if !strings.Contains(messages.String(), "watching") {
				return fmt.Errorf("%s", messages)
			}
			return nil
		})
		shell(f, "commit") // which changes no file of the folder
		f.WaitFor("main.md=The main file.")
		if read, err := os.ReadFile(filepath.Join(bin, "log")); strings.Count(string(read), "main.md") != 1 {
			f.T.Errorf("git's log has printed %q, %v", read, err)
		}
	})
}

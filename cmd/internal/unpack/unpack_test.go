package main

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/ulikunitz/xz"
)

const debPath = "debian/pool/libx-dev_1+b1_amd64.deb"

// makeDeb returns a package, and a list that pins it.
func makeDeb(t *testing.T) (deb []byte, list string) {
	t.Helper()
	var data bytes.Buffer
	compressed, err := xz.NewWriter(&data)
	if err != nil {
		t.Fatal(err)
	}
	files := tar.NewWriter(compressed)
	err = files.AddFS(fstest.MapFS{
		"usr/include/rocksdb/c.h":           {},
		"usr/include/x.h":                   {},
		"usr/lib/x86_64-linux-gnu/libx.a":   {Data: []byte("objects")},
		"usr/lib/x86_64-linux-gnu/libx.so":  {},
		"usr/lib/x86_64-linux-gnu/libalt.a": {Data: []byte("libx.a"), Mode: fs.ModeSymlink},
		"usr/share/doc/libx-dev/copyright":  {},
	})
	if err != nil || files.Close() != nil || compressed.Close() != nil {
		t.Fatalf("can't make a package: %v", err)
	}
	deb = fmt.Appendf(nil, "!<arch>\n%-48s%-10d`\nodd\n", "control.tar.xz", len("odd"))
	deb = fmt.Appendf(deb, "%-48s%-10d`\n%s", "data.tar.xz", data.Len(), data.Bytes())
	return deb, fmt.Sprintf("# comment\n%s\n  %x sha1\nlibx-dev_1_arm64.deb 0 0\n", debPath, sha256.Sum256(deb))
}

// serve starts a server with one file.
func serve(t *testing.T, name string, content []byte) string {
	server := httptest.NewServer(http.FileServerFS(fstest.MapFS{name: {Data: content}}))
	t.Cleanup(server.Close)
	return server.URL
}

func filesIn(t *testing.T, folder string) (names []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(folder), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

func TestAPackageComesFromTheFirstServerThatHasIt(t *testing.T) {
	deb, list := makeDeb(t)
	good := serve(t, debPath, deb)
	dropped := serve(t, "other", nil)
	wrong := serve(t, debPath, []byte("Log in to use this network."))
	local := t.TempDir()
	if err := writeFile(filepath.Join(local, debPath), bytes.NewReader(deb)); err != nil {
		t.Fatal(err)
	}
	for name, from := range map[string]servers{
		"the mirror":    {mirrors: []string{good + "/"}},
		"the archive":   {mirrors: []string{dropped, good}},
		"the snapshots": {mirrors: []string{wrong, dropped}, byHash: serve(t, "sha1", deb)},
		"a folder":      {mirrors: []string{"file://" + local}},
	} {
		cache := t.TempDir()
		// The second run finds the folder in place, as when a concurrent build has finished first.
		for range 2 {
			if err := run(list, "amd64", filepath.Join(cache, "x"), from); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
		want := []string{"x/include/rocksdb/c.h", "x/lib/libx.a", "x/licenses/libx-dev"}
		if got := filesIn(t, cache); !slices.Equal(got, want) {
			t.Errorf("%s: unpacked %q, want %q", name, got, want)
		}
		if content, err := os.ReadFile(filepath.Join(cache, "x/lib/libx.a")); string(content) != "objects" {
			t.Errorf("%s: the library has %q, %v", name, content, err)
		}
	}
}

func TestAFailureLeavesNothingUnpacked(t *testing.T) {
	deb, list := makeDeb(t)
	from := servers{mirrors: []string{serve(t, debPath, deb)}}
	for _, row := range []struct{ list, arch, want string }{
		{list + debPath + " 1234 sha1", "amd64", "should be 1234"},
		{list + "gone_amd64.deb 0 0", "amd64", "404 Not Found\nTry again, or set LIBRARIES_MIRROR"},
		{list + "half_amd64.deb 0", "amd64", "near half_amd64.deb"},
		{list, "riscv64", "no libraries for riscv64"},
	} {
		cache := t.TempDir()
		err := run(row.list, row.arch, filepath.Join(cache, "x"), from)
		if err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("got %v, want %q", err, row.want)
		}
		left, _ := os.ReadDir(cache)
		if slices.ContainsFunc(left, func(e os.DirEntry) bool { return e.Name() != "downloads-x" }) {
			t.Errorf("after %q there is still %v", row.want, left)
		}
	}
}

func TestTheNextRunUsesThePackagesThatHaveArrived(t *testing.T) {
	deb, list := makeDeb(t)
	const second = "second_amd64.deb"
	list += fmt.Sprintf("%s %s sha1", second, checksum(deb))
	cache := t.TempDir()
	folder := filepath.Join(cache, "x")
	if err := run(list, "amd64", folder, servers{mirrors: []string{serve(t, debPath, deb)}}); err == nil {
		t.Fatal("the first run lacks a package, and succeeds")
	}
	if err := writeFile(filepath.Join(cache, "downloads-x", second), bytes.NewReader(deb[:10])); err != nil {
		t.Fatal(err)
	}
	if err := run(list, "amd64", folder, servers{mirrors: []string{serve(t, second, deb)}}); err != nil {
		t.Fatal(err)
	}
}

func TestATruncatedPackageIsAnError(t *testing.T) {
	deb, _ := makeDeb(t)
	for size := range len(deb) {
		if _, err := arMember(deb[:size], "data.tar.xz"); err == nil {
			t.Fatalf("%d of %d bytes were accepted", size, len(deb))
		}
	}
}

// Nodes of both architectures run in one cluster, and send each other RocksDB's files.
func TestBothArchitecturesHaveTheSameVersions(t *testing.T) {
	list, err := os.ReadFile("../../../deploy/libraries.txt")
	if err != nil {
		t.Fatal(err)
	}
	versions := map[string][]string{}
	for _, arch := range []string{"amd64", "arm64"} {
		pins, err := parsePins(string(list), arch)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range pins {
			versions[arch] = append(versions[arch], strings.TrimSuffix(path.Base(p.path), arch+".deb"))
			if len(p.sha256) != 64 || len(p.sha1) != 40 {
				t.Errorf("%s needs a SHA-256 and then a SHA-1", p.path)
			}
		}
	}
	if !slices.Equal(versions["amd64"], versions["arm64"]) {
		t.Errorf("the versions differ: %v", versions)
	}
}

func TestOnlyTheSystemsMirrorsOfDebianAreUsed(t *testing.T) {
	apt := fstest.MapFS{
		"sources.list": {Data: []byte("deb [arch=amd64] http://old.example/pub/debian/ trixie main\n" +
			"# deb http://disabled.example/debian trixie main\ndeb http://other.example/ubuntu noble main\n")},
		"sources.list.d/former.list.save": {Data: []byte("deb http://former.example/debian trixie main\n")},
		"sources.list.d/off.sources":      {Data: []byte("URIs: http://off.example/debian\nEnabled: no\n")},
		"sources.list.d/debian.sources": {Data: []byte("Types: deb\nURIs: https://new.example/debian\n\n" +
			"Types: deb\nURIs: https://new.example/debian-security\n")},
	}
	want := []string{"https://new.example", "http://old.example/pub"}
	if got := systemMirrors(apt); !slices.Equal(got, want) {
		t.Errorf("the mirrors are %q, want %q", got, want)
	}
	if got := systemMirrors(fstest.MapFS{}); got != nil {
		t.Errorf("a system without apt has the mirrors %q", got)
	}
}

func TestAnErrorDoesNotShowAMirrorsPassword(t *testing.T) {
	mirror := strings.Replace(serve(t, debPath, []byte("other")), "://", "://ana:secret@", 1)
	for _, path := range []string{debPath, "missing.deb"} {
		_, err := servers{mirrors: []string{mirror}}.download(pin{path: path})
		if err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: the error is %v", path, err)
		}
	}
}

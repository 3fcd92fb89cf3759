// Command unpack downloads Debian packages, and unpacks their static libraries without any tool of the system.
// deploy/libraries.sh runs it:
//
//	unpack LIST ARCH FOLDER
//
// LIST is deploy/libraries.txt. FOLDER appears whole or not at all, with these folders in it:
//
//	include    the headers of RocksDB
//	lib        the static libraries
//	licenses   the copyright file of each package, under the package's name
//
// Until FOLDER is complete, the downloaded packages are kept in a folder beside it, so that a run after a failure
// doesn't download them again.
package main

import (
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
)

func main() {
	log.SetFlags(0)
	log.SetPrefix("unpack: ")
	if len(os.Args) != 4 {
		log.Fatal("usage: unpack LIST ARCH FOLDER")
	}
	list, err := os.ReadFile(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	from := servers{mirrors: systemMirrors(os.DirFS("/etc/apt")), byHash: snapshots}
	if mirror := os.Getenv(mirrorVariable); mirror != "" {
		from = servers{mirrors: []string{mirror}}
	}
	if err := run(string(list), os.Args[2], os.Args[3], from); err != nil {
		log.Fatal(err)
	}
}

func run(list, arch, folder string, from servers) error {
	pins, err := parsePins(list, arch)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(folder), 0o755); err != nil {
		return err
	}
	partial, err := os.MkdirTemp(filepath.Dir(folder), "partial-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(partial)
	downloads := filepath.Join(filepath.Dir(folder), "downloads-"+filepath.Base(folder))
	for _, p := range pins {
		deb, err := from.downloadOnce(p, downloads)
		if err != nil {
			return err
		}
		if err := extract(deb, partial); err != nil {
			return fmt.Errorf("%s: %w", p.path, err)
		}
	}
	// If the folder exists, another build has unpacked the same files meanwhile.
	if err := os.Rename(partial, folder); err != nil && !os.IsExist(err) {
		return err
	}
	_ = os.RemoveAll(downloads) // another build may still be writing there, and then removes the folder itself
	return nil
}

// A pin is one version of a package for one architecture.
type pin struct{ path, sha256, sha1 string }

// parsePins returns the packages of one architecture.
func parsePins(list, arch string) ([]pin, error) {
	var words []string
	for line := range strings.Lines(list) {
		if !strings.HasPrefix(line, "#") {
			words = append(words, strings.Fields(line)...)
		}
	}
	var pins []pin
	for ; len(words) > 0; words = words[3:] {
		if len(words) < 3 || !strings.HasSuffix(words[0], ".deb") {
			return nil, fmt.Errorf("each package needs a path, a SHA-256 and a SHA-1, near %s", words[0])
		}
		if strings.HasSuffix(words[0], "_"+arch+".deb") {
			pins = append(pins, pin{path: words[0], sha256: words[1], sha1: words[2]})
		}
	}
	if len(pins) == 0 {
		return nil, fmt.Errorf("there are no libraries for %s; the server runs on amd64 and arm64", arch)
	}
	return pins, nil
}

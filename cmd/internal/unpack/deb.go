package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/ulikunitz/xz"
)

// extract writes the files of a package that a build needs into a folder.
func extract(deb []byte, folder string) error {
	data, err := arMember(deb, "data.tar.xz")
	if err != nil {
		return err
	}
	uncompressed, err := xz.NewReader(bytes.NewReader(data))
	if err != nil {
		return err
	}
	files := tar.NewReader(uncompressed)
	for {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		name := destination(path.Clean(header.Name))
		if name == "" || header.Typeflag != tar.TypeReg {
			continue
		}
		if err := writeFile(filepath.Join(folder, name), files); err != nil {
			return err
		}
	}
}

// destination returns where a file of a package goes, or "" if it isn't needed. Shared libraries are left out, because
// the linker would prefer them.
func destination(name string) string {
	switch {
	case strings.HasPrefix(name, "usr/include/rocksdb/"):
		return strings.TrimPrefix(name, "usr/")
	case path.Ext(name) == ".a":
		return path.Join("lib", path.Base(name))
	case path.Base(name) == "copyright":
		return path.Join("licenses", path.Base(path.Dir(name)))
	}
	return ""
}

// arMember returns a file of an ar archive, which is what a .deb is: see deb(5). Each file has a header of 60 bytes,
// with its name in the first 16 and its decimal size in bytes 48 to 57, and is padded to an even size.
func arMember(archive []byte, name string) ([]byte, error) {
	const headerBytes = 60
	rest, isArchive := bytes.CutPrefix(archive, []byte("!<arch>\n"))
	for isArchive && len(rest) >= headerBytes {
		header := string(rest[:headerBytes])
		rest = rest[headerBytes:]
		size, err := strconv.Atoi(strings.TrimSpace(header[48:58]))
		if err != nil || size < 0 || size > len(rest) {
			break
		}
		if strings.TrimRight(header[:16], " /") == name {
			return rest[:size], nil
		}
		rest = rest[min(size+size%2, len(rest)):]
	}
	return nil, errors.New("this is no Debian package with a " + name)
}

// writeFile writes and syncs a file. The sync matters because later builds trust the unpacked folder without checking
// its files, even after a crash.
func writeFile(name string, content io.Reader) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Sync(), file.Close())
}

package main

import (
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// A library is a C or C++ library in the server. Its notices are the copyright file of its Debian package.
type library struct {
	name, license string
	linkedAs      []string // as in the linker's -l
	commonLicense string   // a license that the copyright file only refers to
	debian        string   // the package with the copyright file
	mayBeUnpacked bool     // by deploy/libraries.sh
}

// libraries are all that the server links besides RocksDB, including those that the compiler adds by itself.
var libraries = []library{
	{"Snappy", "BSD-3-Clause", []string{"snappy"}, "", "libsnappy-dev", true},
	{"LZ4", "BSD-2-Clause", []string{"lz4"}, "", "liblz4-dev", true},
	{"Zstandard", "BSD-3-Clause", []string{"zstd"}, "", "libzstd-dev", true},
	{"zlib", "Zlib", []string{"z"}, "", "zlib1g-dev", true},
	{"bzip2", "bzip2-1.0.6", []string{"bz2"}, "", "libbz2-1.0", true},
	{"GNU C Library", "LGPL-2.1-or-later", []string{"c", "m", "dl", "pthread", "resolv"}, "LGPL-2.1", "libc6", false},
	{"GCC's libstdc++ and libgcc", "GPL-3.0-or-later WITH GCC-exception-3.1", []string{"stdc++", "gcc"}, "GPL-3",
		"libstdc++6", false},
}

// rocksDBNotices are taken from the source of RocksDB 7.8.3. The library often doesn't come from a package, and
// Debian's copyright file lacks the licenses of LevelDB and xxHash.
//
//go:embed rocksdb.txt
var rocksDBNotices string

var (
	linkerFlag = regexp.MustCompile(`^-l(?::lib)?(.*?)(?:\.a)?$`) // -lz or -l:libz.a
	builtUsing = regexp.MustCompile(`\bglibc \(= (.*?)\)`)
)

// librariesOf returns the C and C++ libraries. It fails if a package links one that it doesn't know.
func librariesOf(packages []listedPackage) ([]component, error) {
	known := []string{"rocksdb"}
	components := []component{
		{"RocksDB", []string{"Apache-2.0", "BSD-2-Clause", "BSD-3-Clause"}, []text{{"notices", rocksDBNotices}}},
	}
	for _, l := range libraries {
		known = append(known, l.linkedAs...)
		components = append(components, component{l.name, []string{l.license}, l.texts()})
	}
	for _, p := range packages {
		for _, flag := range p.CgoLDFLAGS {
			if m := linkerFlag.FindStringSubmatch(flag); m != nil && !slices.Contains(known, m[1]) {
				return nil, fmt.Errorf("%s links %s: add it to the libraries in cmd/internal/notices",
					p.ImportPath, flag)
			}
		}
	}
	return components, nil
}

// texts uses this machine's packages even in a cross build, or with a compiler that isn't Debian's, because a library
// has the same notices there.
func (l library) texts() []text {
	if texts := l.unpackedTexts(); len(texts) > 0 {
		return texts
	}
	texts := readExisting(filepath.Join("/usr/share/doc", l.debian, "copyright"))
	if len(texts) > 0 && l.commonLicense != "" {
		texts = append(texts, readExisting(filepath.Join("/usr/share/common-licenses", l.commonLicense))...)
	}
	return texts
}

// unpackedTexts returns the copyright file that deploy/libraries.sh has unpacked with the library. It returns nil if
// the build doesn't use the unpacked libraries.
func (l library) unpackedTexts() []text {
	for flag := range strings.FieldsSeq(os.Getenv("CGO_LDFLAGS")) {
		folder, isFolder := strings.CutPrefix(flag, "-L")
		if !isFolder || !l.mayBeUnpacked {
			continue
		}
		if content, err := os.ReadFile(filepath.Join(folder, "..", "licenses", l.debian)); err == nil {
			return []text{{"copyright", string(content)}}
		}
	}
	return nil
}

// glibcSource returns the source package of a compiler's C library as NAME=VERSION, or "" if it has none.
func glibcSource(compiler string) string {
	name := debianPackage(compiler, "c")
	if name == "" {
		return ""
	}
	// The package of a cross compiler has another source package, which was built with that of glibc.
	if m := builtUsing.FindStringSubmatch(output("dpkg-query", "-W", "-f", "${Built-Using}", name)); m != nil {
		return "glibc=" + m[1]
	}
	return output("dpkg-query", "-W", "-f", "${source:Package}=${source:Version}", name)
}

// debianPackage returns the package with the static library that a compiler links for -lNAME, or "" if there is none.
func debianPackage(compiler, name string) string {
	file, err := filepath.EvalSymlinks(output(compiler, "-print-file-name=lib"+name+".a"))
	if err != nil || !filepath.IsAbs(file) {
		return ""
	}
	found, _, _ := strings.Cut(output("dpkg-query", "--search", file), ": ")
	return found
}

// output returns what a command prints, or "" if it fails. Systems other than Debian have no dpkg-query.
func output(program string, args ...string) string {
	out, err := exec.Command(program, args...).Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(out))
}

// readExisting returns the texts of those files that can be read.
func readExisting(files ...string) []text {
	var texts []text
	for _, file := range files {
		if content, err := os.ReadFile(file); err == nil {
			texts = append(texts, text{filepath.Base(file), string(content)})
		}
	}
	return texts
}

// Command notices prints the licenses and notices of everything that is linked into snipdb and snipctl. Every package
// with the programs carries its output. It runs in the root of the repository, with the build's tags in GOFLAGS:
//
//	go run ./cmd/internal/notices VERSION GOARCH C-COMPILER
//
// It fails if a dependency has no license, or one that nobody has reviewed for static linking. modules.go finds the
// licenses of Go modules, and libraries.go those of the C and C++ libraries.
package main

import (
	_ "embed"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"strings"
	"text/template"
)

// A component is a module, a library or a data file in the programs.
type component struct {
	Name     string
	Licenses []string // SPDX identifiers
	Texts    []text
}

// A text is the content of a license or notice file.
type text struct{ file, content string }

// A section has one text, and names all the files that have it: many modules carry the same license word for word.
type section struct {
	Files []string
	Text  string
}

//go:embed notices.tmpl
var layout string

func main() {
	log.SetFlags(0)
	log.SetPrefix("notices: ")
	if len(os.Args) != 4 {
		log.Fatal("usage: notices VERSION GOARCH C-COMPILER")
	}
	if err := run(os.Stdout, os.Args[1], os.Args[2], os.Args[3]); err != nil {
		log.Fatal(err)
	}
}

func run(w io.Writer, version, arch, compiler string) error {
	packages, err := listPackages(arch)
	if err != nil {
		return err
	}
	modules, err := modulesOf(packages)
	if err != nil {
		return err
	}
	libraries, err := librariesOf(packages)
	if err != nil {
		return err
	}
	own, err := ownComponents()
	if err != nil {
		return err
	}
	components := slices.Concat(own, libraries, modules)
	for _, c := range components {
		if len(c.Texts) == 0 {
			log.Printf("this system lacks the notices of %s. Add them before you distribute the programs", c.Name)
		}
	}
	page := template.Must(template.New("").Funcs(template.FuncMap{"join": strings.Join}).Parse(layout))
	return page.Execute(w, map[string]any{
		"Version":     version,
		"Arch":        arch,
		"Expression":  expression(components),
		"GlibcSource": glibcSource(compiler),
		"Components":  components,
		"Sections":    sections(components),
	})
}

// ownComponents returns snipdb, and the work of others that is in its repository.
func ownComponents() ([]component, error) {
	license, err := os.ReadFile("LICENSE")
	if err != nil {
		return nil, err
	}
	components := []component{{"snipdb", []string{"Apache-2.0"}, []text{{"LICENSE", string(license)}}}}
	for _, data := range []struct{ name, license, file string }{
		{"Stop words of Snowball and Lucene", "BSD-3-Clause", "storage/search/internal/lexicon/stopwords.txt"},
		{"Month names of Unicode CLDR", "Unicode-3.0", "storage/search/internal/language/internal/dates/months.txt"},
	} {
		content, err := os.ReadFile(data.file)
		if err != nil {
			return nil, err
		}
		notice, _, _ := strings.Cut(string(content), "\n[") // the notice ends where the first list of words begins
		components = append(components, component{data.name, []string{data.license}, []text{{"license", notice}}})
	}
	return components, nil
}

// expression returns the SPDX license expression of the whole.
func expression(components []component) string {
	var all []string
	for _, c := range components {
		all = append(all, c.Licenses...)
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), " AND ")
}

// sections returns each distinct text once, with the files that have it.
func sections(components []component) []section {
	var all []section
	for _, c := range components {
		for _, t := range c.Texts {
			content := strings.Trim(strings.ReplaceAll(t.content, "\r\n", "\n"), "\n")
			i := slices.IndexFunc(all, func(s section) bool { return s.Text == content })
			if i < 0 {
				i = len(all)
				all = append(all, section{Text: content})
			}
			all[i].Files = append(all[i].Files, fmt.Sprintf("%s, %s", c.Name, t.file))
		}
	}
	return all
}

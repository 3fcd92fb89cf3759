// Package manual generates reference pages of the manual from the programs and the alert rules. Each page has a
// template in testdata. The test fails if a page is out of date, and `make manual` writes the pages.
package manual

import (
	"bytes"
	"flag"
	"os"
	"path"
	"testing"
	"text/template"

	"github.com/goccy/go-yaml"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/storage"
)

const deployDir = "../../../../deploy/"

var update = flag.Bool("update", false, "write the generated pages")

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

func TestGeneratedPagesAreCurrent(t *testing.T) {
	templates := template.Must(template.ParseGlob("testdata/*.tmpl"))
	for page, data := range map[string]any{
		"ALERTS.md":            alertGroups(t),
		"reference/ROCKSDB.md": rocksDBOptions(t),
		"reference/SNIPCTL.md": commands(t, "snipctl"),
		"reference/SNIPDB.md":  commands(t, "snipdb"),
	} {
		name := path.Base(page) + ".tmpl"
		var want bytes.Buffer
		want.WriteString("<!-- Do not edit. `make manual` generates this page: see cmd/internal/test/manual. -->\n")
		if err := templates.ExecuteTemplate(&want, name, data); err != nil {
			t.Fatal(err)
		}
		file := deployDir + "manual/" + page
		if *update {
			if err := os.WriteFile(file, want.Bytes(), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if !bytes.Equal(read(t, file), want.Bytes()) {
			t.Errorf("%s is out of date, or was edited by hand: run `make manual`", page)
		}
	}
}

type option struct {
	storage.OptionDefault
	Meaning, Symptoms string
}

// rocksDBOptions joins the options of package storage with their explanations.
func rocksDBOptions(t *testing.T) (options []option) {
	t.Helper()
	const file = "testdata/rocksdb.yml"
	var texts map[string]struct{ Meaning, Symptoms string }
	if err := yaml.Unmarshal(read(t, file), &texts); err != nil {
		t.Fatal(err)
	}
	for _, defaults := range storage.OptionDefaults() {
		text := texts[defaults.Name]
		if text.Meaning == "" || text.Symptoms == "" {
			t.Errorf("%s doesn't explain %s", file, defaults.Name)
		}
		delete(texts, defaults.Name)
		options = append(options, option{defaults, text.Meaning, text.Symptoms})
	}
	for name := range texts {
		t.Errorf("%s explains %s, but there is no such option", file, name)
	}
	return options
}

func read(t *testing.T, file string) []byte {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

package sandbox

import (
	"go/scanner"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/files"
)

func TestAdviceNamesParameters(t *testing.T) {
	for _, c := range []struct {
		name, content string
		options       files.Options
		want          string
	}{
		{"f.csv", "id,text\n1,x\n2,\n", files.Options{}, "with text_fields"},
		{"f.csv", "id,text\n1,x\n1,y\n", files.Options{}, "with id_field"},
		{"f.csv", "id,text\n1,x\n", files.Options{Title: "z"}, "for title_field"},
		{"f.csv", "text,d\nx,01/02/2024\n", files.Options{}, "dates=day-first"},
		{"f.csv", "text,n\nx,\"1,234\"\n", files.Options{}, "decimals=point"},
		{"f.csv", "a,b\n1,2\n", files.Options{InFolder: true}, "send this file by itself"},
		{"f.csv", "text,d\nx,01/02/2024\n", files.Options{InFolder: true}, "send this file by itself"},
		{"f.txt", "caf\xe9", files.Options{}, "name its encoding with the parameter encoding"},
		{"f.docx", "text", files.Options{}, "the right extension"},
	} {
		var said []string
		last, err := parse(job{Name: c.name, Options: c.options, MaxResult: 1 << 20}, []byte(c.content), func(item Item) error {
			said = append(said, item.Problem)
			return nil
		})
		if err != nil {
			last = failure(err)
		}
		if got := strings.Join(append(said, last.Notes...), "; ") + last.Problem; !strings.Contains(got, c.want) {
			t.Errorf("%s %q: got %q, want %q", c.name, c.content, got, c.want)
		}
	}
}

// A new message of the importer that names a flag needs an entry in forAPI.
func TestNoMessageOfTheImporterKeepsItsFlag(t *testing.T) {
	flag := regexp.MustCompile(` --[a-z%]`)
	files, _ := filepath.Glob("../*.go")
	internal, _ := filepath.Glob("../internal/*/*.go")
	files = append(files, internal...)
	found := 0
	for _, name := range files {
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(name, -1, len(source)), source, nil, 0)
		for kind := token.ILLEGAL; kind != token.EOF && !strings.HasSuffix(name, "_test.go"); {
			var literal string
			_, kind, literal = s.Scan()
			if text, _ := strconv.Unquote(literal); flag.MatchString(" " + text) {
				if found++; flag.MatchString(forAPI.Replace(" " + text)) {
					t.Errorf("%s: a node would say %q", name, forAPI.Replace(text))
				}
			}
		}
	}
	if found == 0 {
		t.Error("no message with a flag was found")
	}
}

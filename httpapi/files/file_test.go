package files

import (
	"fmt"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
	"github.com/snipdb/snipdb/httpapi/files/internal/split"
)

func TestReadFile(t *testing.T) {
	archive := ZipOf(t, "a.md", "x ![](data:image/png;base64,"+strings.Repeat("A", 100)+")", "logo.png", "png",
		"b.csv", "id,text\n1,caf\xe9\n2,y,z\n")
	got, err := ReadFile("all.zip", []byte(archive), Options{Prefix: "p/", Encoding: "windows-1252"})
	if err != nil {
		t.Fatal(err)
	}
	if len(got.Documents) != 2 || got.Documents[0].ID != "p/a.md" || got.Documents[1].Content[0] != "café" ||
		len(got.Failures) != 1 || fmt.Sprint(got.LeftOut) != "[{files: .png 1} {pictures 1}]" {
		t.Errorf("got %+v", got)
	}
	_, err = ReadFile("a.odt", []byte(archive), Options{})
	if err == nil || !strings.HasPrefix(err.Error(), ".odt files") {
		t.Errorf("an unknown format: %v", err)
	}
}

func TestSnippetsFitTheWindow(t *testing.T) {
	const title = "The title takes a part of the window too"
	for _, words := range []string{"The pump was tested. ", "Größenordnung ", "港湾管理部", "0a1b2c3d4e5f", "| a | b |\n"} {
		text := "# " + title + "\n\n## Part\n\n" + strings.Repeat(words, 500)
		got, err := ReadFile("a.md", []byte(text), Options{Window: 128})
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range got.Documents[0].Content {
			if !(split.Options{Window: 128, Title: title}).Fits(s) || !strings.Contains(s, "Part\n\n") {
				t.Fatalf("%q is too long, or lacks its heading", s)
			}
		}
	}
}

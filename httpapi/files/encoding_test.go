package files

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"
	"golang.org/x/text/encoding/htmlindex"

	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
)

func encoded(t *testing.T, encoding, text string) string {
	t.Helper()
	enc, err := htmlindex.Get(encoding)
	if err == nil {
		text, err = enc.NewEncoder().String(text)
	}
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// textsOf returns the titles and texts of a file's documents, and its failures.
func textsOf(name, content string, o Options) (string, error) {
	got, err := ReadFile(name, []byte(content), o)
	if err != nil {
		return "", err
	}
	var texts []string
	for _, doc := range got.Documents {
		texts = append(append(texts, doc.Title), doc.Content...)
	}
	for _, failure := range got.Failures {
		texts = append(texts, failure.Detail)
	}
	return strings.Join(texts, "\n"), nil
}

func TestAnEncodingIsNamedOrTheFileIsRefused(t *testing.T) {
	forms := map[string]string{
		"f.txt": "…\n", "f.md": "…\n", "f.py": "# …", "f.html": "<p>…",
		"f.json": `{"text":"…"}`, "f.csv": "id,text\n1,…\n",
		"late.csv": "text\n" + strings.Repeat(strings.Repeat("x ", 500)+"\n", sampleBytes/900) + "…\n",
		"f.ipynb":  `{"cells":[{"source":"…"}]}`,
	}
	for encoding, text := range map[string]string{
		"windows-1252": "„Zürich“ 5 €", "windows-1250": "Zażółć gęślą", "koi8-r": "Счёт оплачен", "shift_jis": "会議は来週",
		"iso-2022-jp": "会議は来週", "utf-16le": "Встреча",
	} {
		for name, form := range forms {
			content := strings.Replace(form, "…", text, 1)
			file := encoded(t, encoding, content)
			if got, err := textsOf(name, file, Options{}); !errors.Is(err, ErrEncoding) {
				t.Errorf("%s in %s, unnamed: %.80q, %v", name, encoding, got, err)
			}
			named := Options{Encoding: encoding}
			if got, err := textsOf(name, file, named); !strings.Contains(got, text) {
				t.Errorf("%s in %s, named: %.80q, %v", name, encoding, got, err)
			}
			got, err := textsOf("all.zip", ZipOf(t, "a/"+name, file, "b/"+name, content), named)
			if strings.Count(got, text) != 2 {
				t.Errorf("%s in %s, beside UTF-8 in an archive: %.80q, %v", name, encoding, got, err)
			}
		}
	}
}

func TestWhichEncodingApplies(t *testing.T) {
	const text = "Счёт 模式"
	script := "<script>" + strings.Repeat("a = 1;", 500) + "</script>"
	for _, c := range []struct{ name, file, content, named, want string }{
		{"a mark before a name", "f.txt", "\uFEFF" + text, "koi8-r", text},
		{"a mark of UTF-16", "f.md", encoded(t, "utf-16be", "\uFEFF"+text), "koi8-r", text},
		{"a name before valid UTF-8", "f.csv", encoded(t, "gbk", "text\n模式"), "gbk", "模式"},
		{"a name before a declaration", "f.html", encoded(t, "koi8-r", "<meta charset=latin1>Счёт"), "koi8-r", "Счёт"},
		{"a declaration before valid UTF-8", "f.html", encoded(t, "gbk", "<meta charset=gbk>模式"), "", "模式"},
		{"a late declaration", "f.html", encoded(t, "windows-1251",
			script+`<meta http-equiv="Content-Type" content="text/html; charset=windows-1251">Счёт`), "", "Счёт"},
		{"a declaration in a comment", "f.html", "<!-- <meta charset=gbk> -->模式", "", "模式"},
		{"a stale declaration", "f.html", "<meta charset=iso-8859-1>" + text, "", text},
		{"XHTML", "f.xhtml", encoded(t, "koi8-r", `<?xml version="1.0" encoding="koi8-r"?><p>Счёт</p>`), "", "Счёт"},
		{"a mail from Windows", "f.eml", "Subject: Gr\xfc\xdfe =?ISO-8859-1?q?=80?=\n" +
			"Content-Type: text/plain; charset=iso-8859-1\n\nDon\x92t", "", "Grüße €\nDon’t"},
		{"a page in a mail", "f.eml",
			encoded(t, "koi8-r", "Subject: S\nContent-Type: text/html\n\n<meta charset=koi8-r>Счёт"), "", "Счёт"},
		{"a mail without a label", "f.eml", encoded(t, "koi8-r", "Subject: Да\n\nСчёт"), "koi8-r", "Да\nСчёт"},
		{"a mail with a mark", "f.eml", "\uFEFFSubject: S\n\n" + text, "", text},
	} {
		if got, err := textsOf(c.file, c.content, Options{Encoding: c.named}); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, %v", c.name, got, err)
		}
	}
}

func TestInvalidBytesRefuseTheWholeFile(t *testing.T) {
	const want = "error: reading stopped: line 3 is not valid UTF-8 text; " +
		"name its encoding with --encoding, such as windows-1252 for a file from Excel"
	const table = "id,text\n1,Zürich\n2,caf\xe9\n"
	packed := compress(t, func(w io.Writer) (*gzip.Writer, error) { return gzip.NewWriter(w), nil }, table)
	for name, content := range map[string]string{
		"f.csv": table, "f.csv.gz": packed, "f.txt": "a\nb\nGenf\xc3", "f.md": "\uFEFFa\nb\n\xe9",
		"f.eml": "Subject: S\n\na\nb\n\xe9",
	} {
		if got := read(t, name, content, Options{}); got != want {
			t.Errorf("%s: got %s", name, got)
		}
	}
	late := "text\n" + strings.Repeat("word\n", sampleBytes) + "caf\xe9\n"
	if got := read(t, "f.csv", late, Options{}); !strings.HasPrefix(got, "error: ") {
		t.Errorf("an invalid byte at the end of a long table: got %.50s", got)
	}
	if _, err := textsOf("f.txt", "\x81\x8d", Options{Encoding: "windows-1252"}); !errors.Is(err, ErrEncoding) {
		t.Errorf("bytes that the named encoding lacks: %v", err)
	}
	if _, err := textsOf("f.txt", "x", Options{Encoding: "klingon"}); err == nil {
		t.Error("no error for an unknown encoding")
	}
}

// SQL Server exports an empty string as NUL, and a crash leaves NUL characters in a log.
func TestANULRefusesOnlyWhatMayBeUTF16(t *testing.T) {
	for name, content := range map[string]string{
		"f.csv":   "text,note\none,\x00\ntwo,x\n",
		"f.jsonl": `{"text":"one"}` + "\n" + `{"text":"two"}` + "\n\x00\x00\n",
	} {
		if got, err := ReadFile(name, []byte(content), Options{}); err != nil || len(got.Documents) != 2 {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
	// The last is a Cyrillic word, in which only the line's end has a NUL.
	for _, content := range []string{"a\x00\n\x00", "\x00a\x00\n", "\x14\x04\x30\x04\n\x00"} {
		if _, err := textsOf("f.txt", content, Options{}); !errors.Is(err, ErrEncoding) {
			t.Errorf("%q: %v", content, err)
		}
	}
}

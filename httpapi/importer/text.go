package importer

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"github.com/goccy/go-yaml"
	"github.com/pelletier/go-toml/v2"
)

// maxTextFile is the size limit of one document's text, in bytes. A longer text would exceed the limit on snippets per
// document. A larger plain text file is split into several documents.
const maxTextFile = 8 << 20

// textRecord returns the record of a file that is one document. All such files have the same metadata.
func (in *input) textRecord(format, title, text string, f fields) record {
	if f == nil {
		f = fields{}
	}
	if in.path == "" && title == path.Base("") {
		title = ""
	}
	for name, one := range map[string]string{"path": in.path, "format": format, "converted_from": in.from} {
		if _, ok := f[name]; !ok && one != "" {
			f[name] = value{text: one}
		}
	}
	return record{isText: true, id: in.path, title: title, text: text, fields: f}
}

func readText(in *input, yield func(record) bool) error {
	r := in.lines(headBytes)
	rest := ""
	for part := 1; ; part++ {
		more, err := io.ReadAll(io.LimitReader(r, int64(maxTextFile-len(rest))))
		if err != nil {
			return err
		}
		text := rest + string(more)
		if strings.ContainsRune(text, 0) {
			return errors.New("it has NUL characters, so it is no text")
		}
		rest = ""
		if len(text) == maxTextFile {
			at := strings.LastIndex(text, "\n\n")
			if at < maxTextFile/2 {
				at = cutPoint(text, maxTextFile-1)
			}
			text, rest = text[:at], text[at:]
		}
		rec := in.textRecord("text", path.Base(in.path), text, nil)
		if part > 1 {
			rec.id = fmt.Sprintf("%s:%d", in.path, part)
		}
		if !yield(rec) || rest == "" {
			return nil
		}
	}
}

func readMarkdown(in *input, yield func(record) bool) error {
	text, err := in.all(maxTextFile)
	if err != nil {
		return err
	}
	text = lineEnds.Replace(text)
	f := fields{}
	if matter := frontMatter(text); matter != nil {
		// Front matter that can't be parsed stays in the text, so that nothing is lost.
		if found, err := matter.fields(); err == nil {
			f, text = found, text[matter.size:]
		}
	}
	title := path.Base(in.path)
	if first, _, _ := strings.Cut(strings.TrimSpace(text), "\n"); isHeading(strings.TrimRight(first, " \t")) {
		title = strings.TrimSpace(strings.TrimLeft(first, "#"))
	}
	yield(in.textRecord("markdown", title, text, f))
	return nil
}

// matter is the front matter of a Markdown file.
type matter struct {
	text string
	size int // with the lines around it
	toml bool
}

// frontMatter returns the lines between "---" and "---", or "+++" and "+++", at the beginning; nil if there are none.
func frontMatter(text string) *matter {
	for _, fence := range []string{"---", "+++"} {
		first, rest, _ := strings.Cut(text, "\n")
		if strings.TrimRight(first, " \t\r") != fence {
			continue
		}
		at := len(text) - len(rest)
		for line := range strings.Lines(rest) {
			end := strings.TrimRight(line, " \t\r\n")
			if end == fence || fence == "---" && end == "..." {
				m := &matter{text: text[len(first)+1 : at], size: at + len(line), toml: fence == "+++"}
				if !m.toml && !strings.Contains(m.text, ":") {
					return nil // a horizontal rule, not front matter
				}
				return m
			}
			at += len(line)
		}
	}
	return nil
}

func (m *matter) fields() (fields, error) {
	var raw []byte
	if m.toml {
		var values map[string]any
		if err := toml.Unmarshal([]byte(m.text), &values); err != nil {
			return nil, err
		}
		var err error
		if raw, err = json.Marshal(values); err != nil {
			return nil, err
		}
	} else {
		var err error
		if raw, err = yaml.YAMLToJSON([]byte(m.text)); err != nil {
			return nil, err
		}
	}
	return jsonFields(bytes.TrimSpace(raw))
}

// jsonFields returns the members of a JSON object.
func jsonFields(object jsontext.Value) (fields, error) {
	var members map[string]jsontext.Value
	if err := json.Unmarshal(object, &members); err != nil {
		return nil, err
	}
	f := make(fields, len(members))
	for name, member := range members {
		if member.Kind() != 'n' {
			f[name] = jsonValue(member)
		}
	}
	return f, nil
}

package snippet

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"strconv"
	"strings"
)

// An import records where a document came from in its metadata, as
// {"_import": {"file": "a.md", "lines": "1,14", "line_checks": "q1x-Zm0A"}}. A hit shows the file and the line, but not
// the field itself, which also has paths of the importing machine.

// lineCheckLength is the number of characters that each snippet has in line_checks.
const lineCheckLength = 4

// EncodeLines returns the values of lines and line_checks for snippets that begin at these lines of a file. They are
// texts, because indented JSON would take a line for each element of an array.
func EncodeLines(lines []int, texts []string) (list, checks string) {
	if len(lines) != len(texts) {
		return "", ""
	}
	numbers := make([]string, len(lines))
	var hashes strings.Builder
	for i, line := range lines {
		numbers[i] = strconv.Itoa(line)
		hashes.WriteString(lineCheck(texts[i]))
	}
	return strings.Join(numbers, ","), hashes.String()
}

// lineCheck returns a short hash of a snippet's text. It ties a line to that text, so any edit voids the line.
func lineCheck(text string) string {
	sum := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE([]byte(text)))
	return base64.RawURLEncoding.EncodeToString(sum)[:lineCheckLength]
}

// OriginBinding returns the value of "for", which ties an origin to its document. It includes the owner if the file has
// named that.
func OriginBinding(id string, owner Owner, isNamedOwner bool) string {
	if isNamedOwner {
		id = DocumentKey(id, owner)
	}
	sum := sha256.Sum256([]byte(id))
	return base64.RawURLEncoding.EncodeToString(sum[:3])
}

// Citation says where the snippets of an imported document are. The zero Citation knows nothing.
type Citation struct {
	// File is the path below the imported folder.
	File          string
	lines, checks string
}

// CitationOf returns the Citation of a stored document.
func CitationOf(d *Document) Citation {
	const field = `"_import"`
	if !bytes.Contains(d.Metadata, []byte(field)) { // this is much faster than parsing
		return Citation{}
	}
	origin := member(d.Metadata, []byte(field))
	c := Citation{
		// A synced export is its documents' file, and "cites" is the file of their originals.
		File:   cmp.Or(textMember(origin, `"cites"`), textMember(origin, `"file"`)),
		lines:  textMember(origin, `"lines"`),
		checks: textMember(origin, `"line_checks"`),
	}
	// Metadata that a program has copied to another document names no file.
	if binding := textMember(origin, `"for"`); binding != "" {
		isNamedOwner := string(member(origin, []byte(`"named_owner"`))) == "true"
		if binding != OriginBinding(d.Key().ID(), d.Owner, isNamedOwner) {
			c.File = ""
		}
	}
	// A text that came in an archive or an export is named after its own file. A table's row has no format, and its
	// path is only a column.
	path := textMember(d.Metadata, `"path"`)
	if path != "" && strings.Contains(d.Key().ID(), path) && member(d.Metadata, []byte(`"format"`)) != nil {
		c.File = path
	}
	// Earlier releases stored no checks. Their lines count until the document shows signs of an edit.
	isEdited := d.Moved || d.RenewedMs != 0 || strings.Count(c.lines, ",")+1 != d.SnippetCount
	if c.checks == "" && isEdited {
		c.lines = ""
	}
	return c
}

// textMember returns the value of a canonical object's field, or "" if that is no string.
func textMember(object []byte, quotedName string) (text string) {
	value := member(object, []byte(quotedName))
	if !bytes.HasPrefix(value, []byte(`"`)) {
		return ""
	}
	if !bytes.Contains(value, []byte(`\`)) { // most have no escapes to decode
		return string(unquoted(value))
	}
	_ = json.Unmarshal(value, &text) // stored metadata is valid
	return text
}

// Line returns the line at which a snippet begins, counted from 1. It returns 0 if that is not known, or if the file
// didn't have this text at this index.
func (c Citation) Line(index int, text string) int {
	if c.lines == "" {
		return 0
	}
	check := c.checks[min(index*lineCheckLength, len(c.checks)):]
	if c.checks != "" && !strings.HasPrefix(check, lineCheck(text)) {
		return 0
	}
	rest := c.lines
	for ; index > 0 && rest != ""; index-- {
		_, rest, _ = strings.Cut(rest, ",")
	}
	digits, _, _ := strings.Cut(rest, ",")
	line, err := strconv.ParseUint(digits, 10, 31)
	if err != nil {
		return 0
	}
	return int(line)
}

// WithoutOrigin returns canonical metadata without the fields in which imports and uploads keep their records.
func WithoutOrigin(metadata []byte) []byte {
	if !bytes.Contains(metadata, []byte(`"_import"`)) && !bytes.Contains(metadata, []byte(`"_upload`)) {
		return metadata
	}
	rest := append(make([]byte, 0, len(metadata)), '{')
	for name, value := range objectFields(metadata) {
		switch string(name) {
		case `"_import"`, `"_upload"`, `"_upload_by"`:
			continue
		}
		if len(rest) > 1 {
			rest = append(rest, ',')
		}
		rest = append(append(append(rest, name...), ':'), value...)
	}
	return append(rest, '}')
}

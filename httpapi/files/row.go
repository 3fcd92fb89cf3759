package files

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
)

// column is a column of a table: the name of its field, and its header as it is written.
type column struct{ name, label string }

// otherCells returns the lines that follow the text of a row, so that searches find it by all its words: "Town: Leeds".
// It also settles the record's speaker. texts, id and title are the names of the fields with these roles.
//
// Nothing is added to a text that the user has named, or that belongs to a vector.
func (in *input) otherCells(rec *record, texts []string, id, title string) string {
	f := rec.fields
	if rec.columns != nil {
		rec.speaker, rec.speakerField = f.speaker()
	}
	guessed := len(texts) == 0 && len(f.prose(proseWords)) > 0
	isReadable := len(texts) > 0 || guessed || title != ""
	hasVector := rec.columns == nil && f.hasVector()
	if rec.vector != nil || rec.bareText {
		hasVector = isReadable // if the row's text is null, its other cells must supply the text after all
	}
	if len(in.Text) > 0 || hasVector || rec.enclosing {
		rec.speaker = ""
		return ""
	}
	hasOwnText := len(texts) > 0 && slices.Contains(textNames, normalizeName(texts[0]))
	// Only a message has a speaker: a record with a text, and not merely a summary or note. The exception is a JSON
	// object with a sender, because some chats have no usual name for the text.
	hasSender := slices.Contains(senderNames, normalizeName(rec.speakerField))
	isUnusualMessage := len(texts) == 0 && !rec.row && hasSender
	if !hasOwnText && !isUnusualMessage {
		rec.speaker = ""
		rec.speakerField = ""
	}
	// A JSON object is treated like a row unless it is a document or message already, or has nothing to read at all.
	isDocument := !rec.plain || hasOwnText || rec.speaker != ""
	likeRow := isReadable && !isDocument
	addsCells := rec.row || likeRow
	isSkipped := rec.optional && len(texts) == 0
	if !addsCells || isSkipped {
		return ""
	}
	columns := rec.columns
	if columns == nil {
		for _, name := range slices.Sorted(maps.Keys(f)) {
			columns = append(columns, column{name, name})
		}
	}
	// A row that has nothing else, such as a total, is found by its numbers too.
	all := rec.columns != nil && !isReadable
	var lines []string
	for _, c := range columns {
		v := f[c.name]
		text := markup.OneLine(cmp.Or(v.shown, v.plain()))
		isIDOrTitle := c.name == id || c.name == title
		switch {
		case text == "" || slices.Contains(texts, c.name) || c.name == rec.speakerField:
		case v.written != "" && v.json.Kind() == '{': // a JSON object is metadata for filters, not text
		case v.text != "" && v.text == rec.text: // it repeats the text
		case c.name == title && v.shown == "": // the title has all of it
		case c.name == id && !isProse(text, 2): // an id is searched for only if it has several words
		case len(texts) == 0 && !isIDOrTitle && len(v.sentences()) > 0: // guessText takes it
		case all || v.saysMoreThanANumber(text):
			// A label may end with a colon already, or be empty.
			lines = append(lines, strings.TrimPrefix(strings.TrimSuffix(c.label, ":")+": ", ": ")+text)
		}
	}
	if rec.hidden {
		lines = append(lines, tabular.HiddenSuffix)
	}
	return markup.Literal(strings.Join(lines, "\n"))
}

func (f fields) hasVector() bool {
	for name, v := range f {
		if mayBeVector(name, v) {
			return true
		}
	}
	return false
}

// machineText matches what has letters but no words: a hash or UUID, a list of numbers, Base64.
var machineText = regexp.MustCompile(`^([\da-fA-F-]{24,}|\[[\d\s,.eE+-]*\]|[\w+/=]{100,})$`)

// saysMoreThanANumber reports whether a cell, which is shown as text, has words, or a unit or mark from its format.
// Other cells are for filters.
func (v value) saysMoreThanANumber(text string) bool {
	if v.shown != "" {
		return strings.Trim(v.shown, "0123456789.,-") != ""
	}
	isTyped := v.text != "" && v.json != nil
	if isTyped || !strings.ContainsFunc(text, unicode.IsLetter) {
		return false
	}
	return !tabular.NumberOrDate.MatchString(text) && !machineText.MatchString(text)
}

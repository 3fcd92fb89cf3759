package files

import (
	"encoding/json/jsontext"
	"fmt"
	"regexp"
	"strings"
)

// This file reads front matter that is invalid as a whole. Any entry may be a label that restricts who sees the note,
// so none is ever dropped.

// maxMatterEntries bounds the entries that readEntries tries, because each try parses the earlier ones again.
const maxMatterEntries = 200

var (
	// bareText matches the lines of YAML whose value can only be meant as text: a title with a colon, or wiki links.
	// Each alternative captures what precedes the value, and the value.
	bareText = regexp.MustCompile(`(?im)^( *title: +)([^"'\s].*:.*?) *$|^( *(?:[^:\n]+:|-) +)(!?\[\[.*?) *$`)
	// anyKey matches a line that begins with a key of up to two words. A URL or a time of day is no key.
	anyKey = regexp.MustCompile(`(?m)^[ \t{"']*\pL[\pL\w.-]*( \pL[\pL\w-]*)?["']? *(=|:($|[^/]))`)
	// lowerCaseKey matches a line that begins as only an entry does. Prose may begin with "Note:".
	lowerCaseKey = regexp.MustCompile(`(?m)^[ \t{"']*[a-z_][\w.-]*["']? *(=|：|:($|[^/]))`)
)

// readEntries adds one entry at a time, so that aliases and TOML's tables still work, and puts bare texts in quotes. It
// fails for any other entry that can't be read, unless the lines are prose between two horizontal rules. These stay in
// the text.
func (m *matter) readEntries() (f fields, staysText bool, err error) {
	valid := matter{toml: m.toml}
	var cause error
	add := func(entry string) bool {
		longer := matter{text: valid.text + entry, toml: m.toml}
		found, err := longer.fields()
		if err == nil {
			valid = longer
			f = found
		}
		cause = err
		return err == nil
	}
	mayBeProse := !m.toml && !lowerCaseKey.MatchString(m.text)
	hasSentence := false
	unread := ""
	for i, entry := range m.entries() {
		isRead := i < maxMatterEntries && (add(entry) || !m.toml && add(quoteBareTexts(entry)))
		if isRead {
			continue
		}
		unread = entry
		if !mayBeProse || anyKey.MatchString(entry) {
			return nil, false, unreadEntry(entry, cause)
		}
		hasSentence = hasSentence || isProse(entry, proseWords)
	}
	if unread != "" && len(f) > 0 && !hasSentence { // a word or two among entries are rather a flawed entry
		return nil, false, unreadEntry(unread, nil)
	}
	return f, unread != "", nil
}

// unreadEntry returns the error for an entry. cause is the parser's error, or nil.
func unreadEntry(entry string, cause error) error {
	advice := ", or is too large; correct it, for example with a space after the colon, or quotation marks around " +
		"the value"
	switch {
	case cause != nil && strings.Contains(cause.Error(), "already defined"): // neither parser has a type for that error
		advice = ", because it repeats a key; keep only one of the two"
	case strings.Contains("\n"+strings.ReplaceAll(entry, " ", ""), "\n\t"):
		advice = "; indent it with spaces instead of tabs"
	}
	return fmt.Errorf("the entry %.60q of the front matter can't be read%s", strings.TrimSpace(entry), advice)
}

// quoteBareTexts puts the values that bareText matches in quotes.
func quoteBareTexts(entry string) string {
	return bareText.ReplaceAllStringFunc(entry, func(line string) string {
		parts := bareText.FindStringSubmatch(line)
		quoted, _ := jsontext.AppendQuote([]byte(parts[1]+parts[3]), parts[2]+parts[4]) // the text is valid UTF-8
		return string(quoted)
	})
}

// tomlTable matches the header of a table, even a flawed one.
var tomlTable = regexp.MustCompile(`(?m)^[ \t]*\[+[ "']*[\pL_][^,\n]*(#.*)?$`)

// entries divides front matter before each line that begins an entry of TOML, or a top-level entry of YAML.
func (m *matter) entries() (entries []string) {
	var start, at, topIndent int
	begun := false
	for line := range strings.Lines(m.text) {
		content := strings.TrimLeft(line, " \t")
		indent := len(line) - len(content)
		// Empty lines, comments, the items of a list and closing brackets belong to the entry above them.
		begins := strings.IndexAny(content, "\n#-]}") != 0
		if m.toml {
			begins = begins && (strings.Contains(line, "=") || tomlTable.MatchString(line))
		} else if begun {
			begins = begins && indent <= topIndent
		}
		if begins && begun {
			entries = append(entries, m.text[start:at])
			start = at
		}
		if begins {
			begun = true
			topIndent = indent
		}
		at += len(line)
	}
	return append(entries, m.text[start:])
}

package files

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// This file reads front matter that has a flaw, which must not cost a note its owner or its other fields.

// maxMatterEntries bounds the entries that readEntries tries, because each try parses the earlier ones again.
const maxMatterEntries = 200

// readEntries reads front matter that is invalid as a whole. It adds one entry at a time, and keeps those with which
// the front matter stays valid, so that aliases and TOML's tables still work. The results are those of takeMatter.
func (in *input) readEntries(m *matter) (f fields, unread string, err error) {
	valid := matter{toml: m.toml}
	var rest strings.Builder
	var flawed []string
	hasProse := false
	table := "" // a key of TOML belongs to the last table above it
	for i, entry := range m.entries() {
		if header := tomlTable.FindStringSubmatch(entry); m.toml && header != nil {
			table = header[1]
		}
		if i < maxMatterEntries {
			longer := matter{text: valid.text + entry, toml: m.toml}
			if found, err := longer.fields(); err == nil {
				valid = longer
				f = found
				rest.WriteString(strings.Repeat("\n", strings.Count(entry, "\n")))
				continue
			}
		}
		name, hasValue := entryName(entry)
		if in.mayNameOwner(entry, table) {
			return nil, "", fmt.Errorf("the entry %.60q of the front matter can't be read, and may name the owner; "+
				"correct it, for example with quotation marks around its value", name)
		}
		rest.WriteString(entry)
		flawed = append(flawed, name)
		hasProse = hasProse || !hasValue
	}
	in.noteFlawedEntries(flawed)
	if hasProse { // this may be a text between two horizontal rules, so all of it stays
		return f, m.text + "\n", nil
	}
	return f, rest.String() + "\n", nil
}

// tomlTable matches the header of a table, even a flawed one, and captures the first part of its name.
var tomlTable = regexp.MustCompile(`(?m)^[ \t]*\[+[ "']*([\pL_][\pL\w-]*)[^,\n]*(#.*)?$`)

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

// entryName returns the key of an entry, or its first line if that has no value.
func entryName(entry string) (name string, hasValue bool) {
	line, _, _ := strings.Cut(strings.TrimSpace(entry), "\n")
	if at := strings.IndexAny(line, ":="); at >= 0 {
		return strings.Trim(line[:at], `"' `), true
	}
	return line, false
}

// likeKey matches the words of a flawed entry that may be meant as keys: the first, and those before ":" or "=" that
// begin a line or a member of an inline object.
var likeKey = regexp.MustCompile(`(?m)\A\W*([\pL\w-]+)|(?:^|[{,])[ \t"'-]*([\pL\w-]+)["']?[ \t]*[:=]`)

// mayNameOwner reports whether a flawed entry, which may be in a table of TOML, may have the field "owner" or
// Options.OwnerField, or a part of one.
func (in *input) mayNameOwner(entry, table string) bool {
	_, field := in.ownerField()
	field, _, _ = strings.Cut(field, ".")
	isOwner := func(key string) bool {
		return key == "owner" || key != "" && normalizeName(key) == normalizeName(field)
	}
	if name, _ := entryName(entry); isOwner(name) || isOwner(table) {
		return true
	}
	return slices.ContainsFunc(likeKey.FindAllStringSubmatch(entry, maxMatterEntries), func(match []string) bool {
		return isOwner(match[1] + match[2])
	})
}

// noteFlawedEntries names the first flawed entries of a file. It names the file too while the report is short.
func (in *input) noteFlawedEntries(names []string) {
	const mostEntries, mostFiles = 5, 10
	file := "further files"
	if len(in.Notes) < mostFiles {
		file = fmt.Sprintf("%.200q", in.path)
	}
	in.Warn(fmt.Sprintf("entries of front matter can't be read, and stay in the text; a value with a colon needs "+
		"quotation marks. In %s: %.40q", file, names[:min(len(names), mostEntries)]))
}

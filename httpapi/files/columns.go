package files

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file finds the columns that the user names for the vector and the owner, and reports what each column became.

// lookUp returns the field that the user has named with a flag, which may be a path such as "cmetadata.user_id". The
// value is empty for a null, an empty cell, and a member that the object lacks.
func (rec *record) lookUp(wanted, flag string) (name string, v value, err error) {
	name, err = rec.fields.named(wanted, flag)
	if err == nil {
		return name, rec.fields[name], nil
	}
	null := value{empty: true}
	if slices.ContainsFunc(rec.columns, func(c column) bool { return normalizeName(c.name) == normalizeName(wanted) }) {
		return wanted, null, nil
	}
	first, rest, isPath := strings.Cut(wanted, ".")
	if !isPath {
		return "", v, err
	}
	inner := record{fields: rec.fields}
	if !slices.Contains(rec.lifted, first) {
		if first, v, err = rec.lookUp(first, flag); err != nil {
			return "", v, err
		}
		inner.fields, _ = jsonFields(v.json) // a value that isn't an object yields no fields
		name = first + "."
	}
	member, v, missing := inner.lookUp(rest, flag)
	if missing != nil {
		return wanted, null, nil
	}
	return name + member, v, nil
}

// remove deletes the field at a path that lookUp has returned. If that leaves the enclosing object empty, it deletes
// the object too.
func (f fields) remove(path string) {
	first, rest, _ := strings.Cut(path, ".")
	var members map[string]jsontext.Value
	if _, isField := f[path]; isField || json.Unmarshal(f[first].json, &members) != nil {
		delete(f, path)
		return
	}
	delete(members, rest)
	raw, _ := json.Marshal(members, json.Deterministic(true)) // can't fail: the members have just been parsed
	f[first] = value{json: raw}
	if len(members) == 0 {
		delete(f, first)
	}
}

// ownerField splits Options.OwnerField into the type of the owners and the name of the field that holds their ids.
func (o *Options) ownerField() (ownerType, field string) {
	if ownerType, field, ok := strings.Cut(o.OwnerField, "/"); ok {
		return ownerType, field
	}
	return "user", o.OwnerField
}

// ownerValue looks up Options.OwnerField, among the record's original fields first. A column and a member of the
// metadata may have the same name, and after lifting, one could be mistaken for the other.
func (in *input) ownerValue(rec *record) (name string, v value, err error) {
	_, field := in.ownerField()
	asWritten := record{fields: rec.unlifted, columns: rec.columns}
	if name, v, err := asWritten.lookUp(field, "--owner-field"); err == nil && rec.unlifted != nil {
		return name, v, nil
	}
	name, v, err = rec.lookUp(field, "--owner-field")
	if err != nil && field == "key" && len(rec.keys) == 1 { // several keys, as in "ana/monday", name no owner
		return field, textValue(rec.keys[0]), nil
	}
	return name, v, err
}

// namedOwner returns the owner whose id is in the record's field Options.OwnerField, or nil. The field stays in the
// metadata, so that filters can use it.
func (in *input) namedOwner(rec *record) (*wire.Owner, error) {
	if in.OwnerField == "" {
		return nil, nil
	}
	if rec.doc != nil {
		rec.fields, _ = jsonFields(jsontext.Value(rec.doc.Metadata)) // the node reports invalid metadata
		rec.lifted = []string{"metadata"}
	}
	ownerType, field := in.ownerField()
	name, v, err := in.ownerValue(rec)
	switch {
	case rec.owner != nil && !isID(v):
		return nil, nil
	// Fail rather than store the document without an owner. The field's name may be mistyped, and an owner can't be
	// added later. A text, such as the README beside some tables, need not have any fields.
	case err != nil && in.Owner == nil && !rec.isText:
		return nil, err
	case err != nil, v.empty:
		in.Note(fmt.Sprintf("a record has no value in %.60q, so it gets the owner of the import, or none", field))
		return nil, nil
	case !isID(v):
		return nil, fmt.Errorf("the field %q for --owner-field must be one text, number or address", field)
	}
	rec.typed = true
	in.columns.add(name, "owner")
	return &wire.Owner{Type: ownerType, ID: v.plain()}, nil
}

const (
	// maxReportedColumns and maxColumnRoles bound the note about the columns of a file.
	maxReportedColumns = 40
	maxColumnRoles     = 4
	// Once an import has maxNotesBeforeColumns notes, it adds no more notes about columns. That leaves room for other
	// notes if a folder has many different tables.
	maxNotesBeforeColumns = 12
)

// columnRoles records what each column of a file was used for, such as "id", "text" or "vector", so that the user can
// be told. It covers only typed records (see record.typed).
type columnRoles struct {
	roles     map[string][]string
	truncated bool
	// guessed is set if the file is a CSV file, which has no types.
	guessed bool
}

func (c *columnRoles) add(name, role string) {
	known := c.roles[name]
	switch {
	case name == "", slices.Contains(known, role), len(known) == maxColumnRoles:
	case known == nil && len(c.roles) == maxReportedColumns:
		c.truncated = true
	case c.roles == nil:
		c.roles = map[string][]string{name: {role}}
	default:
		c.roles[name] = append(known, role)
	}
}

// hasVector reports whether an earlier record had its vector in this field.
func (c *columnRoles) hasVector(name string) bool {
	return slices.ContainsFunc(c.roles[name], func(role string) bool { return strings.HasPrefix(role, "vector") })
}

// addRecord records the roles of a record's fields: which became the id, the title and the text, and which remain as
// metadata.
func (c *columnRoles) addRecord(rec *record, id, title string, texts []string) {
	c.add(cmp.Or(id, rec.takenID), "id")
	c.add(title, "title")
	for _, name := range texts {
		c.add(name, "text")
	}
	for _, name := range rec.lifted {
		c.add(name, "fields of the metadata")
	}
	for _, name := range slices.Sorted(maps.Keys(rec.fields)) {
		if v := rec.fields[name]; !v.inner && !v.empty {
			c.add(name, "metadata ("+v.typeName()+")")
		}
	}
}

func (v value) typeName() string {
	switch v.json.Kind() {
	case '{':
		return "object"
	case '[':
		return "list"
	case 't', 'f':
		return "boolean"
	case '0':
		return "number"
	}
	if isoTime.MatchString(v.text) {
		return "time"
	}
	return "string"
}

// noteColumns adds a note that tells the user what each column was used for. Only a file with typed records gets one.
func (in *input) noteColumns() {
	c := &in.columns
	if len(c.roles) == 0 || len(in.Notes) >= maxNotesBeforeColumns {
		return
	}
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(c.roles)) {
		parts = append(parts, fmt.Sprintf("%.60s = %s", name, strings.Join(c.roles[name], " and ")))
	}
	if c.truncated {
		parts = append(parts, "further metadata")
	}
	in.Note("the columns became: " + strings.Join(parts, "; "))
	if c.guessed {
		in.Note(`CSV has no types, so these are guessed; JSON lines keep them. From Postgres: ` +
			`psql -At -c "select to_jsonb(t.*) from TABLE t"`)
	}
	if in.mayBeEscaped {
		in.Note(`all backslashes are doubled, and \\n is not read as a line break; ` + escapedAdvice)
	}
}

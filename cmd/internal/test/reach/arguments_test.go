package reach

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// arguments maps the argument names of a condition to their values, as they are written in table_test.go.
type arguments map[string]string

// absent stands for JSON's null, and for None, undefined and nil.
const absent = "null"

func parseArguments(text string) arguments {
	args := arguments{}
	for field := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(field, "=")
		args[name] = value
	}
	return args
}

func (a arguments) has(name string) bool {
	_, ok := a[name]
	return ok
}

// within reports whether all arguments have one of these names.
func (a arguments) within(names string) bool {
	return len(a.without(strings.Fields(names)...)) == 0
}

func (a arguments) without(names ...string) arguments {
	rest := maps.Clone(a)
	maps.DeleteFunc(rest, func(name, _ string) bool { return slices.Contains(names, name) })
	return rest
}

// given returns the arguments that aren't absent.
func (a arguments) given() arguments {
	rest := maps.Clone(a)
	maps.DeleteFunc(rest, func(_, value string) bool { return value == absent })
	return rest
}

// list splits the named argument at commas. For an empty value, it returns an empty slice, not nil.
func (a arguments) list(name string) []string {
	if a[name] == "" {
		return []string{}
	}
	return strings.Split(a[name], ",")
}

type object = map[string]any

// value returns the named argument as a value for a request's JSON body.
func (a arguments) value(name string) any {
	text := a[name]
	if text == absent {
		return nil
	}
	if strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[") {
		return json.RawMessage(text)
	}
	switch name {
	case "as", "forced", "owner", "read_owner":
		return user(text)
	case "owners":
		owners := []wire.Owner{}
		for _, id := range a.list(name) {
			owners = append(owners, user(id))
		}
		return owners
	case "ids", "tags":
		return a.list(name)
	case "where", "filter":
		return filterByColor(text)
	case "sync", "force_owner":
		return text == "true"
	}
	isTime := strings.HasSuffix(name, "_since") || strings.HasSuffix(name, "_before")
	if isTime && text != "" {
		return text + "-01-01T00:00:00Z"
	}
	return text
}

// text returns the named argument as a string for a URL or a command line.
func (a arguments) text(name string) string {
	switch value := a.value(name).(type) {
	case string:
		return value
	case wire.Owner:
		return strings.TrimPrefix(value.Type+"/"+value.ID, "/")
	default:
		return toJSON(value)
	}
}

// ownerTexts returns a list of owners as TYPE/ID.
func (a arguments) ownerTexts(name string) []string {
	owners := a.list(name)
	for i, id := range owners {
		owners[i] = "user/" + id
	}
	return owners
}

// user returns the owner user/id, or the zero Owner if id is "".
func user(id string) wire.Owner {
	if id == "" {
		return wire.Owner{}
	}
	return wire.Owner{Type: "user", ID: id}
}

func filterByColor(color string) object {
	switch color {
	case "":
		return object{}
	case "in-empty-list":
		return object{"color": object{"$in": []string{}}}
	}
	return object{"color": color}
}

// records returns the content of the file that an argument describes.
func (a arguments) records(name string) []byte {
	var lines []byte
	for _, item := range a.list(name) {
		owner, id, _ := strings.Cut(item, ":")
		record := object{"id": id, "content": "from " + name}
		if a.has("owner_field") {
			record[a["owner_field"]] = owner
		} else if owner != "" {
			record["owner"] = user(owner)
		}
		lines = append(lines, toJSON(record)+"\n"...)
	}
	return lines
}

func toJSON(value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err) // a mistake in a driver
	}
	return string(text)
}

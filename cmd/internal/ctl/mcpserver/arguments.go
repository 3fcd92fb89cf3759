package mcpserver

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/google/jsonschema-go/jsonschema"
)

// Models don't keep to a tool's schema. They send numbers and lists as strings, null for what they leave out, and the
// argument names of other tools. A validation error would cost a turn or lose a memory, so an argument is converted
// whenever its meaning is clear.

// synonyms has other names of arguments, in the form of argumentKey.
var synonyms = map[string][]string{
	"text":     {"content", "memory", "note", "fact", "information", "body"},
	"query":    {"q", "text", "question", "search", "keywords"},
	"tags":     {"tag", "labels"},
	"id":       {"memoryid", "ids"},
	"ids":      {"id", "memoryid", "memoryids"},
	"owners":   {"owner"},
	"limit":    {"k", "n", "topk", "count", "maxresults"},
	"since":    {"after", "from"},
	"until":    {"before", "to"},
	"filter":   {"where", "filters", "metadata"},
	"next":     {"cursor", "nextcursor"},
	"days":     {"ttldays", "expiresindays"},
	"metadata": {"meta"},
	"replaces": {"replacesid", "replacesids", "supersedes"},
	"history":  {"includehistory", "withhistory"},
}

// argumentKey ignores the case and the separators of a name, so that minRelevance is min_relevance.
func argumentKey(name string) string {
	return strings.NewReplacer("_", "", "-", "", " ", "").Replace(strings.ToLower(name))
}

// decodeArguments decodes the arguments of a tool call into the struct that schema describes. It returns the arguments
// that the tool doesn't know.
func decodeArguments(
	raw json.RawMessage, schema *jsonschema.Schema, into any,
) (ignored map[string]json.RawMessage, err error) {
	var given map[string]json.RawMessage
	if !isAbsent(raw) {
		// The whole object may come as a JSON string.
		if json.Unmarshal(unquoted(raw), &given) != nil {
			return nil, errors.New("the arguments must be a JSON object")
		}
	}
	known := slices.Sorted(maps.Keys(schema.Properties))
	maps.DeleteFunc(given, func(name string, value json.RawMessage) bool {
		key := argumentKey(name)
		isKnown := slices.ContainsFunc(known, func(own string) bool {
			return argumentKey(own) == key || slices.Contains(synonyms[own], key)
		})
		// An unknown argument is kept even if it is empty, because it may be a flag whose presence alone has a meaning.
		return string(value) == "null" || isKnown && isAbsent(value)
	})
	ignored = map[string]json.RawMessage{}
	converted := map[string]any{}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		key := argumentKey(name)
		i := slices.IndexFunc(known, func(own string) bool { return argumentKey(own) == key })
		if i < 0 {
			i = slices.IndexFunc(known, func(own string) bool {
				// A synonym never replaces the argument itself, or another synonym that came before it.
				unset := given[own] == nil && converted[own] == nil
				return unset && slices.Contains(synonyms[own], key)
			})
		}
		if i < 0 {
			ignored[name] = given[name]
			continue
		}
		value, err := convert(given[name], schema.Properties[known[i]].Type)
		if err != nil {
			return nil, fmt.Errorf("%s %w", name, err)
		}
		if value != nil {
			converted[known[i]] = value
		}
	}
	for _, name := range schema.Required {
		if converted[name] == nil {
			return nil, fmt.Errorf("%s is missing or empty; the arguments are %s", name, strings.Join(known, ", "))
		}
	}
	encoded, err := json.Marshal(converted)
	if err != nil {
		return nil, err
	}
	return ignored, json.Unmarshal(encoded, into)
}

// hasIDs reports whether arguments name any memory by its id.
func hasIDs(arguments map[string]json.RawMessage) bool {
	for name, value := range arguments {
		if key := argumentKey(name); key != "ids" && !slices.Contains(synonyms["ids"], key) {
			continue
		}
		converted, _ := convert(value, "array") // every value can be a list
		if ids, _ := converted.([]string); len(ids) > 0 {
			return true
		}
	}
	return false
}

// isAbsent reports whether a value is one that models send for an argument which they don't use.
func isAbsent(value json.RawMessage) bool {
	text := string(bytes.TrimSpace(value))
	return text == "" || text == "null" || text == `""`
}

// unquoted returns the content of a JSON string, or any other value as it is.
func unquoted(value json.RawMessage) []byte {
	var text string
	if json.Unmarshal(value, &text) != nil {
		return value
	}
	return []byte(text)
}

// convert converts a value to a type of JSON Schema. It returns nil for the words with which models write "no value".
func convert(value json.RawMessage, kind string) (any, error) {
	var items []json.RawMessage
	if kind == "string" {
		if json.Unmarshal(value, &items) == nil && len(items) == 1 { // ["a"] means "a"
			value = items[0]
		}
		return string(unquoted(value)), nil
	}
	text := bytes.TrimSpace(unquoted(value))
	if slices.Contains([]string{"", "null", "None"}, string(text)) {
		return nil, nil
	}
	switch kind {
	case "array":
		if json.Unmarshal(text, &items) != nil { // "a" means ["a"]
			return []string{string(text)}, nil
		}
		list := []string{}
		for _, item := range slices.DeleteFunc(items, isAbsent) {
			list = append(list, string(unquoted(item)))
		}
		return list, nil
	case "boolean":
		truth, err := strconv.ParseBool(string(text))
		if err != nil {
			return nil, fmt.Errorf("must be true or false, not %.40s", value)
		}
		return truth, nil
	case "object":
		var fields map[string]json.RawMessage
		if json.Unmarshal(text, &fields) != nil {
			return nil, errors.New(`must be a JSON object, such as {"project": "apollo"}`)
		}
		return fields, nil
	}
	number, err := strconv.ParseFloat(string(text), 64)
	if err != nil || math.IsNaN(number) || math.IsInf(number, 0) {
		return nil, fmt.Errorf("must be a number, not %.40s", value)
	}
	if kind == "integer" {
		// Rounding up keeps 0.5 from becoming 0, which means "not given". The bounds keep the conversion defined.
		return int(max(min(math.Ceil(number), math.MaxInt32), math.MinInt32)), nil
	}
	return number, nil
}

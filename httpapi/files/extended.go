package files

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"maps"
	"slices"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// An object with "id" and "snippets" is one document, even if it has keys that the HTTP API doesn't know. Examples are
// a line of an export to which a script has added a key, and the response to a GET. The further keys become metadata.

// strictly makes a decoder accept only the fields of the HTTP API.
var strictly = json.JoinOptions(json.RejectUnknownMembers(true), json.MatchCaseInsensitiveNames(true))

// vectorFields are the fields of wire.SnippetInput besides the text, as normalizeName returns them.
var vectorFields = []string{"vector", "vectorbase64", "model", "embeddedby", "embeddedfrom"}

// isOneDocument reports whether an object has an id and a list of snippets. It is always false if the user has named
// the text field (Options.Text), because then every object with that field becomes a document of its own.
func (in *input) isOneDocument(f fields) bool {
	return len(in.Text) == 0 && isID(f["id"]) && f["snippets"].json.Kind() == '['
}

// extendedRecord returns the record of an object for which isOneDocument is true. f holds the parsed fields of raw. It
// returns nil if "snippets" turns out not to hold the object's text. The caller then reads the object like any other
// record.
func (in *input) extendedRecord(raw jsontext.Value, f fields, givenID string, depth int) (*record, error) {
	var members map[string]jsontext.Value // unlike f, members preserves the texts byte for byte
	if err := json.Unmarshal(raw, &members); err != nil {
		return nil, notDocument(err)
	}
	var list []jsontext.Value
	if err := json.Unmarshal(members["snippets"], &list); err != nil {
		return nil, notDocument(err)
	}
	hasAPISnippets := json.Unmarshal(members["snippets"], new([]wire.SnippetInput), strictly) == nil
	isExport := hasAPISnippets && isScalar(f["created_at"])
	// In other programs' files, "snippets" may be mere excerpts, with the real text in another field. In an export of
	// snipdb the snippets are the text, even if somebody has added a text field such as "review".
	hasOtherText := in.findText(f, hasText)
	snippetsAreText := isExport || !hasOtherText
	if len(list) == 0 { // only an export has documents without any text
		snippetsAreText = isExport && !hasOtherText && len(f.prose(sentenceWords)) == 0
	}
	if !snippetsAreText {
		return nil, nil
	}
	snippets, err := in.extendedSnippets(list)
	if snippets == nil {
		return nil, err
	}
	delete(members, "snippets")
	doc := takeKnownMembers(members)
	for _, name := range []string{"owner", "expires_at"} {
		if _, isFlawed := members[name]; isFlawed && isExport { // as metadata, it would restrict nothing
			return nil, fmt.Errorf("its %s doesn't have the form of the HTTP API", name)
		}
	}
	doc.Snippets = snippets
	doc.ID = cmp.Or(doc.ID, f["id"].plain()) // the id may be a number
	delete(members, "id")
	timeKey := f.find([]string{"createdat"}, func(v value) bool { return v.isMeantAsTime("createdat") })
	if timeKey != "" && doc.CreatedAt == nil {
		in.Warn(fmt.Sprintf(`created_at is the time of the import, because the key %.60q beside "snippets" doesn't `+
			"have the form 2024-01-31T09:30:00Z", timeKey))
	}
	exported := isExport && depth == 0
	if exported && doc.SavedAt == nil && in.SavedAt != nil {
		doc.SavedAt = in.SavedAt(doc.ID, doc.Owner)
	}

	id, idErr := f.nameOf(in.ID, "--id", nil, isID)
	title, titleErr := f.nameOf(in.Title, "--title", nil, hasText)
	if err := cmp.Or(idErr, titleErr); err != nil {
		return nil, err
	}
	if id != "" {
		givenID = f[id].plain()
	}
	if givenID != "" && givenID != doc.ID {
		members["id"], _ = json.Marshal(doc.ID) // can't fail: the id was decoded from JSON
		doc.ID = givenID
	}
	if title != "" {
		doc.Title = cutTitle(f[title].plain())
	}
	if len(members) > 0 {
		in.Note(`keys beside "id" and "snippets" are stored as metadata, unless they have the form of the HTTP API`)
	}
	return &record{doc: &doc, exported: exported, nested: depth > 0}, in.addToMetadata(&doc, members)
}

// extendedSnippets returns the snippets of a list, or nil if an element isn't an object with a text.
func (in *input) extendedSnippets(list []jsontext.Value) ([]wire.SnippetInput, error) {
	snippets := make([]wire.SnippetInput, len(list))
	unknown := 0
	for i, raw := range list {
		if raw.Kind() != '{' {
			return nil, nil
		}
		if json.Unmarshal(raw, &snippets[i], strictly) == nil {
			continue
		}
		f, _ := jsonFields(raw) // can't fail: the enclosing object has been decoded
		text := f.find(textNames, func(value) bool { return true })
		if text == "" {
			return nil, nil
		}
		if err := json.Unmarshal(raw, &snippets[i], json.MatchCaseInsensitiveNames(true)); err != nil {
			return nil, fmt.Errorf("snippet %d: %w", i, notDocument(err))
		}
		snippets[i].Content = cmp.Or(snippets[i].Content, f[text].plain())
		for name := range f {
			if name != text && !slices.Contains(vectorFields, normalizeName(name)) {
				unknown++
			}
		}
	}
	in.LeaveOut("fields of snippets other than their texts and vectors", unknown)
	return snippets, nil
}

// takeKnownMembers builds a document from the members whose name and type match a field of the HTTP API, and deletes
// them from the map.
func takeKnownMembers(members map[string]jsontext.Value) (doc wire.DocumentInput) {
	// Without created_at, saved_at is another program's field.
	taken := map[string]bool{"snippets": true, "savedat": members["created_at"] == nil}
	// In reverse order, the API's own spelling "title" comes before "Title", and wins.
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(members))) {
		alone, err := json.Marshal(map[string]jsontext.Value{name: members[name]})
		extended := doc // decode into a copy, because a failed decoding may leave a field partly set
		if err == nil && !taken[normalizeName(name)] && json.Unmarshal(alone, &extended, strictly) == nil {
			doc = extended
			taken[normalizeName(name)] = true
			delete(members, name)
		}
	}
	return doc
}

// addToMetadata adds members to a document's metadata. If the metadata already has a member's name, the member gets the
// suffix "_2", or "_3" and so on.
func (in *input) addToMetadata(doc *wire.DocumentInput, members map[string]jsontext.Value) (err error) {
	if len(members) == 0 {
		return nil
	}
	metadata := map[string]jsontext.Value{}
	if len(doc.Metadata) > 0 && string(doc.Metadata) != "null" {
		if err := json.Unmarshal(doc.Metadata, &metadata); err != nil {
			return fmt.Errorf("its metadata must be an object: %w", notDocument(err))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		free := name
		for n := 2; metadata[free] != nil && !bytes.Equal(metadata[free], members[name]); n++ {
			free = fmt.Sprintf("%s_%d", name, n)
		}
		metadata[free] = members[name]
		if free != name {
			in.Note(fmt.Sprintf("the key %.60q is stored as %.60q, because the metadata has its name", name, free))
		}
	}
	doc.Metadata, err = json.Marshal(metadata, json.Deterministic(true))
	return err
}

package importer

import (
	"fmt"
	"maps"
	"slices"

	"github.com/go-json-experiment/json"

	"github.com/snipdb/snipdb/storage/snippet"
)

// The members of an object such as "metadata" are moved among a record's own fields, where keep renames those whose
// names are taken: "id" becomes "id_2". This file gives them their names back once the id, the title and the text have
// left. The other name stays too, because filters rely on it.

// take records a field that choose removes although it is a member of the metadata.
func (rec *record) take(name string, v value) {
	if rec.taken == nil {
		rec.taken = fields{}
	}
	if v.key == "" {
		v.key = name
	}
	rec.taken[name] = v
}

// restoreKeys adds the members of a record's metadata under their own names, and reports those that have another.
func (in *input) restoreKeys(rec *record, metadata map[string]any) {
	members := fields{}
	maps.Copy(members, rec.taken)
	for name, v := range rec.fields {
		if v.key != "" && v.key != name {
			members[name] = v
		}
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		v := members[name]
		_, isStored := metadata[name]
		if _, clashes := metadata[v.key]; clashes {
			if isStored && name != v.key {
				in.Note(fmt.Sprintf("the metadata key %.60q is stored as %.60q, because another field has its name",
					v.key, name))
			}
			continue
		}
		metadata[v.key] = v.text
		if v.json != nil {
			metadata[v.key] = v.json
		}
		raw, _ := json.Marshal(metadata) // fill reports an error
		switch {
		case len(raw) > snippet.MaxMetadataBytes && isStored:
			delete(metadata, v.key)
			in.Note(fmt.Sprintf("the metadata key %.60q is stored as %.60q, because both don't fit", v.key, name))
		case len(raw) > snippet.MaxMetadataBytes:
			delete(metadata, v.key)
			in.Note(fmt.Sprintf("the metadata key %.60q is stored only as the id, title or text, for its size", v.key))
		case isStored:
			in.Note(fmt.Sprintf("the metadata key %.60q is stored under that name, and also as %.60q", v.key, name))
		}
	}
}

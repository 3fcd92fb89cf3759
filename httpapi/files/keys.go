package files

import (
	"encoding/json/v2"
	"fmt"
	"maps"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// lift moves the members of an object such as "metadata" to a record's top level. If a member's name is taken there,
// fields.keep renames the member: "id" becomes "id_2". Once the fields with the id, the title and the text have been
// removed, the original name may be free again, and this file restores it. The member is also kept as "id_2", because
// existing filters rely on that name.

// take remembers a member of the metadata that choose removes from the fields, so that restoreKeys can put it back.
func (rec *record) take(name string, v value) {
	if rec.taken == nil {
		rec.taken = fields{}
	}
	if v.key == "" {
		v.key = name
	}
	rec.taken[name] = v
}

// restoreKeys adds the members that were renamed or removed back to metadata, under their original names. A note tells
// the user about each member that is stored under a different name.
func (in *input) restoreKeys(rec *record, metadata map[string]any) {
	members := fields{}
	maps.Copy(members, rec.taken)
	for name, v := range rec.fields {
		if v.key != "" && v.key != name {
			members[name] = v
		}
	}
	most := guessedMetadataBytes
	if len(members) > 0 && encodedBytes(metadata) > most { // it is large anyway
		most = snippet.MaxMetadataBytes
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
		tooLarge := encodedBytes(metadata) > most
		switch {
		case tooLarge && isStored:
			delete(metadata, v.key)
			in.Note(fmt.Sprintf("the metadata key %.60q is stored as %.60q, because both don't fit", v.key, name))
		case tooLarge:
			delete(metadata, v.key)
			in.Note(fmt.Sprintf("the metadata key %.60q is stored only as the id, title or text, for its size", v.key))
		case isStored:
			in.Note(fmt.Sprintf("the metadata key %.60q is stored under that name, and also as %.60q", v.key, name))
		}
	}
}

func encodedBytes(metadata map[string]any) int {
	raw, _ := json.Marshal(metadata) // fill reports the error, if there is one
	return len(raw)
}

package files

import (
	"bytes"
	"encoding/json"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// guessedMetadataBytes bounds what the importer puts into metadata by its own choice. Metadata may be larger, but every
// hit and every listing carries it, and a cluster that is being upgraded takes no more.
const guessedMetadataBytes = snippet.OldMetadataBytes

// SetMetadata sets a field of a document's metadata to a value that JSON can hold. Metadata that isn't an object is
// left unchanged, so that the node refuses it.
func SetMetadata(doc *wire.DocumentInput, field string, value any) {
	var metadata map[string]json.RawMessage
	if len(doc.Metadata) > 0 && json.Unmarshal(doc.Metadata, &metadata) != nil {
		return
	}
	if metadata == nil {
		metadata = map[string]json.RawMessage{}
	}
	metadata[field], _ = json.Marshal(value)
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false)
	if enc.Encode(metadata) == nil {
		doc.Metadata = bytes.TrimSpace(out.Bytes())
	}
}

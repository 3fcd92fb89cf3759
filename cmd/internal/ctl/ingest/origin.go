package ingest

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"iter"
	"path/filepath"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// originField is the metadata field in which a document says where it was imported from.
const originField = "_import"

// maxLines is the number of snippets up to which a document has their lines. Each hit carries all of them.
const maxLines = 1000

// origin is the value of originField. It is all that --sync knows of earlier imports, so any machine can continue them.
type origin struct {
	// Source is random. It is the same for the documents of one folder, also after the folder has moved.
	Source string `json:"source"`
	// Folder is the absolute path that was imported. Prefix and Owner are the values of --prefix and --owner.
	Folder string `json:"folder"`
	Prefix string `json:"prefix,omitempty"`
	Owner  string `json:"owner,omitempty"`
	// NamedOwner is set if the document's owner is from the file, rather than from --owner or the token.
	NamedOwner bool `json:"named_owner,omitempty"`
	// Vector is set if the document has its vector from the file.
	Vector bool `json:"vector,omitempty"`
	// File is the path below Folder.
	File string `json:"file"`
	// Hash is the file's hash if the file is one document, and otherwise the document's hash.
	Hash string `json:"hash"`
	// Snippets is how many the document should have. It has fewer if an import by appends broke off.
	Snippets int `json:"snippets"`
	// Lines has the line of the file at which each snippet begins, for showing hits: "1,14,30". It is a text because
	// indented JSON would take a line for each element of an array.
	Lines string `json:"lines,omitempty"`
	// Inode identifies the folder that is known to have had the file: see inodeOf. Earlier releases didn't write it.
	Inode *string `json:"inode,omitempty"`
	// Fields has a hash of the name of each metadata field that came from the file.
	Fields string `json:"fields,omitempty"`
	// Held marks a document that stays held back until its file is back. It is heldForOtherFolder,
	// heldForIncompleteCopy, or the subfolder that was replaced.
	Held string `json:"held,omitempty"`
}

// inode returns "" if it is not known.
func (o *origin) inode() string { return *cmp.Or(o.Inode, new("")) }

// newOrigin returns what the documents of an import of this folder or file have in common.
func newOrigin(name, prefix string, owner *wire.Owner) (origin, error) {
	folder, err := filepath.Abs(name)
	o := origin{Source: strings.ToLower(rand.Text()[:8]), Folder: strings.ToValidUTF8(folder, "?"), Prefix: prefix}
	o.Owner = display.Owner(owner)
	o.Inode = new(inodeOf(folder))
	return o, err
}

// originOf returns the origin of a stored document. Its Source is "" if it has none.
func originOf(doc *wire.Document) origin {
	var metadata map[string]json.RawMessage
	var o origin
	if json.Unmarshal(doc.Metadata, &metadata) != nil || json.Unmarshal(metadata[originField], &o) != nil {
		o = origin{} // a field of that name but another form may have been decoded in part
	}
	// Earlier releases didn't record the fields. If nobody has changed the document, all of them are from the file.
	if o.Inode == nil && doc.UpdatedAt.Equal(doc.CreatedAt.Time) {
		o.Fields = hashNames(doc.Metadata)
	}
	return o
}

// of returns the origin of an item.
func (o origin) of(item *importer.Item) origin {
	o.File = item.File
	o.Hash = item.Hash
	o.Snippets = len(item.Doc.Content) + len(item.Doc.Snippets)
	o.NamedOwner = item.Doc.Owner != nil
	o.Vector = ownDimension(item) > 0
	o.Fields = hashNames(item.Doc.Metadata)
	o.Lines = ""
	if len(item.Lines) <= maxLines {
		o.Lines = strings.ReplaceAll(strings.Trim(fmt.Sprint(item.Lines), "[]"), " ", ",")
	}
	if o.Hash == "" { // the file may have several documents
		raw, _ := json.Marshal(item.Doc) // an error comes again when the document is sent
		sum := sha256.Sum256(raw)
		o.Hash = hex.EncodeToString(sum[:16])
	}
	return o
}

// hasRoomForLines is false for large metadata, which the lines could take over the limit of a cluster that is being
// upgraded.
func hasRoomForLines(doc *wire.DocumentInput) bool {
	return len(doc.Metadata) <= snippet.OldMetadataBytes/2
}

// addTo adds the origin to a document's metadata.
func (o origin) addTo(doc *wire.DocumentInput) {
	if !hasRoomForLines(doc) {
		o.Lines = ""
	}
	importer.SetMetadata(doc, originField, o)
}

// mark adds the origin to the documents of a folder, so that a later --sync knows them. Exports stay unchanged.
func (o origin) mark(items iter.Seq[importer.Item]) iter.Seq[importer.Item] {
	return func(yield func(importer.Item) bool) {
		for item := range items {
			if item.Err == nil && !item.Exported {
				o.of(&item).addTo(&item.Doc)
			}
			if !yield(item) {
				return
			}
		}
	}
}

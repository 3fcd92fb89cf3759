package store

import (
	"bytes"
	"encoding/json"
	"iter"
	"maps"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Overlay is the metadata that the caller of an import gives to all documents.
type Overlay struct {
	fields map[string]json.RawMessage
	paths  pathTrie
	// CreatedAt dates all documents, unless it is zero. Note is a warning if the field created_at isn't a time.
	CreatedAt time.Time
	Note      string
}

// NewOverlay returns the overlay whose fields replace those of the same names in each document.
func NewOverlay(fields map[string]json.RawMessage) Overlay {
	o := Overlay{fields: fields, paths: newPathTrie(maps.Keys(fields))}
	if raw, ok := fields["created_at"]; ok {
		o.CreatedAt, o.Note = files.CreatedAtOf(raw)
	}
	return o
}

// Apply returns a document's metadata with the overlay's fields.
func (o Overlay) Apply(metadata json.RawMessage) json.RawMessage {
	if len(o.fields) == 0 {
		return metadata
	}
	var own map[string]json.RawMessage
	if len(metadata) > 0 && json.Unmarshal(metadata, &own) != nil {
		return metadata // the metadata isn't an object, so the document is refused
	}
	merged := map[string]json.RawMessage{}
	maps.Copy(merged, own)
	o.paths.deleteFrom(merged, trieRoot, 1)
	maps.Copy(merged, o.fields)
	// The caller's "format" wins like any other field, but hits must not lose their page or slide by that.
	if format := fileFormat(own); snippet.HasPaging(format) && fileFormat(merged) != format {
		merged[snippet.FileFormatField] = reencode(format)
	}
	return reencode(merged)
}

// fileFormat returns the format from which snippet.PagingOf will tell whether a document has pages, or "".
func fileFormat(metadata map[string]json.RawMessage) (format string) {
	value, isKept := metadata[snippet.FileFormatField]
	if !isKept {
		value = metadata["format"]
	}
	_ = json.Unmarshal(value, &format) // anything but a string names no format
	return format
}

// pathTrie is a trie of filter paths, split at their dots. It finds the paths that match a field in one pass over the
// field's name, however many paths there are. Its nodes are numbered, and it maps each edge to the node below it.
type pathTrie map[trieEdge]trieNode

type trieEdge struct {
	from int
	part string
}

type trieNode struct {
	number int
	// isEnd is set if a path ends at the node.
	isEnd bool
}

// trieRoot is the number of the root.
const trieRoot = 0

func newPathTrie(paths iter.Seq[string]) pathTrie {
	t := pathTrie{}
	for path := range paths {
		var edge trieEdge
		node := trieNode{number: trieRoot}
		for part := range strings.SplitSeq(path, ".") {
			edge = trieEdge{node.number, part}
			if _, exists := t[edge]; !exists {
				t[edge] = trieNode{number: len(t) + 1}
			}
			node = t[edge]
		}
		t[edge] = trieNode{number: node.number, isEnd: true}
	}
	return t
}

// follow walks from a node along a field's name, and stops early where a path ends. found is false if the name leaves
// the trie.
func (t pathTrie) follow(from int, name string) (node trieNode, found bool) {
	for part := range strings.SplitSeq(name, ".") {
		node, found = t[trieEdge{from, part}]
		if !found || node.isEnd {
			break
		}
		from = node.number
	}
	return node, found
}

// deleteFrom deletes the fields at or below the paths in both spellings, {"a.b": 1} and {"a": {"b": 1}}. Otherwise a
// filter could find the file's value in place of the caller's. The object lies at the node from, and is nested depth
// objects deep.
func (t pathTrie) deleteFrom(object map[string]json.RawMessage, from, depth int) {
	for name, value := range object {
		node, found := t.follow(from, name)
		switch {
		case !found:
		case node.isEnd:
			delete(object, name)
		case depth <= snippet.MaxMetadataDepth: // deeper metadata is refused anyway, and each level decodes it again
			object[name] = t.without(value, node.number, depth+1)
		}
	}
}

// without applies deleteFrom to an object or, as a filter's path does, to the objects in a list.
func (t pathTrie) without(value json.RawMessage, from, depth int) json.RawMessage {
	var object map[string]json.RawMessage
	if json.Unmarshal(value, &object) == nil {
		t.deleteFrom(object, from, depth)
		return reencode(object)
	}
	var list []json.RawMessage
	if json.Unmarshal(value, &list) != nil {
		return value
	}
	for i, element := range list {
		if bytes.HasPrefix(element, []byte("{")) {
			list[i] = t.without(element, from, depth)
		}
	}
	return reencode(list)
}

// reencode encodes a value that was decoded from JSON, which can't fail.
func reencode(value any) json.RawMessage {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value)
	return out.Bytes()
}

package files

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// These bound one group of snippets. Smaller writes hold up others less, and a server of the first release takes no
// more than 512 KiB. A quarter of that is left for what the estimate in Divide misses.
const (
	maxChunkBytes = 384 << 10
	maxChunkCount = snippet.MaxBatch
	// snippetOverhead is the size of a snippet in addition to its text and vector.
	snippetOverhead = 64
)

// Document is a document with its first snippets, and then the rest, in groups that fit into one log entry each. A
// document with a rest needs a request of its own.
type Document struct {
	Number int
	First  wire.DocumentInput
	Rest   [][]wire.SnippetInput
	// Snippets and Bytes are the size of the whole document.
	Snippets int
	Bytes    int64
	// These are as in Item.
	Exported bool
	Path     string
	Lines    []int
	// HasNoText is set for a record that has failed with ErrNoText.
	HasNoText bool
}

// Whole returns the document with all of its snippets.
func (d *Document) Whole() wire.DocumentInput {
	whole := d.First
	if len(d.Rest) > 0 {
		whole.Snippets = slices.Concat(append([][]wire.SnippetInput{whole.Snippets}, d.Rest...)...)
	}
	return whole
}

// continuation matches what is appended to the id of a text for the documents in which it is continued.
var continuation = regexp.MustCompile(`^(:\d+)?(#\d+)?$`)

// IsContinuedIn reports whether the document with an id continues this one, whose text is too long for one document.
//
// Such documents can't be written atomically, so write them last to first. A longer version of a text grows at its end.
// A quota then refuses it before the stored beginning is replaced, and the documents that were created can be deleted.
func (d *Document) IsContinuedIn(id string) bool {
	suffix, ok := strings.CutPrefix(id, d.First.ID)
	// A text is continued after MaxSnippets snippets, or where readText cuts it: in the second half of MaxTextFile.
	full := len(d.Rest) > 0 && (d.Snippets >= snippet.MaxSnippets || d.Bytes >= limit.MaxTextFile/2)
	return full && ok && suffix != "" && continuation.MatchString(suffix)
}

// Divide returns the item's document, or why it can't be imported. It turns the shorthand Content into Snippets.
func (i Item) Divide() (Document, error) {
	doc := i.Doc
	if i.Err != nil {
		return Document{}, i.Err
	}
	if n := len(doc.Metadata); n > snippet.MaxMetadataBytes {
		return Document{}, fmt.Errorf("the metadata has %d bytes; at most %d", n, snippet.MaxMetadataBytes)
	}
	for _, text := range doc.Content {
		doc.Snippets = append(doc.Snippets, wire.SnippetInput{Content: text})
	}
	doc.Content = nil
	if n := len(doc.Snippets); n > snippet.MaxSnippets {
		return Document{}, fmt.Errorf("the document has %d snippets; at most %d", n, snippet.MaxSnippets)
	}
	size := len(doc.ID) + len(doc.Title) + len(doc.Metadata)
	if doc.Owner != nil {
		size += len(doc.Owner.Type) + len(doc.Owner.ID)
	}
	out := Document{Number: i.Number, Snippets: len(doc.Snippets), Bytes: int64(size), Exported: i.Exported}
	out.Path = i.Path
	out.Lines = i.Lines
	var groups [][]wire.SnippetInput
	begin := 0
	for at, s := range doc.Snippets {
		if len(s.Content) > snippet.MaxContentBytes {
			return out, fmt.Errorf("snippet %d has %d bytes; at most %d", at, len(s.Content), snippet.MaxContentBytes)
		}
		n := snippetOverhead + len(s.Content) + len(s.Model) + 4*len(s.Vector) + len(s.VectorBase64)*3/4
		isFull := size+n > maxChunkBytes || at-begin == maxChunkCount
		if isFull && at > begin {
			groups = append(groups, doc.Snippets[begin:at:at])
			begin = at
			size = len(doc.ID)
		}
		size += n
		out.Bytes += int64(n)
	}
	groups = append(groups, doc.Snippets[begin:])
	out.First = doc
	out.First.Snippets = groups[0]
	out.Rest = groups[1:]
	return out, nil
}

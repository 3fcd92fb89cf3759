package qdrant

import (
	"bytes"
	"context"
	"encoding/json/jsontext"
	"maps"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// An edit sends as little of a point as it can, so that many points fit into one atomic command. A payload is changed
// by a merge patch (RFC 7396). Only what that can't express takes a put of the whole document.

// overhead returns an upper bound of what an operation or its result needs besides payload, text and vector.
func overhead(collection, id string, owner snippet.Owner) int {
	const framing = 192 // also revisions, times, and the routing hint
	// The owner may be in the document's key, and in the document or the condition.
	return framing + len(collection) + len(id) + 2*(len(owner.Type)+len(owner.ID))
}

// putEdit returns the edit that stores a document. With removeVector, a document without a vector loses the stored one.
func putEdit(collection, id string, owner snippet.Owner, d *wire.DocumentInput, removeVector bool) edit {
	const perSnippet = 48 // its hash and framing
	e := edit{bytes: overhead(collection, id, owner) + len(d.Title) + len(d.Metadata)}
	for _, s := range d.Snippets {
		e.bytes += perSnippet + len(s.Content) + len(s.Model) + 4*len(s.Vector)
	}
	put := func(d *wire.DocumentInput) {
		op := wire.Operation{Op: wire.OpPutDoc, ID: id, Doc: d}
		e.operations = append(e.operations, write.OperationBody{Operation: op})
	}
	if removeVector && d.Snippets[0].Vector == nil {
		// A put keeps the vector of a text that stays the same, so an earlier one removes the text.
		put(&wire.DocumentInput{Owner: d.Owner})
		e.bytes += overhead(collection, id, owner)
	}
	put(d)
	return e
}

// editOf returns the edit that is one operation on a point. dataBytes is the size of its data or of the resulting
// payload, whichever is larger.
func (r *reader) editOf(p *point, op write.OperationBody, dataBytes int) edit {
	op.ID = p.id.document
	op.Owner = jsonbody.Owner(p.document.Owner) // with shards, the owner says where the document is
	size := overhead(r.coll.Name, op.ID, p.document.Owner) + len(p.document.Title) + dataBytes
	return edit{operations: []write.OperationBody{op}, bytes: size}
}

// patchEdit returns the edit that applies a merge patch. payloadBytes bounds the size of the resulting payload.
func (r *reader) patchEdit(p *point, patch []byte, payloadBytes int) edit {
	op := wire.Operation{Op: wire.OpPatchDoc, Patch: &wire.DocumentPatch{Metadata: patch}}
	return r.editOf(p, write.OperationBody{Operation: op}, max(len(patch), payloadBytes))
}

// payloadEdit returns the edit that gives a point another payload.
func (r *reader) payloadEdit(ctx context.Context, p *point, payload []byte) (edit, error) {
	metadata, err := checkPayload("payload of point "+p.id.String(), payload)
	if err != nil {
		return edit{}, err
	}
	oldText := textIn(p.payload)
	newText := textIn(metadata)
	patch, expressible := appendMergePatch(nil, p.payload, jsontext.Value(jsonbody.Metadata(metadata)))
	// A patch also names the keys that it removes. So it may be too large where the payload itself isn't.
	if expressible && len(patch) <= snippet.OldMetadataBytes && oldText == newText {
		return r.patchEdit(p, patch, len(metadata)), nil
	}
	// A put keeps the vector of a text that stays the same.
	d, err := r.wholeDocument(ctx, p, oldText != newText)
	if err != nil {
		return edit{}, err
	}
	d.Metadata = metadata
	// A text that didn't come from the payload was written through snipdb's own routes, and stays.
	if first := &d.Snippets[0]; first.Content == oldText {
		first.Content = newText
	}
	return putEdit(r.coll.Name, p.id.document, p.document.Owner, d, false), nil
}

// vectorEdit returns the edit that gives a point another vector, or none if vector is nil.
func (r *reader) vectorEdit(ctx context.Context, p *point, vector wire.Floats) (edit, error) {
	if vector != nil && p.document.SnippetCount > 0 {
		op := write.OperationBody{
			Op:         wire.OpPutEmbeddings,
			Embeddings: []write.EmbeddingBody{{Index: new(0), Vector: vector}},
		}
		e := r.editOf(p, op, max(4*len(vector), len(p.payload)))
		e.blind = true
		return e, nil
	}
	d, err := r.wholeDocument(ctx, p, true)
	if err != nil {
		return edit{}, err
	}
	d.Snippets[0].Vector = vector
	d.Snippets[0].Model = "" // it named the model of the old vector
	return putEdit(r.coll.Name, p.id.document, p.document.Owner, d, true), nil
}

// wholeDocument returns a point's document as the input of a put, with at least one snippet.
func (r *reader) wholeDocument(ctx context.Context, p *point, withVectors bool) (*wire.DocumentInput, error) {
	old := p.document
	d := &wire.DocumentInput{Owner: jsonbody.Owner(old.Owner), Title: old.Title, Metadata: old.Metadata}
	if old.ExpiresMs != 0 {
		d.ExpiresAt = new(jsonbody.Time(old.ExpiresMs))
	}
	snippets, err := r.view.Snippets(ctx, r.coll.ID, old, 0, max(old.SnippetCount, 1), withVectors)
	if err != nil {
		return nil, err
	}
	for _, s := range snippets {
		in := wire.SnippetInput{Content: s.Content}
		if withVectors && s.Embedded && !s.ByEmbedder { // an embedder's vector stays while its text does
			in.Vector = s.Vector.Floats()
			in.Model = s.Model
		}
		d.Snippets = append(d.Snippets, in)
	}
	if len(d.Snippets) == 0 {
		d.Snippets = []wire.SnippetInput{{Content: noText}}
	}
	return d, nil
}

// appendMergePatch appends the merge patch that turns one canonical value into another, which is an object. expressible
// is false if the patch would have to set a member to null, because null means removal there.
func appendMergePatch(b []byte, from, to jsontext.Value) (patch []byte, expressible bool) {
	left := maps.Collect(members(from)) // the old members that the new value lacks
	appendName := func(name string) { b = append(jsonbody.AppendText(appendComma(b), name), ':') }
	b = append(b, '{')
	for name, wanted := range members(to) {
		old := left[name]
		delete(left, name)
		switch {
		case bytes.Equal(old, wanted):
		case wanted.Kind() == 'n':
			return nil, false
		case wanted.Kind() == '{':
			appendName(name)
			if b, expressible = appendMergePatch(b, old, wanted); !expressible {
				return nil, false
			}
		default:
			appendName(name)
			b = append(b, wanted...)
		}
	}
	for name := range left {
		appendName(name)
		b = append(b, "null"...)
	}
	return append(b, '}'), true
}

// isPlainPatch reports whether a merge patch sets and removes top-level keys as Qdrant does, whatever the payload is.
// It must have no object, which would be merged, and must leave the point's text alone. Nor may a key have a dot, which
// checkPayload has to compare with the nested keys.
func isPlainPatch(patch jsontext.Value) bool {
	for name, v := range members(patch) {
		holdsText := slices.Contains(textKeys, name) || name == nodeKey
		if holdsText || strings.Contains(name, ".") || hasObject(v) {
			return false
		}
	}
	return true
}

func hasObject(v jsontext.Value) bool {
	return v.Kind() == '{' || hasElement(v, hasObject)
}

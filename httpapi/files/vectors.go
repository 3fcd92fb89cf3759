package files

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/postgres"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file finds the vector of a record. A vector is either a JSON list, or a string such as "[1,2]", which pgvector
// writes. The two are treated differently if the file's vectors don't fit the collection. A list is sent anyway, and
// the node refuses the document. A string is left out, and the document is stored without it: released versions import
// such a table into any collection, and that must keep working.

// shortVectorName matches column names that abbreviate "vector" or "embedding", such as "title_vec".
var shortVectorName = regexp.MustCompile(`(?i)(^|_)(vec|emb|embed)($|_)`)

// embeddingName matches field names that can only mean an embedding. It doesn't match "speed_vector" or "embed_size".
var embeddingName = regexp.MustCompile(`(?i)^(vector|vec|emb|embed)s?$|embeddings?$`)

// minEmbeddingDimension is how many numbers a field with an ambiguous name, such as "speed_vector", needs to count as
// an embedding. Fewer numbers may be coordinates or a colour.
const minEmbeddingDimension = 8

// sparseVector matches pgvector's sparsevec: {1:0.5,7:2}/100.
var sparseVector = regexp.MustCompile(`^\{\d+:[-+\d.e,:]+\}/\d+$`)

// minUnnamedDimension applies to fields that aren't named like a vector. If such a field has at least this many
// numbers, a note suggests --vector.
const minUnnamedDimension = 32

// otherVectors is the label in Source.LeftOut for vectors that are dropped because the user has named another field.
const otherVectors = "vectors of other fields"

const noVector = "a value of %.60q is no vector, and stays metadata"

func parseVector(text string) wire.Floats { return postgres.Vector(text, snippet.MaxDimension) }

func isVectorName(name string) bool {
	name = normalizeName(name)
	return strings.Contains(name, "vector") || strings.Contains(name, "embedding")
}

// isEmbeddingList reports whether a list of numbers in the named field can only be an embedding.
func isEmbeddingList(name string) bool { return isVectorName(name) && embeddingName.MatchString(name) }

// minDimension returns how many numbers a string in the named field needs to count as a vector. It returns 0 if the
// name doesn't suggest a vector.
func (o *Options) minDimension(name string) int {
	switch {
	case o.Vector != "" && normalizeName(name) == normalizeName(o.Vector):
		return 2
	case !isVectorName(name) && !shortVectorName.MatchString(name), o.isRaw(name):
		return 0
	case embeddingName.MatchString(name):
		return 2
	}
	return minEmbeddingDimension
}

// usesNamedVector reports whether Options.Vector applies to a record. When a single file is imported, it always does.
// In a folder or an archive, which may hold different tables, it applies only to records that have the field.
func (in *input) usesNamedVector(rec *record) bool {
	if in.Vector == "" {
		return false
	}
	_, _, err := rec.lookUp(in.Vector, "--vector")
	return err == nil || in.single
}

// chooseVector moves the record's vector from its fields to rec.vector, if the vector is written as a string or the
// user has named its field. listVector handles the other vectors, which are JSON lists.
func (in *input) chooseVector(rec *record) error {
	f := rec.fields
	rec.namedVector = in.usesNamedVector(rec)
	if in.Vector != "" && !rec.namedVector {
		in.Note(fmt.Sprintf("a record has no field %.60q for --vector, so the usual names are tried", in.Vector))
	}
	hasEmbeddingString := f.find([]string{"embedding", "vector"}, func(v value) bool {
		return !v.inner && strings.HasPrefix(v.text, "[")
	}) != ""
	if !rec.namedVector && !hasEmbeddingString && rec.hasListVector() {
		return nil
	}
	vectors := in.stringVectors(rec)
	name, err := in.vectorField(rec, vectors)
	if err != nil {
		return err
	}
	for other, vector := range vectors {
		switch {
		case vector == nil:
		case other == name:
			rec.fields.remove(name)
		case in.DropVectors:
			in.LeaveOut("vectors", 1)
			delete(f, other)
		case rec.namedVector:
			in.LeaveOut(otherVectors, 1)
			delete(f, other)
		default:
			in.Note(fmt.Sprintf("the field %.60q is one of several vectors, and stays metadata; "+
				"name one with --vector to leave the others out", other))
		}
	}
	if name == "" {
		return nil
	}
	vector := vectors[name]
	if vector == nil {
		rec.nullVector = !in.DropVectors
		return nil
	}
	rec.typed = true
	why := in.whyNoVectors(in.usualDimension(name, len(vector)), rec.namedVector)
	if why == "" && snippet.VectorOf(vector).Validate() != nil {
		why = "all their numbers are zero"
		rec.nullVector = true // a zero vector is a placeholder, and must not decide the collection's dimension
	}
	if why != "" {
		in.LeaveOut("vectors", 1)
		in.columns.add(name, "left out")
		in.Note(fmt.Sprintf("the vectors in %.60q are left out, and the collection's embedder, if it has one, "+
			"embeds the texts: %s", name, why))
		return nil
	}
	if err := in.checkDimension(name, len(vector)); err != nil {
		return err
	}
	rec.vector = vector
	in.columns.add(name, fmt.Sprintf("vector of %d dimensions", len(vector)))
	return nil
}

// stringVectors returns the record's vectors that are written as strings, by field name. A vector field that is null
// maps to nil.
func (in *input) stringVectors(rec *record) map[string]wire.Floats {
	vectors := map[string]wire.Floats{}
	for _, name := range rec.vectorColumns {
		if _, filled := rec.fields[name]; !filled {
			vectors[name] = nil
		}
	}
	for name, v := range rec.fields {
		vector := parseVector(v.text)
		minDimension := 0
		if len(vector) > 1 || v.empty { // skip the check of the name unless the value is a vector or null
			minDimension = in.minDimension(name)
		}
		hasVectorName := minDimension > 0
		switch {
		case v.inner: // metadata that only looks like a vector
		case hasVectorName && len(vector) >= minDimension && !v.isText:
			vectors[name] = vector
		case hasVectorName && v.empty && (endsLikeVector(name) || in.columns.hasVector(name)):
			vectors[name] = nil
		case rec.namedVector && normalizeName(name) == normalizeName(in.Vector): // vectorField takes or refuses it
		case hasVectorName && !v.empty, len(vector) >= minUnnamedDimension && !in.isRaw(name):
			in.Note(fmt.Sprintf("the field %.60q stays metadata; if it is the vector, name it with --vector", name))
		case strings.HasPrefix(v.text, "{") && sparseVector.MatchString(v.text):
			in.Note(fmt.Sprintf("the field %.60q has sparse vectors, which can't be searched, and stay metadata", name))
		case slices.Contains(rec.vectorColumns, name), in.columns.hasVector(name):
			in.Note(fmt.Sprintf(noVector, name))
		}
	}
	return vectors
}

var vectorSuffix = regexp.MustCompile(`(?i)(vector|embedding|vec|emb|embed)s?$`)

// endsLikeVector reports whether a field's name ends in a word for a vector, as "title_embedding" does and
// "embedding_model" doesn't. It is used when the value is null, so that only the name can decide.
func endsLikeVector(name string) bool { return vectorSuffix.MatchString(name) }

// vectorField returns the name of the field that holds the text's vector, or "". If the user has named the field, it
// also parses the value and adds it to vectors.
func (in *input) vectorField(rec *record, vectors map[string]wire.Floats) (string, error) {
	if !rec.namedVector {
		names := slices.Sorted(maps.Keys(vectors))
		if len(names) > 1 { // prefer a plain name such as "embedding" to one such as "title_embedding"
			names = slices.DeleteFunc(names, func(name string) bool { return !isRole(name) })
		}
		if len(names) != 1 {
			return "", nil
		}
		return names[0], nil
	}
	name, v, err := rec.lookUp(in.Vector, "--vector")
	if err != nil {
		return "", err
	}
	if vectors[name] == nil {
		vectors[name] = parseVector(cmp.Or(v.text, string(v.json)))
	}
	if vectors[name] == nil && !v.empty {
		return "", fmt.Errorf("the field %q for --vector is no list of up to %d numbers, such as [0.1,0.2]",
			in.Vector, snippet.MaxDimension)
	}
	return name, nil
}

const keepVectorsAdvice = `to keep them, import into a new collection: snipctl collection create NAME --embedder ""`

// whyNoVectors returns the reason for leaving out this file's vectors that are written as strings, or "" if they can be
// stored.
func (in *input) whyNoVectors(dimension int, named bool) string {
	switch {
	case in.DropVectors:
		return "the import was told to drop vectors"
	case in.Dimension < 0:
		return "the new collection has begun with a text without a vector; " + keepVectorsAdvice
	case in.Dimension != 0 && in.Dimension != dimension:
		return fmt.Sprintf("they have %d dimensions, and the collection has %d; %s",
			dimension, in.Dimension, keepVectorsAdvice)
	case in.IsEmbedded && !named:
		return "it has done so for this file before; name the field with --vector to store them instead"
	}
	return ""
}

// settleDimension sets f.Dimension, if it is still 0, to the dimension that the collection will have once the item is
// stored.
func (f *files) settleDimension(item *Item) {
	switch {
	case f.Dimension != 0, item.Err != nil, item.NullVector:
	case len(item.Doc.Snippets) > 0 && item.Doc.Snippets[0].Vector != nil:
		f.Dimension = len(item.Doc.Snippets[0].Vector)
	default:
		f.Dimension = f.DefaultDimension
	}
}

// hasListVector reports whether listVector may find a vector in the record. It is false for a table's row, in which
// lists count as metadata.
func (rec *record) hasListVector() bool {
	for name, v := range rec.fields {
		if rec.columns == nil && mayBeVector(name, v) && len(listsIn(v)) > 0 {
			return true
		}
	}
	return false
}

// mayBeVector reports whether a field has the name of a vector, and is a list or object that isn't empty.
func mayBeVector(name string, v value) bool {
	return v.text == "" && !v.empty && len(v.json) > len("[]") && isVectorName(name)
}

// listsIn returns the value itself if it is a list. For an object of named vectors, it returns the members that are
// lists.
func listsIn(v value) (lists []jsontext.Value) {
	if v.json.Kind() == '[' {
		return []jsontext.Value{v.json}
	}
	var named map[string]jsontext.Value
	if json.Unmarshal(v.json, &named) != nil || named["indices"] != nil { // "indices" marks a sparse vector
		return nil
	}
	for _, one := range named {
		if one.Kind() == '[' {
			lists = append(lists, one)
		}
	}
	return lists
}

// listVector finds the record's vector among its JSON lists, removes that field, and returns the vector. If there are
// several vectors, it can't tell which belongs to the text, so it leaves them as metadata and returns nil. With
// DropVectors, it removes them all.
func (in *input) listVector(rec *record) (vector wire.Floats, err error) {
	f := rec.fields
	var found []string
	for name, v := range f {
		if !mayBeVector(name, v) {
			continue
		}
		for _, list := range listsIn(v) {
			var floats wire.Floats
			if floats.UnmarshalJSON(list) == nil && len(floats) > 1 { // json.Unmarshal would validate the list again
				found = append(found, name)
				vector = floats
			}
		}
		if !slices.Contains(found, name) && endsLikeVector(name) {
			in.Note(fmt.Sprintf(noVector, name))
		}
	}
	if rec.parsedList != nil {
		vector = rec.parsedList
	}
	switch {
	case in.DropVectors:
		in.LeaveOut("vectors", len(found))
		vector = nil
	case rec.namedVector:
		in.LeaveOut(otherVectors, len(found))
		vector = nil
	case rec.vector != nil: // the vector came from a string, so the lists are metadata
		return nil, nil
	case len(found) > 1:
		in.Note("a record has several vectors, which stay metadata; name one with --vector to leave the others out")
		return nil, nil
	case len(found) == 1:
		err = in.checkDimension(found[0], len(vector))
	}
	for _, name := range found {
		delete(f, name)
	}
	return vector, err
}

// dropVectors removes the vectors from snippets that have the form of the HTTP API, as in an export.
func (in *input) dropVectors(snippets []wire.SnippetInput) {
	for i, s := range snippets {
		if len(s.Vector) > 0 || s.VectorBase64 != "" {
			in.LeaveOut("vectors", 1)
			snippets[i] = wire.SnippetInput{Content: s.Content}
		}
	}
}

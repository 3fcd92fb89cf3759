package importer

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/snipdb/snipdb/httpapi/importer/internal/postgres"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file finds the vector of a record. A list of JSON is always sent, and a collection with another dimension
// refuses its document. A string, as pgvector writes it, is left out instead: released versions import such a table
// into any collection, and that must keep working.

// shortVectorName matches the abbreviations that tables use.
var shortVectorName = regexp.MustCompile(`(?i)(^|_)(vec|emb|embed)($|_)`)

// embeddingName matches the names that mean nothing but an embedding, unlike "speed_vector" and "embed_size".
var embeddingName = regexp.MustCompile(`(?i)^(vector|vec|emb|embed)s?$|embeddings?$`)

// minEmbeddingDimension is how many numbers it takes under a less clear name. Fewer may be coordinates or a colour.
const minEmbeddingDimension = 8

// sparseVector matches pgvector's sparsevec: {1:0.5,7:2}/100.
var sparseVector = regexp.MustCompile(`^\{\d+:[-+\d.e,:]+\}/\d+$`)

// minUnnamedDimension is how many numbers make a field with another name worth a note.
const minUnnamedDimension = 32

// otherVectors names in Source.LeftOut the vectors beside the one that the user has named.
const otherVectors = "vectors of other fields"

func parseVector(text string) wire.Floats { return postgres.Vector(text, snippet.MaxDimension) }

func isVectorName(name string) bool {
	name = normalizeName(name)
	return strings.Contains(name, "vector") || strings.Contains(name, "embedding")
}

// minDimension returns how many numbers make a string in this field a vector, or 0 if its name isn't that of one.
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

// usesNamedVector reports whether Options.Vector applies to a record. A folder may have other tables too.
func (in *input) usesNamedVector(rec *record) bool {
	if in.Vector == "" {
		return false
	}
	_, _, err := rec.lookUp(in.Vector, "--vector")
	return err == nil || in.single
}

// chooseVector takes a vector that is a string, or that the user has named, out of the fields. It leaves lists to
// listVector.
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
	why := in.whyNoVectors(len(vector), rec.namedVector)
	if why == "" && snippet.VectorOf(vector).Validate() != nil {
		why = "all their numbers are zero"
		rec.nullVector = true // it is a placeholder, and must not decide the collection's dimension
	}
	if why != "" {
		in.LeaveOut("vectors", 1)
		in.columns.add(name, "left out")
		in.Note(fmt.Sprintf("the vectors in %.60q are left out, and the collection's embedder, if it has one, "+
			"embeds the texts: %s", name, why))
		return nil
	}
	rec.vector = vector
	in.columns.add(name, fmt.Sprintf("vector of %d dimensions", len(vector)))
	return nil
}

// stringVectors returns the vectors that a record has as strings, by field. It has nil for a vector that is null.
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
		if len(vector) > 1 || v.empty { // most fields are neither, and their names needn't be examined
			minDimension = in.minDimension(name)
		}
		hasVectorName := minDimension > 0
		switch {
		case v.inner: // metadata that only looks like a vector
		case hasVectorName && len(vector) >= minDimension && !v.isText:
			vectors[name] = vector
		case hasVectorName && v.empty && (endsLikeVector(name) || in.columns.hasVector(name)):
			vectors[name] = nil
		case hasVectorName && !v.empty, len(vector) >= minUnnamedDimension && !in.isRaw(name):
			in.Note(fmt.Sprintf("the field %.60q stays metadata; if it is the vector, name it with --vector", name))
		case strings.HasPrefix(v.text, "{") && sparseVector.MatchString(v.text):
			in.Note(fmt.Sprintf("the field %.60q has sparse vectors, which can't be searched, and stay metadata", name))
		case slices.Contains(rec.vectorColumns, name), in.columns.hasVector(name):
			in.Note(fmt.Sprintf("a value of %.60q is no vector, and stays metadata", name))
		}
	}
	return vectors
}

var vectorSuffix = regexp.MustCompile(`(?i)(vector|embedding|vec|emb|embed)s?$`)

// endsLikeVector tells "title_embedding" from "embedding_model", for a field whose value is null.
func endsLikeVector(name string) bool { return vectorSuffix.MatchString(name) }

// vectorField returns the field with the vector of the text, or "". It adds the one that the user names to vectors.
func (in *input) vectorField(rec *record, vectors map[string]wire.Floats) (string, error) {
	if !rec.namedVector {
		names := slices.Sorted(maps.Keys(vectors))
		if len(names) > 1 { // "embedding" belongs to the text rather than "title_embedding"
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

// whyNoVectors returns why the strings of this file are not stored as vectors; "" if they are.
func (in *input) whyNoVectors(dimension int, named bool) string {
	switch {
	case in.DropVectors:
		return "the import was told to drop vectors"
	case in.Dimension < 0:
		return "the new collection has begun with a text without a vector; " + keepVectorsAdvice
	case in.Dimension != 0 && in.Dimension != dimension:
		return fmt.Sprintf("they have %d dimensions, and the collection has %d; %s",
			dimension, in.Dimension, keepVectorsAdvice)
	case in.embedded && !named:
		return "it has done so for this file before; name the field with --vector to store them instead"
	}
	return ""
}

// settleDimension predicts the dimension that a document gives a collection which has none yet.
func (f *files) settleDimension(item *Item) {
	switch {
	case f.Dimension != 0, item.Err != nil, item.NullVector:
	case len(item.Doc.Snippets) > 0 && item.Doc.Snippets[0].Vector != nil:
		f.Dimension = len(item.Doc.Snippets[0].Vector)
	default:
		f.Dimension = f.DefaultDimension
	}
}

// hasListVector reports whether listVector may find a vector. The lists in the cells of a table are only metadata.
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

// listsIn returns a value that is a list, or else the lists in an object of named vectors.
func listsIn(v value) (lists []jsontext.Value) {
	if v.json.Kind() == '[' {
		return []jsontext.Value{v.json}
	}
	var named map[string]jsontext.Value
	if json.Unmarshal(v.json, &named) != nil || named["indices"] != nil { // a sparse one
		return nil
	}
	for _, one := range named {
		if one.Kind() == '[' {
			lists = append(lists, one)
		}
	}
	return lists
}

// listVector removes a vector that is a list from the fields and returns it. If there are several, it returns nil and
// leaves them, because it can't tell which belongs to the text. With DropVectors, it removes them all.
func (in *input) listVector(rec *record) (vector wire.Floats) {
	f := rec.fields
	var found []string
	for name, v := range f {
		if !mayBeVector(name, v) {
			continue
		}
		for _, list := range listsIn(v) {
			var floats wire.Floats
			if json.Unmarshal(list, &floats) == nil && len(floats) > 1 {
				found = append(found, name)
				vector = floats
			}
		}
	}
	switch {
	case in.DropVectors:
		in.LeaveOut("vectors", len(found))
		vector = nil
	case rec.namedVector:
		in.LeaveOut(otherVectors, len(found))
		vector = nil
	case rec.vector != nil: // the vector came from a string, so the lists are metadata
		return nil
	case len(found) > 1:
		in.Note("a record has several vectors, which stay metadata; name one with --vector to leave the others out")
		return nil
	}
	for _, name := range found {
		delete(f, name)
	}
	return vector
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

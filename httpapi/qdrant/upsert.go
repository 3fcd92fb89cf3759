package qdrant

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// textKeys are the keys under which applications keep a point's text. The first that has one is the snippet's text.
var textKeys = []string{"text", "page_content", "content", "data", "document", "codeChunk"}

// nodeKey is the key under which LlamaIndex keeps its node, with the text, as JSON in a string.
const nodeKey = "_node_content"

// noText is the text of a point without one. A snippet can't be empty, and no search matches this.
const noText = "-"

type pointInput struct {
	ID      pointID        `json:"id"`
	Vector  vectorInput    `json:"vector"`
	Vectors vectorInput    `json:"vectors"` // another name of vector
	Payload jsontext.Value `json:"payload"`
}

// vectorInput is a point's vectors by name, without the sparse vector that is dropped. A bare vector has the name "".
type vectorInput map[string]wire.Floats

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (v *vectorInput) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	raw, err := d.ReadValue()
	if err != nil || absent(raw) {
		return err
	}
	*v = vectorInput{}
	if raw.Kind() != '{' {
		return v.add("", raw)
	}
	members(raw, func(name string, value jsontext.Value) bool {
		err = v.add(name, value)
		return err == nil
	})
	return err
}

func (v vectorInput) add(name string, raw jsontext.Value) error {
	switch {
	case raw.Kind() == '{' && name == droppedSparse:
		return nil
	case raw.Kind() != '[':
		return errors.New("a vector must be a list of numbers; snipdb doesn't serve sparse vectors and inference")
	case len(v) > 0:
		return errors.New("snipdb doesn't serve several dense vectors for one point")
	}
	var values wire.Floats
	err := parseDense(raw, &values)
	v[name] = values
	return err
}

// or returns v, or other if v is absent.
func (v vectorInput) or(other vectorInput) vectorInput {
	if v == nil {
		return other
	}
	return v
}

// dense returns the vector to store, or nil. snipdb stores no vector of zeros, which programs send for points that
// aren't meant to be found.
func (v vectorInput) dense(field string, coll *snippet.Collection) (wire.Floats, error) {
	if v == nil {
		return nil, apierr.Field(field, "is missing; send {} for a point without a vector")
	}
	for name, values := range v { // there is at most one: see add
		if name != coll.VectorName {
			return nil, noVector(field, name, coll)
		}
		if err := checkDimension(field, values, coll); err != nil {
			return nil, err
		}
		for _, x := range values {
			if x != 0 {
				return values, nil
			}
		}
		if coll.Metric == snippet.Euclidean {
			return nil, apierr.Field(field, "has only zeros, which snipdb can't store with the distance Euclid")
		}
	}
	return nil, nil
}

// batchInput is a list of points by columns.
type batchInput struct {
	IDs      []pointID        `json:"ids"`
	Vectors  jsontext.Value   `json:"vectors"` // a list, or lists by name
	Payloads []jsontext.Value `json:"payloads"`
}

func (b *batchInput) points() ([]pointInput, error) {
	if b.Payloads != nil && len(b.Payloads) != len(b.IDs) {
		return nil, apierr.Field("batch.payloads", "has %d entries for %d ids", len(b.Payloads), len(b.IDs))
	}
	points := make([]pointInput, len(b.IDs))
	for i, id := range b.IDs {
		points[i] = pointInput{ID: id, Vector: vectorInput{}}
		if b.Payloads != nil {
			points[i].Payload = b.Payloads[i]
		}
	}
	var err error
	if b.Vectors.Kind() == '{' {
		members(b.Vectors, func(name string, vectors jsontext.Value) bool {
			err = addColumn(points, name, vectors)
			return err == nil
		})
	} else {
		err = addColumn(points, "", b.Vectors)
	}
	if err != nil {
		return nil, apierr.Field("batch.vectors", "can't be used: %v", err)
	}
	return points, nil
}

// addColumn gives each point its vector with that name from a list. It reads no more vectors than there are points,
// however long the list is.
func addColumn(points []pointInput, name string, vectors jsontext.Value) error {
	var n int
	var surplus bool
	if vectors.Kind() == '[' {
		d := open(vectors)
		for ; n < len(points) && d.PeekKind() != ']'; n++ {
			if err := points[n].Vector.add(name, next(d, vectors)); err != nil {
				return err
			}
		}
		surplus = d.PeekKind() != ']'
	}
	if n < len(points) || surplus {
		return fmt.Errorf("it needs one vector for each of the %d ids", len(points))
	}
	return nil
}

// Upsert creates or replaces points. It checks all of them first, and then writes as many commands as they need.
func (r *Request) Upsert(ctx context.Context) error {
	var in struct {
		Points []pointInput `json:"points"`
		Batch  *batchInput  `json:"batch"`
		Mode   string       `json:"update_mode"`
		Rest   others       `json:",embed"`
	}
	err := r.decode(&in, &in.Rest)
	for i, p := range in.Points {
		in.Points[i].Vector = p.Vector.or(p.Vectors)
	}
	switch {
	case err != nil:
	case in.Mode != "" && in.Mode != "upsert":
		err = unserved("update_mode", "conditional updates")
	case (in.Points == nil) == (in.Batch == nil):
		err = apierr.Field("points", "or batch is needed, one of the two")
	case in.Batch != nil:
		in.Points, err = in.Batch.points()
	}
	if err != nil {
		return err
	}
	var coll *snippet.Collection
	err = r.read(ctx, func(rd *reader) error {
		coll = rd.coll
		return checkWritable(coll)
	})
	if err != nil {
		return err
	}
	puts := make([]edit, len(in.Points))
	for i := range in.Points {
		p := &in.Points[i]
		d, err := p.document(fmt.Sprintf("points[%d].", i), coll)
		if err != nil {
			return err
		}
		puts[i] = putEdit(coll.Name, p.ID.document, r.Scope, d, true)
	}
	for len(puts) > 0 {
		var operations []write.OperationBody
		bytes := 0
		n := 0
		// One point always fits, because its payload, its text and its vector have limits.
		for ; n < min(len(puts), batchPoints) && bytes+puts[n].bytes <= batchBytes; n++ {
			operations = append(operations, puts[n].operations...)
			bytes += puts[n].bytes
		}
		if err := r.applyBatch(ctx, operations); err != nil {
			return err
		}
		puts = puts[n:]
	}
	return r.completed(nil)
}

// document checks a point and returns its document. at is its place in the body, with a final dot.
func (p *pointInput) document(at string, coll *snippet.Collection) (*wire.DocumentInput, error) {
	if _, isNumber := p.ID.number(); !isNumber && !p.ID.isUUID() {
		return nil, apierr.Field(at+"id", "must be an unsigned integer or a UUID")
	}
	vector, err := p.Vector.dense(at+"vector", coll)
	if err != nil {
		return nil, err
	}
	metadata, err := checkPayload(at+"payload", p.Payload)
	if err != nil {
		return nil, err
	}
	return &wire.DocumentInput{
		Metadata: metadata,
		Snippets: []wire.SnippetInput{{Content: textIn(metadata), Vector: vector}},
	}, nil
}

// checkPayload returns a payload as metadata.
func checkPayload(field string, payload []byte) ([]byte, error) {
	if len(payload) > write.MaxRawMetadata { // parsing takes many times as much memory
		return nil, apierr.Field(field, "may have at most %d bytes, it has %d", snippet.MaxMetadataBytes, len(payload))
	}
	metadata, err := snippet.CanonicalMetadata(field, payload)
	// To snipdb's filters the key "a.b" hides the b in a, so a pushed-down filter would lose the point.
	members(metadata, func(name string, _ jsontext.Value) bool {
		if strings.Contains(name, ".") && hasNested(metadata, strings.Split(name, ".")) {
			err = apierr.Field(field, "has both the key %.100q and nested keys with that path; rename one", name)
		}
		return err == nil
	})
	return metadata, err
}

// hasNested reports whether names lead to a value, through objects and arrays.
func hasNested(v jsontext.Value, names []string) bool {
	if len(v) == 0 || len(names) == 0 {
		return len(v) > 0
	}
	return path{}.anyElement(v, func(object jsontext.Value) bool { return hasNested(member(object, names[0]), names[1:]) })
}

// textIn returns the text in a payload, so that snipdb's own search finds the point.
func textIn(payload jsontext.Value) string {
	var found map[string]jsontext.Value
	_ = json.Unmarshal(payload, &found) // a canonical object, or empty
	for _, key := range textKeys {
		if text, _ := textOf(found[key]); text != "" {
			return text
		}
	}
	var node struct {
		Text string `json:"text"`
	}
	encoded, _ := textOf(found[nodeKey])
	_ = json.Unmarshal([]byte(encoded), &node)
	return cmp.Or(node.Text, noText)
}

package qdrant

import (
	"context"
	"encoding/json/jsontext"
	"errors"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// withParts are the members of a request that say which parts of a point it wants.
type withParts struct {
	Payload jsontext.Value `json:"with_payload"`
	Vector  jsontext.Value `json:"with_vector"`
	Vectors jsontext.Value `json:"with_vectors"` // another name of with_vector
}

// parts says which parts of a point a response has.
type parts struct {
	payload, vector bool
	// paths, if not nil, are the paths of the payload to include, or else to exclude.
	paths   *projection
	include bool
}

// largeBytes returns how much a response shows of a point's payload if that is large, and otherwise 0.
func (w parts) largeBytes(p *point) int {
	if !w.payload || p.document.LargeBytes() == 0 {
		return 0
	}
	if w.paths == nil {
		return p.document.LargeBytes()
	}
	return min(p.document.LargeBytes(), len(w.paths.apply(nil, p.payload, w.include)))
}

// parse returns the parts. payload is the default of with_payload.
func (w *withParts) parse(ctx context.Context, coll *snippet.Collection, payload bool) (out parts, err error) {
	vector := w.Vector
	if absent(vector) {
		vector = w.Vectors
	}
	var names []string
	switch {
	case absent(vector), vector.Kind() == 'f':
	case vector.Kind() == 't':
		out.vector = true
	default:
		err := jsonbody.DecodeField(ctx, vector, &names, jsonbody.Limit{Name: "with_vector", Max: maxPaths})
		if errors.Is(err, jsonbody.ErrType) {
			return out, apierr.Field("with_vector", "must be a boolean or a list of names")
		}
		if err != nil {
			return out, err
		}
	}
	for _, name := range names {
		if !hasVector(coll, name) {
			return out, noVector("with_vector", name, coll)
		}
		out.vector = true
	}

	paths := w.Payload
	switch kind := paths.Kind(); {
	case absent(paths):
		out.payload = payload
		return out, nil
	case kind == 't', kind == 'f':
		out.payload = kind == 't'
		return out, nil
	case kind == '[':
		out.include = true
	case !absent(member(paths, "include")):
		out.include = true
		paths = member(paths, "include")
	default:
		paths = member(paths, "exclude")
	}
	err = jsonbody.DecodeField(ctx, paths, &names, jsonbody.Limit{Name: "with_payload", Max: maxPaths})
	if absent(paths) || errors.Is(err, jsonbody.ErrType) {
		return out, apierr.Field("with_payload",
			`must be a boolean, a list of paths, or {"include"} or {"exclude"} with one`)
	}
	if err != nil {
		return out, err
	}
	out.payload = true
	out.paths, err = newProjection(ctx, "with_payload", names)
	if err == nil && out.include && !coll.Points {
		out.paths.alias(contentKey, textKey)
	}
	return out, err
}

// noVector is the error for the name of a vector that the collection lacks. It has Qdrant's words, which LlamaIndex
// looks for before it tries the other name.
func noVector(field, name string, coll *snippet.Collection) error {
	if coll.VectorName == placeholderVector {
		return apierr.New(wire.CodeInvalidField, field,
			"Wrong input: Not existing vector name error: %.100s; the collection has no vectors", name)
	}
	if name == "" {
		return apierr.New(wire.CodeInvalidField, field,
			"Wrong input: Collection requires specified vector name in the request, available names: %s", coll.VectorName)
	}
	return apierr.New(wire.CodeInvalidField, field,
		"Wrong input: Not existing vector name error: %.100s; the collection's only vector has the name %q",
		name, coll.VectorName)
}

// writePoints writes a list of points. each calls its argument for each of them, with further members as JSON.
func (r *Request) writePoints(
	ctx context.Context, rd *reader, with parts, each func(write func(p *point, more []byte) error) error,
) error {
	r.text("[")
	separator := ""
	err := each(func(p *point, more []byte) error {
		r.text(separator)
		separator = ","
		if err := r.writePoint(ctx, rd, with, p, more); err != nil {
			return err
		}
		return r.flush()
	})
	r.text("]")
	return err
}

// writePoint writes one point. more has further members as JSON.
func (r *Request) writePoint(ctx context.Context, rd *reader, with parts, p *point, more []byte) error {
	r.text(`{"id":`)
	r.out = append(p.id.appendJSON(r.out, rd.coll.Points), more...)
	if with.payload {
		r.text(`,"payload":`)
		if with.paths == nil {
			r.out = append(r.out, p.payload...)
		} else {
			r.out = with.paths.apply(r.out, p.payload, with.include)
		}
	}
	if with.vector {
		if err := rd.loadVector(ctx, p); err != nil {
			return err
		}
		r.out = appendVector(append(r.out, `,"vector":`...), rd.coll.VectorName, p.vector)
	}
	r.text("}")
	return nil
}

func appendVector(b []byte, name string, v snippet.Vector) []byte {
	switch {
	case v == nil:
		return append(b, "{}"...)
	case name == "":
		return wire.Floats(v.Floats()).AppendJSON(b)
	}
	b = append(jsonbody.AppendText(append(b, '{'), name), ':')
	return append(wire.Floats(v.Floats()).AppendJSON(b), '}')
}

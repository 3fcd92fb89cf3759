package qdrant

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Points are changed with optimistic concurrency: a page of them is read, and written on condition that their revisions
// are the same. A merge patch in the state machine couldn't replace a nested object, or update the snippet's text.

// selector names points by their ids or by a filter.
type selector struct {
	Points []pointID `json:"points"`
	Filter *filter   `json:"filter"`
}

// asFilter returns the filter that selects the points. An empty filter selects all.
func (s *selector) asFilter() (*filter, error) {
	if (s.Points == nil) == (s.Filter == nil) {
		return nil, apierr.Field("points", "or filter is needed, one of the two")
	}
	return cmp.Or(s.Filter, &filter{HasID: s.Points}), nil
}

// sweep changes all points that match a filter, a page at a time. A page whose points have changed meanwhile is read
// again. Each page has its own view, so none is held while a write waits.
func (r *Request) sweep(ctx context.Context, f *filter, page pageChange) error {
	s, err := f.selection(true) // once, because it may have a long list of ids
	if err != nil {
		return err
	}
	var from pointID
	size := batchPoints
	for {
		var next *pointID // the first point of the next page, if there is one
		n := 0
		err := r.read(ctx, func(rd *reader) error {
			if err := checkWritable(rd.coll); err != nil {
				return err
			}
			// read calls this function again after an election.
			page.reset()
			next = nil
			n = 0
			bytes := 0
			for p, err := range rd.selected(ctx, s, from, size+1) {
				if err != nil {
					return err
				}
				if n == size || bytes >= batchBytes {
					next = &p.id
					break
				}
				added, err := page.add(ctx, rd, p)
				if err != nil {
					return err
				}
				n++
				bytes += added
			}
			return nil
		})
		if err != nil {
			return err
		}
		if n == 0 {
			return nil
		}
		done, err := page.commit(ctx, r)
		switch {
		case err != nil:
			return err
		case !done: // a smaller page is less likely to meet another write
			size = max(n/2, 1)
		case next == nil:
			return nil
		default:
			from = *next
			size = min(2*size, batchPoints)
		}
	}
}

// pageChange is the change of one page of a sweep.
type pageChange interface {
	reset()
	// add adds a point to the page, and returns the bytes that it takes in the command.
	add(ctx context.Context, rd *reader, p *point) (int, error)
	// commit applies the change. done is false if points are left, because they have changed since they were read.
	commit(ctx context.Context, r *Request) (done bool, err error)
}

// deletion deletes points.
type deletion struct{ documents []*snippet.Document }

func (d *deletion) reset() { d.documents = nil }

func (d *deletion) add(_ context.Context, _ *reader, p *point) (int, error) {
	d.documents = append(d.documents, p.document)
	return len(p.document.Key()), nil
}

func (d *deletion) commit(ctx context.Context, r *Request) (done bool, err error) {
	err = r.apply(ctx, func() (*command.Result, error) {
		del := &command.DeleteDocuments{}
		for _, document := range d.documents {
			del.Documents = append(del.Documents, command.Found(document))
		}
		m := &command.Mutation{Collection: r.Collection, Op: &command.Mutation_DeleteDocuments{DeleteDocuments: del}}
		result, err := r.Write.Propose(ctx, m, snippet.Owner{})
		done = !result.GetMore()
		return result, err
	})
	return done, err
}

// Delete deletes all selected points.
func (r *Request) Delete(ctx context.Context) error {
	var in struct {
		selector
		Rest others `json:",embed"`
	}
	if err := r.decode(&in, &in.Rest); err != nil {
		return err
	}
	f, err := in.asFilter()
	if err != nil {
		return err
	}
	return r.completed(r.sweep(ctx, f, &deletion{}))
}

// rewrite replaces the documents of points by edited ones.
type rewrite struct {
	// edit changes a point's document, which has at least one snippet.
	edit func(p *point, d *wire.DocumentInput) error
	// setsVectors says that edit changes vectors, and may remove them.
	setsVectors bool
	// missing are the points that the request names, and that have not been written yet.
	missing map[pointID]bool
	puts    []wire.Operation
}

func (w *rewrite) reset() { w.puts = nil }

func (w *rewrite) add(ctx context.Context, rd *reader, p *point) (int, error) {
	old := p.document
	d := &wire.DocumentInput{Title: old.Title, Metadata: old.Metadata}
	if !old.Owner.IsZero() { // with shards, the owner says where the document is
		d.Owner = &wire.Owner{Type: old.Owner.Type, ID: old.Owner.ID}
	}
	if old.ExpiresMs != 0 {
		d.ExpiresAt = new(jsonbody.Time(old.ExpiresMs))
	}
	snippets, err := rd.view.Snippets(ctx, rd.coll.ID, old, 0, max(old.SnippetCount, 1), true)
	if err != nil {
		return 0, err
	}
	for _, s := range snippets {
		in := wire.SnippetInput{Content: s.Content}
		if s.Embedded && !s.ByEmbedder { // an embedder's vector stays while its text does
			in.Vector = s.Vector.Floats()
			in.Model = s.Model
		}
		d.Snippets = append(d.Snippets, in)
	}
	if len(d.Snippets) == 0 {
		d.Snippets = []wire.SnippetInput{{Content: noText}}
	}
	if err := w.edit(p, d); err != nil {
		return 0, err
	}
	put := wire.Operation{Op: wire.OpPutDoc, ID: p.id.document, Doc: d, IfRevision: old.Revision}
	w.puts = append(w.puts, put)
	return sizeOf(d), nil
}

func (w *rewrite) commit(ctx context.Context, r *Request) (done bool, err error) {
	err = r.applyPuts(ctx, w.puts, w.setsVectors)
	if hasCode(err, wire.CodeRevisionMismatch) || hasCode(err, wire.CodeNotFound) {
		return false, nil // a point was changed or deleted since the read, and none of the puts was applied
	}
	for _, op := range w.puts {
		delete(w.missing, pointID{document: op.ID})
	}
	return true, err
}

// rewrite edits the selected points.
func (r *Request) rewrite(ctx context.Context, s selector, w *rewrite) error {
	f, err := s.asFilter()
	if err != nil {
		return err
	}
	w.missing = map[pointID]bool{}
	for _, id := range s.Points {
		w.missing[id] = true
	}
	if err := r.sweep(ctx, f, w); err != nil {
		return err
	}
	// As in Qdrant, a missing point is an error after the others have been changed.
	if i := slices.IndexFunc(s.Points, func(id pointID) bool { return w.missing[id] }); i >= 0 {
		return apierr.New(wire.CodeNotFound, "", "Not found: No point with id %s found", s.Points[i])
	}
	return r.completed(nil)
}

// changePayloads gives each selected point the payload that change makes of its old one.
func (r *Request) changePayloads(ctx context.Context, s selector, change func(old jsontext.Value) []byte) error {
	return r.rewrite(ctx, s, &rewrite{edit: func(p *point, d *wire.DocumentInput) (err error) {
		d.Metadata, err = checkPayload("payload of point "+p.id.String(), change(p.payload))
		// A text that didn't come from the payload was written through snipdb's own routes, and stays.
		if first := &d.Snippets[0]; first.Content == textIn(p.payload) {
			first.Content = textIn(jsontext.Value(d.Metadata))
		}
		return err
	}})
}

// decodePayload decodes a request that has a payload for some points.
func (r *Request) decodePayload() (selector, jsontext.Value, error) {
	var in struct {
		selector
		Payload jsontext.Value `json:"payload"`
		Rest    others         `json:",embed"`
	}
	if err := r.decode(&in, &in.Rest); err != nil {
		return in.selector, nil, err
	}
	if absent(in.Payload) {
		return in.selector, nil, apierr.Field("payload", "is missing")
	}
	payload, err := checkPayload("payload", in.Payload)
	return in.selector, payload, err
}

// SetPayload sets top-level keys of payloads, and removes those whose new value is null.
func (r *Request) SetPayload(ctx context.Context) error {
	s, payload, err := r.decodePayload()
	if err != nil {
		return err
	}
	return r.changePayloads(ctx, s, func(old jsontext.Value) []byte {
		merged := map[string]jsontext.Value{}
		members(old, func(name string, value jsontext.Value) bool {
			merged[name] = value
			return true
		})
		members(payload, func(name string, value jsontext.Value) bool {
			if absent(value) {
				delete(merged, name)
			} else {
				merged[name] = value
			}
			return true
		})
		encoded, _ := json.Marshal(merged) // can't fail for parts of canonical metadata
		return encoded
	})
}

// OverwritePayload replaces payloads.
func (r *Request) OverwritePayload(ctx context.Context) error {
	s, payload, err := r.decodePayload()
	if err != nil {
		return err
	}
	return r.changePayloads(ctx, s, func(jsontext.Value) []byte { return payload })
}

// ClearPayload empties payloads.
func (r *Request) ClearPayload(ctx context.Context) error {
	var in struct {
		selector
		Rest others `json:",embed"`
	}
	if err := r.decode(&in, &in.Rest); err != nil {
		return err
	}
	return r.changePayloads(ctx, in.selector, func(jsontext.Value) []byte { return nil })
}

// DeletePayload removes keys from payloads.
func (r *Request) DeletePayload(ctx context.Context) error {
	var in struct {
		selector
		Keys []string `json:"keys"`
		Rest others   `json:",embed"`
	}
	if err := r.decode(&in, &in.Rest); err != nil {
		return err
	}
	paths, err := newProjection("keys", in.Keys)
	if err != nil {
		return err
	}
	return r.changePayloads(ctx, in.selector, func(old jsontext.Value) []byte { return paths.apply(nil, old, false) })
}

// UpdateVectors replaces the vectors of points.
func (r *Request) UpdateVectors(ctx context.Context) error {
	var in struct {
		Points []struct {
			ID      pointID     `json:"id"`
			Vector  vectorInput `json:"vector"`
			Vectors vectorInput `json:"vectors"` // another name of vector
		} `json:"points"`
		Rest others `json:",embed"`
	}
	if err := r.decode(&in, &in.Rest); err != nil {
		return err
	}
	vectors := map[pointID]wire.Floats{}
	ids := make([]pointID, len(in.Points))
	err := r.read(ctx, func(rd *reader) error {
		for i, p := range in.Points {
			if p.ID.document == "" {
				return apierr.Field(fmt.Sprintf("points[%d].id", i), "is missing")
			}
			p.Vector = p.Vector.or(p.Vectors)
			vector, err := p.Vector.dense(fmt.Sprintf("points[%d].vector", i), rd.coll)
			if err != nil {
				return err
			}
			ids[i] = p.ID
			if len(p.Vector) > 0 { // otherwise it has only the sparse vector that is dropped
				vectors[p.ID] = vector
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	edit := func(p *point, d *wire.DocumentInput) error {
		if vector, given := vectors[p.id]; given {
			d.Snippets[0].Vector = vector
			d.Snippets[0].Model = "" // it named the model of the old vector
		}
		return nil
	}
	return r.rewrite(ctx, selector{Points: ids}, &rewrite{setsVectors: true, edit: edit})
}

package write

import (
	"context"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Texts are split before the log, so the state machine sees an ordinary write. The idempotency hash covers the request
// as it was sent, so a retry is recognised whatever the splitter returns.

// modelWindow describes how much text a collection's model reads. The zero value stands for no known limit.
type modelWindow struct {
	tokens int
	// count returns the exact number of tokens that the model gets for a snippet; nil if only the model knows.
	count func(title, text string) int
}

// modelWindow returns the window of the collection's model, or of the model that the collection would get. The read is
// linearizable, because the client may just have created the collection through another node.
func (w *Writer) modelWindow(ctx context.Context, collection string) (modelWindow, error) {
	if w.opts.Embedders == nil {
		return modelWindow{}, nil
	}
	newest := contract.Consistency{Level: contract.Linearizable}
	v, err := w.node.View(ctx, newest)
	if err != nil {
		return modelWindow{}, &contract.NotAppliedError{Cause: query.Waited(newest, err)}
	}
	defer v.Close()
	coll, err := v.Collection(collection)
	if err != nil {
		return modelWindow{}, &contract.NotAppliedError{Cause: err}
	}
	name := w.opts.DefaultEmbedder
	if coll != nil {
		name = coll.Embedder
	}
	var window modelWindow
	window.tokens, window.count = w.opts.Embedders.TokenLimit(name)
	return window, nil
}

// minCut is the length below which a snippet is not cut to fit a window. It matters if a title fills the window.
const minCut = 64

// fit appends a snippet to out, in parts if it exceeds the window. The importer only estimates tokens, and rare texts
// have more than it expects.
func (w modelWindow) fit(out []wire.SnippetInput, title string, s wire.SnippetInput) []wire.SnippetInput {
	if w.count == nil || hasVector(&s) || len(s.Content) < minCut || w.count(title, s.Content) <= w.tokens {
		return append(out, s)
	}
	first, rest := importer.Bisect(s.Content)
	out = w.fit(out, title, wire.SnippetInput{Content: first})
	return w.fit(out, title, wire.SnippetInput{Content: rest})
}

// fitDocument applies fit to all snippets of a parsed document.
func (w modelWindow) fitDocument(doc *importer.Document) {
	if w.count == nil {
		return
	}
	doc.Snippets = 0
	fitGroup := func(group []wire.SnippetInput) (out []wire.SnippetInput) {
		for _, s := range group {
			out = w.fit(out, doc.First.Title, s)
		}
		doc.Snippets += len(out)
		return out
	}
	doc.First.Snippets = fitGroup(doc.First.Snippets)
	for i, group := range doc.Rest {
		doc.Rest[i] = fitGroup(group)
	}
}

func hasVector(s *wire.SnippetInput) bool { return s.Vector != nil || s.VectorBase64 != "" }

// splitter splits the texts of one command.
type splitter struct {
	o *Operation
	// window is nil until the first text is split.
	window *modelWindow
	// bytes is the length of the texts so far. A command can't hold more than MaxCommandBytes, so more isn't split.
	bytes int
}

// NewBuilder returns a builder for the request's collection that can split texts until ctx ends.
func (o *Operation) NewBuilder(ctx context.Context) *Builder {
	b := &Builder{collection: o.Collection, scope: o.Scope, embedders: o.w.opts.Embedders}
	s := &splitter{o: o}
	b.split = func(in *wire.DocumentInput, text string) ([]wire.SnippetInput, error) { return s.split(ctx, in, text) }
	return b
}

// split returns the snippets for one text of a document.
func (s *splitter) split(ctx context.Context, in *wire.DocumentInput, text string) (out []wire.SnippetInput, err error) {
	if s.bytes += len(text); s.bytes > snippet.MaxCommandBytes {
		return nil, apierr.New(wire.CodeDocumentTooLarge, "",
			"one write has at most 2 MiB of text; send a longer text as a file, to POST …/files?name=")
	}
	ctx, cancel := context.WithTimeout(ctx, s.o.w.opts.MaxTimeout) // the context of an import has no deadline
	defer cancel()
	if s.window == nil {
		w, err := s.o.w.modelWindow(ctx, s.o.Collection)
		if err != nil {
			return nil, err
		}
		s.window = &w
	}
	o := importer.SplitOptions{Window: s.window.tokens, Title: in.Title}
	var parts []string
	if !in.Verbatim {
		if parts, err = s.o.w.opts.Parser.Split(ctx, text, o); err != nil {
			return nil, s.o.w.parserError(err, s.o.ID, "the text can't be split")
		}
	}
	if len(parts) == 0 { // also for a text of which the importer keeps nothing, such as white space
		parts = importer.CutText(text, o)
	}
	for _, part := range parts {
		out = s.window.fit(out, in.Title, wire.SnippetInput{Content: part})
	}
	return out, nil
}

// splitTexts returns the document with its texts split into snippets.
func (b *Builder) splitTexts(in *wire.DocumentInput) (*wire.DocumentInput, error) {
	if !in.Split {
		return nil, b.wrong("verbatim", `says how a text is split, so it needs "split": true`)
	}
	out := &wire.DocumentInput{}
	add := func(field, text string) error {
		if text == "" {
			return b.wrong(field, "must not be empty")
		}
		parts, err := b.split(in, text)
		out.Snippets = append(out.Snippets, parts...)
		return err
	}
	for i, text := range in.Content {
		if err := add(fmt.Sprintf("content[%d]", i), text); err != nil {
			return nil, err
		}
	}
	for i := range in.Snippets {
		s := &in.Snippets[i]
		if hasVector(s) || s.Model != "" {
			return nil, b.wrong("split", "can't be combined with vectors, because a vector belongs to one whole text")
		}
		if err := add(fmt.Sprintf("snippets[%d].content", i), s.Content); err != nil {
			return nil, err
		}
	}
	return out, nil
}

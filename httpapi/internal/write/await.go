package write

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/feed"
	"github.com/snipdb/snipdb/storage/snippet"
)

// vectorRecheck is how long a write with wait=embedded waits at most before it checks its texts again. New vectors wake
// it earlier. Nothing does if a text is deleted, the old model's server fails, or its shard runs an older release.
const vectorRecheck = 200 * time.Millisecond

// HasTexts reports whether AwaitVectors has anything to wait for.
func (o *Operation) HasTexts() bool { return len(o.texts) > 0 }

// Expect adds texts to those for which AwaitVectors waits. It returns the number of writes that it then waits for.
func (o *Operation) Expect(texts []Texts) int {
	o.texts = append(o.texts, texts...)
	return len(o.texts)
}

// AwaitVectors waits until the written texts have their vectors, so that vector searches find them. It returns false
// if the deadline comes first, or the collection has no embedder. Either way, it then forgets the texts.
func (o *Operation) AwaitVectors(ctx context.Context) bool {
	defer func() { o.texts = nil }()
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)*9/10) // the rest is for the response
	defer cancel()
	for ctx.Err() == nil {
		read, err := o.dropEmbedded(ctx)
		switch {
		case err != nil:
			return false // the write itself has succeeded, so this is no error of the request
		case len(o.texts) == 0:
			return true // o.Index now covers the vectors, for the client's next read on another node
		}
		pause, end := context.WithTimeout(ctx, vectorRecheck)
		o.w.node.AwaitChange(pause, &feed.Request{Collection: o.Collection, Cursor: read, AwaitsVectors: true})
		end()
	}
	return false
}

var errNoEmbedder = errors.New("the collection has no embedder to make the vectors")

// dropEmbedded removes the first of o.texts as far as they have their vectors, and returns the state that it has read.
// If no text is left, it advances o.Index to that state.
func (o *Operation) dropEmbedded(ctx context.Context) (*feed.Cursor, error) {
	v, err := o.w.node.View(ctx, contract.Consistency{Level: contract.Session, MinIndex: o.Index})
	if err != nil {
		return nil, err
	}
	defer v.Close()
	coll, err := v.Collection(o.Collection)
	if err != nil {
		return nil, err
	}
	if coll == nil { // the texts of a deleted collection are gone, so none is left to wait for
		o.texts = nil
		return nil, nil
	}
	warning := o.w.oldModelWarning(ctx, coll)
	index, term := v.AppliedPosition()
	for ; len(o.texts) > 0; o.texts = o.texts[1:] {
		embedded, err := o.texts[0].embedded(ctx, v, coll.ID, false)
		if err == nil && !embedded && warning != "" {
			o.Warning = cmp.Or(o.Warning, apierr.Warn(wire.WarningModelChanging, warning))
			embedded, err = o.texts[0].embedded(ctx, v, coll.ID, true)
		}
		switch {
		case err != nil:
			return nil, err
		case !embedded && coll.LatestEmbedder() == "":
			return nil, errNoEmbedder
		case !embedded:
			read := &feed.Cursor{Positions: []feed.Position{{Start: index}}}
			if sharded, ok := v.(interface{ OtherShardsRead() []feed.Position }); ok {
				read.Positions = append(read.Positions, sharded.OtherShardsRead()...)
			}
			return read, nil
		}
	}
	o.Index, o.Term = index, term
	return nil, nil
}

// oldModelWarning returns a warning if a collection is changing its model, and new texts get only the new model's
// vectors. Otherwise it returns "".
func (w *Writer) oldModelWarning(ctx context.Context, coll *snippet.Collection) string {
	if !coll.Changing() {
		return ""
	}
	const warning = "until the switch to the new model, new texts are found only by their words, because "
	e := w.opts.Embedders
	if coll.Embedder == "" || e != nil && !e.Serves(query.WithStandIn(ctx, e, coll)) {
		return warning + "the node lacks the model of the old vectors"
	}
	if e != nil {
		if err := e.OldModelOutage(coll); err != nil {
			// A header must be ASCII, and the error may quote the model server.
			return warning + strings.Map(printableASCII, err.Error())
		}
	}
	return ""
}

// OldModelWarning reads a collection from the node's local state, and returns its oldModelWarning. It returns "" if the
// collection can't be read.
func (w *Writer) OldModelWarning(ctx context.Context, collection string) string {
	coll, err := query.CollectionAt(ctx, w.node, collection, contract.Local)
	if err != nil || coll == nil {
		return ""
	}
	return w.oldModelWarning(ctx, coll)
}

func printableASCII(r rune) rune {
	if r < ' ' || r > '~' {
		return '?'
	}
	return r
}

// Texts are the texts that one mutation has written to a document.
type Texts struct {
	key snippet.Key
	// hashes has the content hashes of the texts. They were written to consecutive snippets, beginning at index from.
	hashes [][]byte
	from   int
	// retitled stands for all texts of the document, which are embedded together with its title.
	retitled bool
	// needsVector is set if one of the texts is known not to be blank.
	needsVector bool
}

// isBlank reports whether the embedder skips a text, which then never gets a vector.
func isBlank(text string) bool { return strings.TrimSpace(text) == "" }

// embedded reports whether each of the texts has its vector, is blank or is gone. If waitingWillDo is set, a vector of
// the new model counts too, although searches don't use that model until the switch.
func (w Texts) embedded(ctx context.Context, v query.View, coll uint32, waitingWillDo bool) (bool, error) {
	doc, err := query.Document(v, coll, w.key)
	if err != nil {
		return false, err
	}
	// The document's counts settle the usual cases, without a read of its snippets.
	if doc == nil || doc.EmbeddedCount == doc.SnippetCount {
		return true, nil
	}
	allPending := w.needsVector && doc.EmbeddedCount == 0 && len(w.hashes) == doc.SnippetCount
	if allPending && !waitingWillDo {
		return false, nil
	}
	snippets, err := v.Snippets(ctx, coll, doc, min(w.from, doc.SnippetCount), len(w.hashes), false)
	same := func(s snippet.Snippet, hash []byte) bool { return bytes.Equal(s.ContentHash[:], hash) }
	moved := !slices.EqualFunc(snippets, w.hashes, same) // later writes may have moved or replaced some of them
	// A new title has no hashes, so all snippets have already been read for it.
	if err == nil && moved && !w.retitled {
		snippets, err = v.Snippets(ctx, coll, doc, 0, doc.SnippetCount, false)
	}
	written := map[string]bool{}
	for _, hash := range w.hashes {
		written[string(hash)] = true
	}
	pending := func(s snippet.Snippet) bool {
		hasVector := s.Embedded || s.Waiting && waitingWillDo
		return !hasVector && !isBlank(s.Content) && (w.retitled || written[string(s.ContentHash[:])])
	}
	return !slices.ContainsFunc(snippets, pending), err
}

// Texts returns the texts that a proposal has written.
func (p *Proposal) Texts(result *command.Result) (all []Texts) {
	add := func(key snippet.Key, from int, snippets ...*command.SnippetInput) {
		texts := Texts{key: key, from: max(from, 0)}
		for _, s := range snippets {
			texts.hashes = append(texts.hashes, s.GetContentHash())
			texts.needsVector = texts.needsVector || !isBlank(s.GetContent())
		}
		if len(texts.hashes) > 0 {
			all = append(all, texts)
		}
	}
	for i, m := range p.command.Mutations() {
		r := result // a batch has an item for each mutation
		if i < len(result.GetItems()) {
			r = result.GetItems()[i]
		}
		// The result of a replay has the key that was written, even if this node has assumed the other kind of ids.
		key := cmp.Or(r.GetDocument().Key(), m.DocumentKey())
		switch op := m.GetOp().(type) {
		case *command.Mutation_PutDocument:
			add(key, 0, op.PutDocument.GetSnippets()...)
		case *command.Mutation_PatchDocument:
			if op.PatchDocument.Title != nil {
				all = append(all, Texts{key: key, retitled: true})
			}
		case *command.Mutation_AppendSnippets:
			appended := op.AppendSnippets.GetSnippets()
			add(key, int(r.GetDocument().GetSnippetCount())-len(appended), appended...)
		case *command.Mutation_PutSnippet:
			add(key, int(op.PutSnippet.GetIndex()), op.PutSnippet.GetSnippet())
		case *command.Mutation_PatchSnippet:
			if patch := op.PatchSnippet; patch.Content != nil {
				add(key, int(patch.GetIndex()), &command.SnippetInput{ContentHash: patch.GetContentHash()})
			}
		}
	}
	return all
}

package embedder

import (
	"context"
	"fmt"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A model gets texts in composed form (Unicode NFC), because many tokenizers read the decomposed form as another text.
// The releases up to 5a00bf7 sent a text as it was written. This file finds the vectors that they made of texts in
// another form, which are called outdated here, and replaces them. DESIGN.md has the reasons for how it does that.

const (
	// composedMark begins the model's name of a vector whose text had to be composed. It has the form of a publisher,
	// which SameModel ignores in all releases.
	composedMark = "@nfc/"
	// maxOutdatedScan limits how many texts one poll checks for outdated vectors, in all collections together.
	maxOutdatedScan = 500
	// maxReplaceAttempts limits the writes of one vector to a document that clients keep changing.
	maxReplaceAttempts = 10
)

func compose(text string) string { return norm.NFC.String(text) }

func isComposed(title, text string) bool {
	return norm.NFC.IsNormalString(title) && norm.NFC.IsNormalString(text)
}

// markComposed returns a model's name with composedMark. It returns the name as it is if there is no room for that.
func markComposed(model string) string {
	excess := len(composedMark) + len(model) - snippet.MaxModelBytes
	if excess <= 0 {
		return composedMark + model
	}
	n := parseModelName(model)
	if n.weights == "" || len(n.name) <= excess {
		return model // only a local model, which its fingerprints identify, can do with a shorter name
	}
	return composedMark + cut(n.name, len(n.name)-excess) + model[len(n.name):]
}

// IsOutdated reports whether an embedder's vector with this model's name was made of a title or a text that wasn't in
// composed form.
func (*Embedders) IsOutdated(model, title, text string) bool { return isOutdated(model, title, text) }

func isOutdated(model, title, text string) bool {
	isMarked := strings.HasPrefix(model, composedMark)
	// Without room for the mark, a new vector would look outdated too, and be replaced again and again.
	return !isMarked && !isComposed(title, text) && markComposed(model) != model
}

// searchableState is implemented by a State that may have outdated vectors.
type searchableState interface {
	// FindSnippets is that of *storage.View.
	FindSnippets(ctx context.Context, coll uint32, from, to uint64,
		match func(title string, text []byte) bool, found func(*snippet.Document, *snippet.Snippet)) error
	// ArrivingMove returns the number of the migration in which a slot is arriving in this shard, or 0.
	ArrivingMove(slot byte) uint64
}

// findOutdated calls found for the snippets in a span that have an outdated vector. A client's vector never is.
func findOutdated(
	ctx context.Context, state State, coll uint32, s span, found func(*snippet.Document, *snippet.Snippet),
) error {
	searchable, ok := state.(searchableState)
	if !ok {
		return nil
	}
	needsComposing := func(title string, text []byte) bool {
		return !norm.NFC.IsNormalString(title) || !norm.NFC.IsNormal(text)
	}
	ifOutdated := func(d *snippet.Document, one *snippet.Snippet) {
		if one.ByEmbedder && isOutdated(one.Model, d.Title, one.Content) {
			found(d, one)
		}
	}
	return searchable.FindSnippets(ctx, coll, s.from, s.to, needsComposing, ifOutdated)
}

// readOutdated is State.Unembedded for the texts that have an outdated vector.
func readOutdated(ctx context.Context, state State, coll uint32, s span) (texts []snippet.NumberedText, err error) {
	err = findOutdated(ctx, state, coll, s, func(d *snippet.Document, one *snippet.Snippet) {
		texts = append(texts, snippet.NumberedText{
			Number: one.Number, Document: d.ID, Owner: d.Owner, Title: d.Title, Content: one.Content,
		})
	})
	return texts, err
}

// scanOutdated adds texts with outdated vectors to the backlogs. It goes through each collection once in a term, and
// then follows its new texts, because a slot migration or an import may bring outdated vectors along. more says that
// another poll has work to do.
func (t *term) scanOutdated(ctx context.Context, state State, all []snippet.Collection) (more bool, err error) {
	if cluster, ok := t.node.(Cluster); ok && cluster.FormatLevel() < command.ByEmbedderLevel {
		return false, nil // the new vectors would count as a client's
	}
	left := uint64(maxOutdatedScan)
	for i := range all {
		c := &all[i]
		p := t.places[c.ID]
		if p == nil || p.dropping || p.checked == c.NextSnippet {
			continue
		}
		if c.Embedded == 0 {
			p.checked = c.NextSnippet // the vectors that these texts get will be this leader's
			continue
		}
		q := t.backlogs[p.embedder]
		if q.bytes() >= maxBacklogBytes/2 {
			continue // a batch that finishes causes another poll
		}
		if left == 0 {
			return true, nil
		}
		s := span{p.checked, min(p.checked+left, c.NextSnippet)}
		texts, err := readOutdated(ctx, state, c.ID, s)
		if err != nil {
			return false, err
		}
		left -= s.to - s.from
		p.checked = s.to
		if len(texts) > 0 && p.outdated == nil {
			p.outdated = &place{embedder: p.embedder, replaces: true}
			t.log.Info("snippets that aren't in composed form (Unicode NFC) are embedded again", "collection", c.Name)
		}
		q.addOld(p.outdated, c, texts)
		more = more || len(texts) > 0 || p.checked < c.NextSnippet
	}
	return more, nil
}

// replace stores a vector in place of an outdated one. If that fails, the next term tries again.
func (t *term) replace(b *batch, v *command.NumberedVector) {
	t.replacing.Lock()
	defer t.replacing.Unlock()
	var failure error
	for range maxReplaceAttempts {
		mutation, err := t.replacement(b, v)
		if err != nil {
			failure = err
			continue
		}
		if mutation == nil {
			return // the text is gone, or has another vector by now
		}
		r, err := t.propose(mutation)
		if err != nil {
			return // the term has ended
		}
		if r.GetOutcome().Applied() {
			t.noteStored(b, 1)
			return
		}
		// Usually the document has changed since it was read. The vector still fits if the text has kept its number.
		failure = fmt.Errorf("its vector can't be stored: %s", r.GetDetail())
	}
	if t.ctx.Err() == nil {
		t.giveUp(b.only(v.GetNumber()), failure)
	}
}

// replacement returns the mutation that replaces an outdated vector, or nil if the snippet has none any more. It writes
// the same text again, on the condition that the document hasn't changed since this function has read it.
func (t *term) replacement(b *batch, v *command.NumberedVector) (mutation *command.Mutation, err error) {
	ctx, cancel := context.WithTimeout(t.ctx, proposeTimeout)
	defer cancel()
	state, err := t.node.State(ctx)
	if err != nil {
		return nil, err
	}
	defer state.Close()
	only := span{v.GetNumber(), v.GetNumber() + 1}
	err = findOutdated(ctx, state, b.coll.ID, only, func(d *snippet.Document, one *snippet.Snippet) {
		// The document is in this shard, so its slot's old shard doesn't have it, which is what Move asserts.
		slot := command.DocumentSlot(b.coll.Name, d.ID, d.Owner)
		input := &command.SnippetInput{
			Content: one.Content, ContentHash: one.ContentHash[:],
			Vector: v.GetVector(), Model: markComposed(t.storedName(b.model)), ByEmbedder: new(true),
		}
		mutation = &command.Mutation{
			Collection: b.coll.Name,
			Condition:  &command.Condition{IfRevision: d.Revision},
			Place:      &command.Place{Slot: uint32(slot), Move: state.(searchableState).ArrivingMove(slot)},
			Op: &command.Mutation_PutSnippet{PutSnippet: &command.PutSnippet{
				Id: d.ID, Index: uint32(one.Index), Snippet: input, Metric: string(b.coll.Metric),
			}},
		}
	})
	return mutation, err
}

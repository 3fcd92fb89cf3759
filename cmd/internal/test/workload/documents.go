package workload

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// read reads one register.
func (w *worker) read(level client.Consistency) {
	o := w.begin(KindRead, w.key())
	embeddings := w.rng.IntN(3) == 0
	w.readAt(level, o, func(ctx context.Context, opts []client.ReadOption) (*Seen, client.Meta, error) {
		if embeddings {
			opts = append(opts, client.WithEmbeddings(client.AsBase64))
		}
		doc, meta, err := w.session.GetDocument(ctx, Registers, o.Key, opts...)
		if err != nil {
			return nil, meta, err
		}
		w.revisions[o.Key] = max(w.revisions[o.Key], doc.Revision)
		return see(doc, Registers, o.Key), meta, nil
	})
}

// mode decides how a write is sent: with a key, repeated until its outcome is
// known, or once without a key.
func (w *worker) mode(o *Op) (context.Context, context.CancelFunc, []client.WriteOption) {
	o.Keyed = w.rng.IntN(5) > 1 && w.access != Plain
	if o.Keyed {
		ctx, cancel := w.callContext(w.load.o.Patience)
		if w.rng.IntN(2) == 0 {
			return ctx, cancel, nil
		}
		return ctx, cancel, []client.WriteOption{client.OnEndpoint(w.endpoint())}
	}
	ctx, cancel := w.callContext(plainWait)
	return ctx, cancel, []client.WriteOption{client.WithoutIdempotencyKey(), client.OnEndpoint(w.endpoint())}
}

// register begins a write to a register, sometimes on a condition.
func (w *worker) register(kind string, conditional bool) *Op {
	o := w.begin(kind, w.key())
	o.Token = w.token()
	if !conditional {
		return o
	}
	if revision := w.revisions[o.Key]; revision > 0 {
		o.IfMatch = revision
	} else if kind == KindPut {
		o.IfAbsent = true
	}
	return o
}

// conditions returns the options for the condition of a write.
func (o *Op) conditions() []client.WriteOption {
	switch {
	case o.IfMatch > 0:
		return []client.WriteOption{client.IfMatch(o.IfMatch)}
	case o.IfAbsent:
		return []client.WriteOption{client.IfAbsent()}
	}
	return nil
}

// send makes a write of one document.
func (w *worker) send(o *Op, do func(ctx context.Context, opts []client.WriteOption) (client.Meta, error)) {
	ctx, cancel, opts := w.mode(o)
	defer cancel()
	meta, err := do(ctx, append(opts, o.conditions()...))
	w.finish(meta, err, o)
}

// write changes a register with a call of this kind, sometimes on a condition.
func (w *worker) write(kind string, conditional bool) {
	o := w.register(kind, conditional)
	w.send(o, func(ctx context.Context, opts []client.WriteOption) (meta client.Meta, err error) {
		text := textOf(o.Token)
		switch kind {
		case KindPut:
			_, meta, err = w.session.PutDocument(ctx, Registers, o.Key, registerOf(o.Token, o.Key), opts...)
		case KindPatch:
			_, meta, err = w.session.PatchDocument(ctx, Registers, o.Key, patchOf(o.Token), opts...)
		case KindPutSnippet:
			_, meta, err = w.session.PutSnippet(ctx, Registers, o.Key, 0, wire.SnippetInput{Content: text}, opts...)
		case KindPatchSnippet:
			_, meta, err = w.session.PatchSnippet(ctx, Registers, o.Key, 0, wire.SnippetPatch{Content: &text}, opts...)
		case KindEmbed:
			_, meta, err = w.session.PutEmbeddings(ctx, Registers, o.Key, embeddingsOf(o.Token), opts...)
		case KindVector:
			_, meta, err = w.session.PutVector(ctx, Registers, o.Key, 0, o.Token, vectorOf(o.Token), opts...)
		case KindDelete:
			meta, err = w.session.DeleteDocument(ctx, Registers, o.Key, opts...)
		}
		return meta, err
	})
}

func patchOf(token string) wire.DocumentPatch {
	in := documentOf(token)
	return wire.DocumentPatch{Title: &in.Title, Metadata: in.Metadata}
}

func embeddingsOf(token string) wire.EmbeddingsInput {
	return wire.EmbeddingsInput{
		Model:      token,
		Embeddings: []wire.EmbeddingInput{{Index: 0, Vector: vectorOf(token)}},
	}
}

// batch puts two documents at once, one of them with its embedding.
func (w *worker) batch() {
	a := w.register(KindPut, false)
	b := w.register(KindPut, false)
	if a.Key == b.Key {
		b.Key = fmt.Sprintf("%s-b", a.Key)
	}
	a.Model = true
	b.Call = a.Call
	first := registerOf(a.Token, a.Key)
	second := registerOf(b.Token, b.Key)
	embeddings := embeddingsOf(a.Token)
	ctx, cancel, opts := w.mode(a)
	defer cancel()
	b.Keyed = a.Keyed
	results, meta, err := w.session.Batch(ctx, Registers, []wire.Operation{
		{Op: wire.OpPutDoc, ID: a.Key, Doc: &first},
		{Op: wire.OpPutEmbeddings, ID: a.Key, Model: embeddings.Model, Embeddings: embeddings.Embeddings},
		{Op: wire.OpPutDoc, ID: b.Key, Doc: &second},
	}, opts...)
	w.finishBatch(meta, err, func() {
		if len(results.Results) == 3 {
			a.Created = results.Results[0].Status == 201
			b.Created = results.Results[2].Status == 201
		}
	}, a, b)
}

// create makes a document whose id the server chooses: a second application makes
// a second document.
func (w *worker) create() {
	o := w.begin(KindCreate, "")
	o.Token = w.token()
	o.Key = o.Token
	w.send(o, func(ctx context.Context, opts []client.WriteOption) (client.Meta, error) {
		doc, meta, err := w.session.CreateDocument(ctx, collCreates, documentOf(o.Token), opts...)
		if err == nil {
			w.load.remember(other{collCreates, doc.ID, o.Key})
		}
		return meta, err
	})
}

// pairWrite writes two documents in one batch, always with the same token.
func (w *worker) pairWrite() {
	o := w.begin(KindPairWrite, w.pair)
	o.Token = w.token()
	w.send(o, func(ctx context.Context, opts []client.WriteOption) (client.Meta, error) {
		doc := pairOf(o.Token, w.pair)
		_, meta, err := w.session.Batch(ctx, pairsOf(w.pair), []wire.Operation{
			{Op: wire.OpPutDoc, ID: w.pair + "-a", Doc: &doc}, {Op: wire.OpPutDoc, ID: w.pair + "-b", Doc: &doc},
		}, opts...)
		return meta, err
	})
}

// pairRead reads both documents of some client's pair in one listing.
func (w *worker) pairRead() {
	pair := w.somePair()
	o := w.begin(KindPairRead, pair)
	look := w.look
	if w.load.o.Shards { // a local read may show a batch in one shard and not yet in another
		look = func(o *Op, do readCall) { w.readAt(client.Linearizable(), o, do) }
	}
	look(o, func(ctx context.Context, opts []client.ReadOption) (*Seen, client.Meta, error) {
		query := client.ListQuery{Owner: &wire.Owner{Type: ownerPair, ID: pair}}
		if w.load.o.Shards {
			query = client.ListQuery{Limit: 1000}
		}
		list, meta, err := w.session.ListDocuments(ctx, pairsOf(pair), query, opts...)
		if err != nil {
			return nil, meta, err
		}
		items := list.Items
		if w.load.o.Shards {
			items = slices.DeleteFunc(items, func(d wire.Document) bool { return pairKey(d.ID) != pair })
		}
		return seePair(items), meta, nil
	})
}

// seePair reduces the documents of a pair to one: the first's title is its title,
// the second's its content.
func seePair(items []wire.Document) *Seen {
	if len(items) == 0 {
		return nil
	}
	a := items[0]
	s := &Seen{Revision: a.Revision, Title: a.Title, Titles: true}
	if len(items) != 2 {
		s.Damage = fmt.Sprintf("a pair has %d documents", len(items))
		return s
	}
	b := items[1]
	s.Content = b.Title
	s.Damage = cmp.Or(checkOwner(&a), checkOwner(&b))
	if a.Revision != b.Revision && a.Owner != nil || !strings.HasSuffix(a.ID, "-a") {
		s.Damage = fmt.Sprintf("%s has revision %d, %s has %d", a.ID, a.Revision, b.ID, b.Revision)
	}
	return s
}

package workload

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// other is a document outside the registers, and the key under which its writes
// are recorded.
type other struct{ coll, id, key string }

// maxOthers is how many of the newest ones are read.
const maxOthers = 256

// remember makes a document available to the reads of all clients.
func (w *Workload) remember(o other) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.remembered++
	if len(w.others) < maxOthers {
		w.others = append(w.others, o)
	} else {
		w.others[w.remembered%maxOthers] = o
	}
}

// other chooses a created or imported document, or half of a pair.
func (w *worker) other() other {
	w.load.mu.Lock()
	defer w.load.mu.Unlock()
	if len(w.load.others) == 0 || w.rng.IntN(3) == 0 {
		pair := w.somePair()
		return other{pairsOf(pair), pair + []string{"-a", "-b"}[w.rng.IntN(2)], pair}
	}
	return w.load.others[w.rng.IntN(len(w.load.others))]
}

// readCall sends a read and reduces the answer.
type readCall func(ctx context.Context, opts []client.ReadOption) (*Seen, client.Meta, error)

// look makes a read at any consistency level.
func (w *worker) look(o *Op, do readCall) {
	levels := []client.Consistency{
		client.Local(),
		client.Linearizable(),
		client.Bounded(boundMs * time.Millisecond),
		{Level: client.LevelSession},
	}
	w.readAt(levels[w.rng.IntN(len(levels))], o, do)
}

// readAt makes a read at this level from any node, or through the balancer. A linearizable read names no level, so that
// the checkers see the defaults of the client and of the node.
func (w *worker) readAt(level client.Consistency, o *Op, do readCall) {
	o.Level = level.Level
	o.BoundMs = level.MaxStaleness.Milliseconds()
	opts := []client.ReadOption{client.OnEndpoint(w.endpoint())}
	switch {
	case level.Level != client.LevelLinearizable:
		opts = append(opts, client.WithConsistency(level))
	case w.rng.IntN(2) == 0:
		opts = append(opts, client.WithConsistency(client.Consistency{})) // sends no level, like plain HTTP
	}
	ctx, cancel := w.callContext(readWait)
	defer cancel()
	seen, meta, err := do(ctx, opts)
	o.Seen = seen
	w.finish(meta, err, o)
}

// readOther reads a document outside the registers.
func (w *worker) readOther() {
	which := w.other()
	o := w.begin(KindReadOther, which.key)
	w.look(o, func(ctx context.Context, opts []client.ReadOption) (*Seen, client.Meta, error) {
		doc, meta, err := w.session.GetDocument(ctx, which.coll, which.id, opts...)
		if err != nil {
			return nil, meta, err
		}
		return see(doc, which.coll, which.id), meta, nil
	})
}

// removeOwner deletes a register by its owner.
func (w *worker) removeOwner() {
	o := w.register(KindDeleteOwner, false)
	w.deleteOwner(o, Registers, wire.Owner{Type: ownerRegister, ID: o.Key})
}

// pairRemove deletes both documents of this client's pair by their owner.
func (w *worker) pairRemove() {
	if w.load.o.Shards {
		w.pairWrite() // twins have no owner
		return
	}
	o := w.begin(KindPairDelete, w.pair)
	w.deleteOwner(o, collPairs, wire.Owner{Type: ownerPair, ID: w.pair})
}

func (w *worker) deleteOwner(o *Op, coll string, owner wire.Owner) {
	w.send(o, func(ctx context.Context, opts []client.WriteOption) (client.Meta, error) {
		result, meta, err := w.session.DeleteOwner(ctx, coll, owner, opts...)
		if err == nil {
			o.Deleted = result.Deleted
		}
		return meta, err
	})
}

// mixedBatch puts one document and changes or deletes another: both, or none.
func (w *worker) mixedBatch() {
	kinds := []string{KindPatch, KindDelete, KindPatchSnippet, KindPutSnippet}
	kind := kinds[w.rng.IntN(len(kinds))]
	a := w.register(KindPut, false)
	b := w.register(kind, w.rng.IntN(3) == 0)
	if a.Key == b.Key {
		a.Key += "-b"
	}
	b.Call = a.Call

	put := registerOf(a.Token, a.Key)
	first := wire.Operation{Op: wire.OpPutDoc, ID: a.Key, Doc: &put}
	second := wire.Operation{ID: b.Key, IfRevision: b.IfMatch}
	text := textOf(b.Token)
	index := 0
	switch kind {
	case KindDelete:
		second.Op = wire.OpDeleteDoc
	case KindPatch:
		patch := patchOf(b.Token)
		second.Op = wire.OpPatchDoc
		second.Patch = &patch
	case KindPatchSnippet:
		second.Op = wire.OpPatchSnippet
		second.Index = &index
		second.SnipPatch = &wire.SnippetPatch{Content: &text}
	case KindPutSnippet:
		second.Op = wire.OpPutSnippet
		second.Index = &index
		second.Snippet = &wire.SnippetInput{Content: text}
	}

	ctx, cancel, opts := w.mode(a)
	defer cancel()
	b.Keyed = a.Keyed
	results, meta, err := w.session.Batch(ctx, Registers, []wire.Operation{first, second}, opts...)
	w.finishBatch(meta, err, func() {
		if len(results.Results) == 2 {
			a.Created = results.Results[0].Status == http.StatusCreated
		}
	}, a, b)
}

// importDocuments imports some documents, through any node or the leader.
// Sometimes one comes twice, and the later line wins.
func (w *worker) importDocuments() {
	var (
		ops  []*Op
		docs []wire.DocumentInput
	)
	for range 2 + w.rng.IntN(4) {
		o := w.begin(KindImport, "")
		o.Token = w.token()
		o.Key = o.Token
		if len(ops) > 0 && w.rng.IntN(5) == 0 {
			o.Key = ops[len(ops)-1].Key
		}
		doc := documentOf(o.Token)
		doc.ID = o.Key
		ops = append(ops, o)
		docs = append(docs, doc)
	}
	opts := client.ImportOptions{OnResult: func(res wire.ImportResult) error {
		o := ops[res.Line-1]
		o.Return = w.load.History.Now()
		o.Index = res.Revision
		if w.load.o.Shards {
			o.Index = w.load.sequence.Add(1)
		}
		o.Code = res.Code
		o.Error = res.Detail
		if res.Status >= 200 && res.Status < 300 {
			o.Outcome = OK
		} else {
			o.Outcome = Failed
			o.Status = res.Status
		}
		return nil
	}}
	if w.rng.IntN(2) == 0 {
		opts.Endpoint = w.endpoint()
	}
	ctx, cancel := w.callContext(w.load.o.Patience)
	defer cancel()
	sum, err := w.client.ImportDocuments(ctx, collImports, slices.Values(docs), opts)
	for _, o := range ops {
		if o.Outcome == "" { // no answer to this line
			o.Return = w.load.History.Now()
			o.answered(client.Meta{}, err)
			if err == nil {
				o.Outcome = Failed
				o.Status = 400
				o.Error = "the import ended well without an answer to this line"
			}
		}
		o.Again = sum.Resumes > 0
		w.load.History.Add(o)
		if o.Outcome == OK {
			w.load.remember(other{collImports, o.Key, o.Key})
		}
	}
}

const (
	// A set of collections is used for a lifeTime, and has that many lives. Old
	// ones are deleted later.
	lifeTime = 8 * time.Second
	lives    = 2
)

// life chooses a collection that is created and deleted.
func (w *worker) life(old bool) string {
	round := w.load.History.Now() / int64(lifeTime)
	if old {
		round = max(0, round-1-w.rng.Int64N(3))
	}
	return fmt.Sprintf("%s%d-%d", collLife, round, w.rng.IntN(lives))
}

// condition sometimes puts a condition on a write.
func (w *worker) condition(o *Op) {
	switch revision := w.revisions[o.Key]; {
	case w.rng.IntN(3) > 0:
	case revision > 0:
		o.IfMatch = revision
	case o.Kind == KindCollPut:
		o.IfAbsent = true
	}
}

func (w *worker) collPut() {
	o := w.begin(KindCollPut, w.life(false))
	dimension := 1 + int(w.load.values.Add(1)%mostDimension)
	o.Token = fmt.Sprint(dimension)
	w.condition(o)
	w.send(o, func(ctx context.Context, opts []client.WriteOption) (client.Meta, error) {
		_, meta, err := w.session.PutCollection(ctx, o.Key, settingsOf(dimension), opts...)
		return meta, err
	})
}

func (w *worker) collRemove() {
	o := w.begin(KindCollDelete, w.life(w.rng.IntN(2) == 0))
	w.condition(o)
	w.send(o, func(ctx context.Context, opts []client.WriteOption) (client.Meta, error) {
		return w.session.DeleteCollection(ctx, o.Key, opts...)
	})
}

func (w *worker) collRead() {
	o := w.begin(KindCollRead, w.life(false))
	w.look(o, func(ctx context.Context, opts []client.ReadOption) (*Seen, client.Meta, error) {
		coll, meta, err := w.session.GetCollection(ctx, o.Key, opts...)
		if err != nil {
			return nil, meta, err
		}
		w.revisions[o.Key] = max(w.revisions[o.Key], coll.Revision)
		return seeCollection(coll), meta, nil
	})
}

// limits sets a rate limit for a collection that is never written.
func (w *worker) limits() {
	o := w.begin(KindLimits, limitsKey)
	token := int(w.load.values.Add(1))
	o.Token = fmt.Sprint(token)
	w.send(o, func(ctx context.Context, opts []client.WriteOption) (client.Meta, error) {
		_, meta, err := w.session.SetLimits(ctx, limitOf(token), opts...)
		return meta, err
	})
}

func (w *worker) readLimits() {
	o := w.begin(KindLimitsRead, limitsKey)
	w.look(o, func(ctx context.Context, opts []client.ReadOption) (*Seen, client.Meta, error) {
		limits, meta, err := w.session.Limits(ctx, opts...)
		if err != nil {
			return nil, meta, err
		}
		return seeLimits(limits), meta, nil
	})
}

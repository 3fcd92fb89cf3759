package httpapi

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/feed"
	"github.com/snipdb/snipdb/storage/snippet"
)

// followChanges responds with a page of the change feed. If the consumer has caught up, it waits up to max_wait for a
// change (long polling). A waiting request holds neither a view nor a permit of its class.
func followChanges(x *exchange) (*reply, error) {
	if err := x.readInput(); err != nil { // refuses a body
		return nil, err
	}
	in, err := x.feedRequest()
	if err != nil {
		return nil, err
	}
	// The wait ends early at shutdown, with an ordinary empty page.
	wait, cancel := context.WithTimeout(x.ctx(), x.query.maxWait)
	defer cancel()
	defer context.AfterFunc(x.s.running, cancel)()
	for waited := false; ; waited = true {
		rep, err := x.nextChanges(in, waited, wait.Err() != nil)
		if rep != nil || err != nil {
			return rep, err
		}
		x.rows.Release()
		if err := x.awaitChange(wait, in); err != nil {
			return nil, err
		}
		if x.ctx().Err() != nil { // a consumer may leave at any time, which must not count as a server error
			return x.writeChanges(in, &feed.Page{End: *in.Cursor})
		}
	}
}

// feedRequest parses the parameters of the change feed.
func (x *exchange) feedRequest() (in *feed.Request, err error) {
	in = &feed.Request{Collection: x.collection, Limit: x.query.limit}
	if in.Owner, err = x.owner(); err != nil {
		return nil, err
	}
	if text := x.params.Get(wire.ParamCursor); text != "" {
		if in.Cursor, err = feed.ParseCursor(text, in.Collection, in.Owner); err != nil {
			return nil, apierr.Param(wire.ParamCursor,
				"is not one that the change feed has returned for this collection and this owner")
		}
	}
	return in, nil
}

// fitMaxWait reconciles max_wait with the request's timeout. A timeout that the client has chosen bounds the whole
// request, so the wait leaves a tenth of it for the response. Otherwise, the wait is added to the default timeout.
func (x *exchange) fitMaxWait(chosen bool) {
	x.query.maxWait = min(x.query.maxWait, x.s.opts.MaxTimeout)
	if chosen {
		x.query.maxWait = min(x.query.maxWait, x.timeout*9/10)
	} else {
		x.timeout += x.query.maxWait
	}
}

// nextChanges reads a page and returns the reply. If there is nothing to report and the read is not the last one, it
// moves the request's cursor to the end of the feed instead, and returns nil.
func (x *exchange) nextChanges(in *feed.Request, waited, last bool) (*reply, error) {
	leave, err := x.enter()
	if err != nil {
		return nil, err
	}
	defer leave()
	page, err := x.readChanges(in)
	if err != nil {
		return nil, err
	}
	defer page.Close()
	if waited {
		if err := x.recheck(); err != nil {
			return nil, err
		}
	}
	if !page.Empty() || page.More {
		return x.writeChanges(in, page)
	}
	if !last {
		in.Cursor = &page.End
		return nil, nil
	}
	waitedInFull := x.query.maxWait > 0 && !x.s.isStopping()
	acceptsStale := x.params.Get(wire.ParamConsistency) == string(contract.Local)
	if waitedInFull && !acceptsStale {
		// A node that is cut off from its leader must not report "no changes" for ever, or no consumer would fail over.
		if err := x.s.readyWithoutVote(); err != nil {
			return nil, err
		}
	}
	return x.writeChanges(in, page)
}

func (x *exchange) readChanges(in *feed.Request) (*feed.Page, error) {
	want, err := x.consistency()
	if err != nil {
		return nil, err
	}
	// A node that can't serve the read must not take all of max_wait to say so.
	ctx, cancel := context.WithTimeout(x.ctx(), max(x.timeout-x.query.maxWait, x.s.opts.DefaultTimeout))
	defer cancel()
	page, err := budget.Read(ctx, func(ctx context.Context) (*feed.Page, error) {
		return x.s.backend.Changes(ctx, want, in)
	})
	switch {
	case errors.Is(err, feed.ErrNoCollection):
		err = query.NoCollection(x.collection)
	case errors.Is(err, feed.ErrExpired):
		err = apierr.New(wire.CodeCursorExpired, wire.ParamCursor, "the feed can't continue at this cursor, which is "+
			"too old, or from before a purge, a restore, a change of the shards or the creation of this collection; "+
			"discard what you have, and start over without a cursor")
	}
	return page, query.Waited(want, err)
}

// recheck repeats the checks whose result may have changed during a wait. It runs after the page was read, so the page
// has nothing that was written after the token's revocation.
func (x *exchange) recheck() error {
	scope := x.scope
	for _, check := range []func() error{x.authenticate, x.authorize, x.checkState} {
		if err := check(); err != nil {
			return err
		}
	}
	if x.scope != scope { // the cluster has got its first tokens
		return contract.ErrToken
	}
	return nil
}

// awaitChange waits until the feed may have a change, or ctx ends.
func (x *exchange) awaitChange(ctx context.Context, in *feed.Request) error {
	owner := fair.OwnerOf(ctx)
	if !x.s.consumers.TryAcquire(owner, 1) {
		x.s.metrics.CountOverload(string(classFeed))
		return &contract.OverloadError{
			Reason:     contract.Concurrency,
			RetryAfter: time.Second,
			Detail:     strconv.Itoa(x.s.opts.MaxConsumers) + " consumers wait here already; ask another node",
		}
	}
	defer x.s.consumers.Release(owner, 1)
	begun := x.s.opts.Now()
	x.s.backend.AwaitChange(ctx, in)
	x.start = x.start.Add(x.s.opts.Now().Sub(begun)) // keep the wait out of the latency metrics
	return nil
}

// writeChanges writes a wire.ChangeList. It ends the page early when it has contentPageBytes.
func (c *call) writeChanges(in *feed.Request, page *feed.Page) (*reply, error) {
	w := newContentWriter(c, nil, &snippet.Collection{Name: in.Collection}, wire.TypeJSON)
	w.text(`{"changes":[`)
	cursor := page.End
	more := page.More
	var written int
parts:
	for p, part := range page.Parts {
		// Each part is from one shard, which has its own view and its own id for the collection.
		w.snippets = part.Reader
		w.coll.ID = part.From.Collection
		for i := range part.Changes {
			w.comma(written)
			written++
			if err := w.change(&part.Changes[i]); err != nil {
				return nil, err
			}
			if w.size() >= contentPageBytes {
				cursor = page.CursorPast(p, i)
				more = true
				break parts
			}
		}
	}
	w.text(`],"cursor":"` + cursor.Encode(in.Collection, in.Owner)) // base64url: nothing to escape
	w.text(`","more":` + strconv.FormatBool(more) + "}\n")
	return w.end()
}

// change writes a wire.Change.
func (w *contentWriter) change(c *feed.Change) error {
	head := wire.Change{ID: c.DocumentKey().ID(), Owner: jsonbody.Owner(c.Owner), Deleted: c.Document == nil}
	if err := w.open(head); err != nil {
		return err
	}
	if c.Document != nil {
		w.text(`,"document":`)
		if err := w.document(c.Document, true); err != nil {
			return err
		}
	}
	w.text("}")
	return w.flush(contentPiece)
}

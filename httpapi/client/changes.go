package client

import (
	"context"
	"errors"
	"iter"
	"math/rand/v2"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// followWait is how long each request of a followed feed waits for a change. Proxies commonly allow a response 30 s
// or more. A node that hangs is noticed after this time plus Options.AttemptTimeout.
const followWait = 20 * time.Second

// ChangesQuery selects a page of a collection's change feed.
type ChangesQuery struct {
	// Cursor is the cursor of the previous page. Without one, the feed begins with all documents.
	Cursor string
	// Owner selects the changes of one owner. It must be the same for all pages.
	Owner wire.OwnerCondition
	// Limit is the maximum number of changes, 0 for the node's default.
	Limit int
	// MaxWait is how long to wait if there is no change. It is added to Options.Timeout and Options.AttemptTimeout.
	MaxWait time.Duration
}

// ListChanges returns a page of the change feed: the current state of each document that has changed since the cursor.
// If the error matches IsCursorExpired, start over without a cursor. Most programs use Changes instead.
func (c *Client) ListChanges(
	ctx context.Context, coll string, q ChangesQuery, opts ...ReadOption,
) (*wire.ChangeList, Meta, error) {
	query := ListQuery{Owner: q.Owner, Limit: q.Limit, Cursor: q.Cursor}.values()
	r, err := c.readRequest(path("collections", coll, "changes"), query, opts)
	if err != nil {
		return nil, Meta{}, err
	}
	if q.MaxWait > 0 {
		r.query.Set(wire.ParamMaxWait, q.MaxWait.String())
		r.wait = q.MaxWait
	}
	return call[wire.ChangeList](ctx, c, r)
}

// FeedOptions are the settings of Changes. The zero value reads all documents, and ends.
type FeedOptions struct {
	// Cursor is the cursor of the last event that an earlier run has processed.
	Cursor string
	// Owner selects the changes of one owner. It must be the same as when the cursor was made.
	Owner wire.OwnerCondition
	// Follow waits for further changes after the consumer has caught up, until the context ends.
	Follow bool
	// PageSize is the maximum number of changes in a request, 0 for the node's default.
	PageSize int
}

// FeedEvent is an event of Changes. Exactly one of Reset, Change and CaughtUp is set.
type FeedEvent struct {
	// Reset tells the consumer to discard its copy, because the feed begins with all documents: it was started without
	// a cursor, or its cursor has expired.
	Reset bool
	// Change is the current state of a document. Key documents by owner and id.
	Change *wire.Change
	// CaughtUp means that there are no further changes for now. It is repeated while the feed is idle, with a newer
	// cursor.
	CaughtUp bool
	// Cursor is safe to store once this event is processed. A feed that resumes from it may repeat changes, but misses
	// none.
	Cursor string
}

// Changes iterates over a collection's change feed. It fails over between nodes. If its cursor expires, it yields a
// Reset event and begins again with all documents. WithEmbeddings includes the vectors.
//
// An error ends the iteration: the collection was deleted (IsNotFound), the token was refused, or the context ended.
// An unavailable cluster ends it after Options.Timeout, like other calls. But with Follow, once a node has responded,
// the iterator outlasts an outage of any length; Options.OnRetry observes that.
func (c *Client) Changes(
	ctx context.Context, coll string, o FeedOptions, opts ...ReadOption,
) iter.Seq2[FeedEvent, error] {
	return func(yield func(FeedEvent, error) bool) {
		q := ChangesQuery{Cursor: o.Cursor, Owner: o.Owner, Limit: o.PageSize}
		responded := false
		for {
			page, _, err := c.ListChanges(ctx, coll, q, opts...)
			switch {
			case err == nil:
				if !yieldPage(page, q.Cursor, yield) {
					return
				}
				caughtUp := !page.More
				if caughtUp && !o.Follow {
					return
				}
				responded = true
				q.Cursor = page.Cursor
				// Only a consumer that has caught up waits, so that it gets its CaughtUp event without delay.
				q.MaxWait = 0
				if caughtUp {
					q.MaxWait = followWait
				}
				continue
			case ctx.Err() != nil:
				yield(FeedEvent{}, ctx.Err())
				return
			case IsCursorExpired(err) && q.Cursor != "":
				// Start over. Without a cursor, the next page begins with a Reset event.
				responded = true
				q.Cursor = ""
				q.MaxWait = 0
			case IsWrongCluster(err):
				// The cluster was restored from a backup, and the session is reset. The cursor decides what follows.
			case o.Follow && responded && gaveUp(err):
				// A node has responded before, so this is an outage and not a wrong address. Follow waits it out.
			default:
				yield(FeedEvent{}, err)
				return
			}
			// The jitter keeps consumers that failed together from returning together.
			if !sleep(ctx, c.core.opts.BaseBackoff+rand.N(c.core.opts.BaseBackoff)) {
				yield(FeedEvent{}, ctx.Err())
				return
			}
		}
	}
}

// yieldPage yields the events of the page that follows cursor, and returns false if the consumer has stopped.
func yieldPage(page *wire.ChangeList, cursor string, yield func(FeedEvent, error) bool) bool {
	// A consumer that was interrupted within the first page has documents but no cursor. It would never learn of
	// their deletion, so every start without a cursor is a reset.
	if cursor == "" && !yield(FeedEvent{Reset: true}, nil) {
		return false
	}
	for i := range page.Changes {
		if i == len(page.Changes)-1 { // the page's cursor is safe only after its last change
			cursor = page.Cursor
		}
		if !yield(FeedEvent{Change: &page.Changes[i], Cursor: cursor}, nil) {
			return false
		}
	}
	return page.More || yield(FeedEvent{CaughtUp: true, Cursor: page.Cursor}, nil)
}

// gaveUp reports whether a call failed for a temporary reason, and ran out of time or attempts.
func gaveUp(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.GaveUp != ""
}

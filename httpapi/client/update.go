package client

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// UpdateDocument is an optimistic read-modify-write: it reads a document and applies the patch that fn returns. If the
// document has changed in between, it starts over, until the context ends or Options.Timeout has passed. So fn may be
// called several times.
func (c *Client) UpdateDocument(
	ctx context.Context, coll, id string, fn func(*wire.Document) (wire.DocumentPatch, error),
) (*wire.Document, Meta, error) {
	return c.UpdateOwnedDocument(ctx, coll, (*wire.Owner)(nil).OrAny(), id, fn)
}

// UpdateOwnedDocument is UpdateDocument for the document of an owner: see OwnedBy.
func (c *Client) UpdateOwnedDocument(
	ctx context.Context, coll string, owner wire.OwnerCondition, id string,
	fn func(*wire.Document) (wire.DocumentPatch, error),
) (*wire.Document, Meta, error) {
	ctx, cancel := context.WithTimeout(ctx, c.core.opts.Timeout)
	defer cancel()
	for pause := time.Millisecond; ; pause = min(2*pause, 100*time.Millisecond) {
		// A stale read would fail the patch's condition again and again.
		doc, meta, err := c.GetDocument(ctx, coll, id, OwnedBy(owner), WithConsistency(Linearizable()))
		if err != nil {
			return nil, meta, err
		}
		patch, err := fn(doc)
		if err != nil {
			return nil, meta, err
		}
		out, meta, err := c.PatchDocument(ctx, coll, id, patch, IfMatch(doc.Revision), OwnedBy(owner))
		// The jitter keeps competing updates from colliding again and again.
		if CodeOf(err) != wire.CodeRevisionMismatch || !sleep(ctx, rand.N(pause)) {
			return out, meta, err
		}
	}
}

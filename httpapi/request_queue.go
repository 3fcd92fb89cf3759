package httpapi

import (
	"cmp"
	"context"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file decides whose share of the node's queues a request uses. Permits and memory are granted before the body is
// read, so they go by what the token and the URL say. The queues of writes come later, and go by the body too.

// queuedFor returns the owner whose share of the node's queues the request uses: the token's owner, or else the one
// that the path or the query names, or else the token. So an owner gains nothing by having several tokens, and the
// users of an application that has one token for all of them don't starve each other.
func (x *exchange) queuedFor() fair.Owner {
	owner := x.namedOwner()
	return cmp.Or(fair.DocumentOwner(owner.Type, owner.ID), fair.Token(x.who.name))
}

// smallBodyBytes is the size of the largest small body. It has room for a turn of a chat with a vector as JSON.
const smallBodyBytes = 64 << 10

// queueOfBody returns the owner whose share of the memory a body of that size uses. If only the bodies tell a token's
// users apart, its small bodies have a share of their own, which one user's large ones can't use up.
func (x *exchange) queueOfBody(bytes int64) fair.Owner {
	queue := fair.OwnerOf(x.ctx())
	if bytes <= smallBodyBytes && x.namedOwner().IsZero() {
		queue += " small"
	}
	return queue
}

type queuedByBodyKey struct{}

// withQueue returns a context whose work is queued for owner, which is the result of queuedFor. If neither the token
// nor the URL of a write names an owner, the context lets its commands name one. That doesn't apply to imports and
// uploads, or a file with a thousand owners would get a thousand shares.
func (x *exchange) withQueue(ctx context.Context, owner fair.Owner) context.Context {
	ctx = fair.WithOwner(ctx, owner)
	if x.route.Class == classWrite && x.namedOwner().IsZero() {
		return context.WithValue(ctx, queuedByBodyKey{}, true)
	}
	return ctx
}

// queueOfCommand returns the owner in whose queue a command of a request waits.
func queueOfCommand(ctx context.Context, c *command.Command) fair.Owner {
	if ctx.Value(queuedByBodyKey{}) == nil {
		return fair.OwnerOf(ctx)
	}
	owner := write.OnlyOwner(c)
	return cmp.Or(fair.DocumentOwner(owner.Type, owner.ID), fair.OwnerOf(ctx))
}

// queueOfImport returns the owner in whose queue all lines of an import wait. The imports of an application are told
// apart by the owner of their first line. They never share a queue with its other writes or with the node's own
// commands, which would wait behind a whole window of lines.
func (x *exchange) queueOfImport(first *wire.Owner) fair.Owner {
	queue := x.queuedFor()
	if !x.namedOwner().IsZero() {
		return queue
	}
	queue += " import "
	if first != nil {
		queue += fair.DocumentOwner(first.Type, first.ID)
	}
	return queue
}

// queueOfThrottledImport returns whose share an import uses while it waits for a rate limit. A caller has a share for
// each collection, so that the imports into one rate-limited collection can't use up the reserved permits. A token for
// one owner has a single share, because it could otherwise take all reserved permits by creating collections.
func (x *exchange) queueOfThrottledImport() fair.Owner {
	owner := fair.OwnerOf(x.ctx())
	if x.scope.IsZero() {
		owner += fair.Owner(" " + x.collection)
	}
	return owner
}

// Package fair divides scarce resources fairly among the owners whose requests wait for them.
//
// A request's context names its Owner. A Semaphore shares permits or bytes by max-min fairness, and a Queue serves its
// owners round-robin. Both are work-conserving: an owner without competitors may use the whole capacity.
package fair

import "context"

// Owner identifies those whose requests count as one in a queue. The zero value stands for everybody who is not told
// apart: anonymous requests that name no owner, and the node's own work.
type Owner string

// DocumentOwner returns the Owner for an owner of documents, and the zero Owner if there is none.
func DocumentOwner(ownerType, id string) Owner {
	if ownerType == "" && id == "" {
		return ""
	}
	return Owner(ownerType + "/" + id)
}

// Token returns the Owner for those requests of a token that are not for one owner of documents.
func Token(id string) Owner { return Owner(id) } // an id has no slash, so it differs from every DocumentOwner

// Node returns the Owner for the requests of another node, which has put its own clients in a fair order.
func Node(id string) Owner { return Owner("node " + id) }

type ownerKey struct{}

// WithOwner returns a context whose work is queued for o.
func WithOwner(ctx context.Context, o Owner) context.Context {
	if OwnerOf(ctx) == o {
		return ctx
	}
	return context.WithValue(ctx, ownerKey{}, o)
}

// OwnerOf returns the Owner for which the work of ctx is queued.
func OwnerOf(ctx context.Context) Owner {
	o, _ := ctx.Value(ownerKey{}).(Owner)
	return o
}

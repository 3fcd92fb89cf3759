package httpapi

import (
	"context"
	"net/http"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/snippet"
)

// beginActivity starts recording a request that has passed the checks, and returns a context that measures the
// request's time in queues. Health probes and admin requests aren't recorded here; admin changes are logged by audit.
func (x *exchange) beginActivity(ctx context.Context) context.Context {
	if x.route.Class == classAdmin || x.route.Class == classHealth {
		return ctx
	}
	a := &x.activity
	a.Recorder = x.s.recorder
	a.ID = x.requestID
	a.Token = x.who.name
	a.Collection = x.collection
	a.Method = x.route.Method
	a.Route = x.route.Path
	a.Start = x.start
	a.For(x.namedOwner())
	return fair.WithWaits(ctx, &a.Waits)
}

// namedOwner returns the token's owner, or else the owner in the path or the query, or else the zero owner.
func (x *exchange) namedOwner() snippet.Owner {
	if !x.scope.IsZero() {
		return x.scope
	}
	owner, _ := x.owner() // the handler reports wrong parameters
	return owner
}

func getActivity(c *call) (*reply, error) {
	busiest := c.s.recorder.Busiest()
	busiest.Node = c.s.backend.NodeID()
	return &reply{status: http.StatusOK, body: busiest}, nil
}

// Package fallback lets snipctl remember, recall and forget facts with nodes of any release. Each call first goes to a
// node. If the node is too old to have the route, this package runs the server's code for facts on the client side,
// using ordinary listings, searches and batches.
//
// It is importable only because Go has no internal packages between top-level folders. Use package client instead.
package fallback

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/internal/facts"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// linearizable makes a read see every earlier write, also those of other processes.
var linearizable = client.WithConsistency(client.Linearizable())

// Remember is like Client.Remember with WaitEmbedded, but also works with older nodes. token must be the token that cl
// authenticates with. warning comes from the node's response.
func Remember(
	ctx context.Context, cl *client.Client, collection, token string, in wire.RememberInput,
) (out *wire.RememberResult, warning string, err error) {
	out, meta, err := cl.Remember(ctx, collection, in, client.WaitEmbedded())
	if !lacksRoute(err) {
		return out, meta.Warning, err
	}
	s := &store{cl: cl, collection: collection, token: token, reads: []client.ReadOption{linearizable}}
	out, err = facts.Remember(ctx, s, in)
	if err != nil {
		return nil, "", asResponse(err)
	}
	warning = s.warning
	facts.AddSimilar(ctx, s, in.Text, out, error.Error)
	return out, warning, nil
}

// Recall is like Client.Recall, but also works with older nodes. warning comes from the node's response.
func Recall(
	ctx context.Context, cl *client.Client, collection string, in wire.RecallInput, opts ...client.ReadOption,
) (out *wire.RecallResult, warning string, err error) {
	out, meta, err := cl.Recall(ctx, collection, in, opts...)
	if !in.Now.IsZero() && (refusesField(err) || lacksRoute(err)) {
		in.Now = time.Time{}
		out, warning, err = Recall(ctx, cl, collection, in, opts...)
		if err == nil {
			const note = "the database is of an older release, so it reads the query's dates in UTC"
			out.Warning = strings.TrimSuffix(note+"; "+out.Warning, "; ")
		}
		return out, warning, err
	}
	if in.BySaved && refusesField(err) {
		out, meta, err = cl.Recall(ctx, collection, byLastChange(in), opts...)
	}
	// There is no fallback for in.Owners, because a node without the route can't list several owners' documents either.
	if !lacksRoute(err) || in.Owners != nil {
		return out, meta.Warning, err
	}
	s := &store{cl: cl, collection: collection, reads: opts}
	out, err = facts.Recall(ctx, s, byLastChange(in))
	return out, s.warning, asResponse(err)
}

// byLastChange adapts a recall to older releases, which don't know saved_at: it filters and sorts by updated_at
// instead.
func byLastChange(in wire.RecallInput) wire.RecallInput {
	in.UpdatedSince = cmp.Or(in.UpdatedSince, in.SavedSince)
	in.UpdatedBefore = cmp.Or(in.UpdatedBefore, in.SavedBefore)
	in.SavedSince = nil
	in.SavedBefore = nil
	in.BySaved = false
	return in
}

// Forget is like Client.Forget, but also works with older nodes.
func Forget(
	ctx context.Context, cl *client.Client, collection string, in wire.ForgetInput,
) (*wire.ForgetResult, error) {
	out, _, err := cl.Forget(ctx, collection, in)
	if !lacksRoute(err) {
		return out, err
	}
	out, err = facts.Forget(ctx, &store{cl: cl, collection: collection, reads: []client.ReadOption{linearizable}}, in)
	return out, asResponse(err)
}

func lacksRoute(err error) bool { return client.CodeOf(err) == wire.CodeRouteNotFound }

// asResponse converts a *facts.Error to the *client.Error that the caller would have got from a node. It returns other
// errors unchanged.
func asResponse(err error) error {
	refused, ok := errors.AsType[*facts.Error](err)
	if !ok {
		return err
	}
	return &client.Error{Status: refused.Code.Info().Status, Problem: wire.Problem{
		Code: refused.Code, Field: refused.Field, Detail: refused.Detail, Outcome: client.OutcomeNotApplied,
	}}
}

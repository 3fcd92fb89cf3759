// Package fallback lets snipctl use facts with nodes of any release. It sends each call to a node, and if that lacks
// the route, it runs the server's own rules here, over listings, searches and batches.
//
// It is importable only because Go has no internal packages between top-level folders. Use package client instead.
package fallback

import (
	"cmp"
	"context"
	"errors"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/internal/facts"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// linearizable makes a read see every earlier write, also those of other processes.
var linearizable = client.WithConsistency(client.Linearizable())

// Remember is Client.Remember with WaitEmbedded. token is the client's. warning comes from the node's response.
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

// Recall is Client.Recall. warning comes from the node's response.
func Recall(
	ctx context.Context, cl *client.Client, collection string, in wire.RecallInput, opts ...client.ReadOption,
) (out *wire.RecallResult, warning string, err error) {
	out, meta, err := cl.Recall(ctx, collection, in, opts...)
	if in.BySaved && refusesField(err) {
		out, meta, err = cl.Recall(ctx, collection, byLastChange(in), opts...)
	}
	if !lacksRoute(err) || in.Owners != nil { // a node without the route can't list several owners either
		return out, meta.Warning, err
	}
	s := &store{cl: cl, collection: collection, reads: opts}
	out, err = facts.Recall(ctx, s, byLastChange(in))
	return out, s.warning, asResponse(err)
}

// byLastChange returns a recall for older releases, in which the last change stands in for the time of saving.
func byLastChange(in wire.RecallInput) wire.RecallInput {
	in.UpdatedSince = cmp.Or(in.UpdatedSince, in.SavedSince)
	in.UpdatedBefore = cmp.Or(in.UpdatedBefore, in.SavedBefore)
	in.SavedSince = nil
	in.SavedBefore = nil
	in.BySaved = false
	return in
}

// Forget is Client.Forget.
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

// asResponse returns a refusal by the rules as a node would have sent it.
func asResponse(err error) error {
	refused, ok := errors.AsType[*facts.Error](err)
	if !ok {
		return err
	}
	return &client.Error{Status: refused.Code.Info().Status, Problem: wire.Problem{
		Code: refused.Code, Field: refused.Field, Detail: refused.Detail, Outcome: client.OutcomeNotApplied,
	}}
}

package client

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// Remember stores a fact. The facts in in.Replaces become its former versions in the same atomic write. If another fact
// has replaced one of them first, the call fails with an error for which IsConflict is true. The result lists similar
// facts, which the new fact may also have made outdated. With WaitEmbedded, the next Recall finds the fact by its
// meaning.
//
// A node of an older release refuses in.KeepPermanent. If the new fact is permanent, the option makes no difference,
// and Remember repeats the call without it.
func (c *Client) Remember(
	ctx context.Context, coll string, in wire.RememberInput, opts ...WriteOption,
) (*wire.RememberResult, Meta, error) {
	route := path("collections", coll, "remember")
	in.KeepPermanent = in.KeepPermanent && len(in.Replaces) > 0
	out, meta, err := postDivisible[wire.RememberResult](ctx, c, route, in, opts)
	if !refusesKeepPermanent(err) || !c.isPermanent(ctx, coll, in, writeConfig(opts)) {
		return out, meta, err
	}
	in.KeepPermanent = false
	// The text may already be stored with a lifetime, which the node would otherwise pass on to the replaced facts.
	in.Days = maxFactDays + 1
	return postDivisible[wire.RememberResult](ctx, c, route, in, opts)
}

// maxFactDays is the number of days above which a fact never expires.
const maxFactDays = 36_500

func refusesKeepPermanent(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Problem.Code == wire.CodeInvalidJSON && e.Problem.Field == "keep_permanent" && !OutcomeUnknown(err)
}

// isPermanent reports whether a call of Remember is sure to store no temporary fact. A fact without days inherits the
// longest lifetime of those that it replaces.
func (c *Client) isPermanent(ctx context.Context, coll string, in wire.RememberInput, cfg *callConfig) bool {
	if in.Days != 0 {
		return in.Days > maxFactDays
	}
	request := wire.RecallInput{IDs: in.Replaces, Owner: in.Owner, History: true, MaxTextBytes: 1}
	replaced, _, err := c.Recall(ctx, coll, request, OwnedBy(cfg.owner), WithConsistency(Linearizable()))
	if err != nil {
		return false
	}
	neverExpires := func(f wire.Fact) bool { return f.ExpiresAt == nil }
	// If none of the ids exists, the node's refusal will say so.
	return len(replaced.Facts) == 0 || slices.ContainsFunc(replaced.Facts, neverExpires)
}

// Recall searches the current facts, or lists them if in.Text is empty. If the text matches a former version of a fact,
// Recall returns the current version instead. A collection that doesn't exist gives an empty result. Pass in.Owners and
// in.IDs through Only if they may be nil.
func (c *Client) Recall(
	ctx context.Context, coll string, in wire.RecallInput, opts ...ReadOption,
) (_ *wire.RecallResult, _ Meta, err error) {
	cfg := readConfig(opts)
	if cfg.embeddings != "" {
		return nil, Meta{}, errors.New("client: Recall does not take WithEmbeddings")
	}
	in.Owner, err = cfg.ownerOr(in.Owner)
	if err != nil {
		return nil, Meta{}, err
	}
	in.Owners, err = cfg.ownersBeside(in.Owners)
	if err != nil {
		return nil, Meta{}, err
	}
	if isEmptyList(in.Owners) || isEmptyList(in.IDs) {
		return &wire.RecallResult{Facts: []wire.Fact{}}, Meta{}, nil
	}
	r := &request{
		method: http.MethodPost,
		path:   path("collections", coll, "recall"),
		query:  url.Values{},
		kind:   kindRead,
		pin:    cfg.endpoint,
	}
	if err := c.addConsistency(cfg, r.query); err != nil {
		return nil, Meta{}, err
	}
	if err := r.encode(in); err != nil {
		return nil, Meta{}, err
	}
	return call[wire.RecallResult](ctx, c, r)
}

// Forget deletes current facts together with their former versions. If an id names a former version, Forget deletes
// only that version.
func (c *Client) Forget(
	ctx context.Context, coll string, in wire.ForgetInput, opts ...WriteOption,
) (*wire.ForgetResult, Meta, error) {
	if isEmptyList(in.IDs) {
		return &wire.ForgetResult{Forgotten: []string{}}, Meta{}, nil
	}
	return postDivisible[wire.ForgetResult](ctx, c, path("collections", coll, "forget"), in, opts)
}

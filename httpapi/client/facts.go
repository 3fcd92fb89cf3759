package client

import (
	"context"
	"errors"
	"net/http"
	"net/url"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// Remember stores a fact. The facts in in.Replaces become its former versions in the same atomic write. If another fact
// has replaced one of them first, the call fails with an error for which IsConflict is true. The result lists similar
// facts, which the new fact may also have made outdated. With WaitEmbedded, the next Recall finds the fact by its
// meaning.
func (c *Client) Remember(
	ctx context.Context, coll string, in wire.RememberInput, opts ...WriteOption,
) (*wire.RememberResult, Meta, error) {
	route := path("collections", coll, "remember")
	out, meta, err := postDivisible[wire.RememberResult](ctx, c, route, in, opts)
	if err == nil && out.Incomplete {
		return nil, meta, errIncomplete(http.MethodPost, route, out.Notes...)
	}
	return out, meta, err
}

// Recall searches the current facts, or lists them if in.Text is empty. If the text matches a former version of a fact,
// Recall returns the current version instead. A collection that doesn't exist gives an empty result.
func (c *Client) Recall(
	ctx context.Context, coll string, in wire.RecallInput, opts ...ReadOption,
) (_ *wire.RecallResult, _ Meta, err error) {
	cfg := readConfig(opts)
	if cfg.embeddings != "" {
		return nil, Meta{}, errors.New("client: Recall does not take WithEmbeddings")
	}
	in.Owner, err = cfg.conditionOr(in.Owner)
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

// Forget deletes facts together with the former versions that they have replaced for good. Those that were waiting
// are current again. With in.DryRun, nothing is deleted, and the result says what would be.
func (c *Client) Forget(
	ctx context.Context, coll string, in wire.ForgetInput, opts ...WriteOption,
) (*wire.ForgetResult, Meta, error) {
	if len(in.IDs) == 0 {
		return &wire.ForgetResult{Forgotten: []string{}}, Meta{}, nil
	}
	route := path("collections", coll, "forget")
	out, meta, err := postDivisible[wire.ForgetResult](ctx, c, route, in, opts)
	if err == nil && out.Incomplete {
		return nil, meta, errIncomplete(http.MethodPost, route, out.Notes...)
	}
	return out, meta, err
}

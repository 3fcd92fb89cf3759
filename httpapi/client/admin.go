package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// Status returns the cluster as one node sees it. OnEndpoint chooses the node;
// no other option is allowed.
func (c *Client) Status(ctx context.Context, opts ...ReadOption) (*wire.Status, Meta, error) {
	return ask[wire.Status](ctx, c, http.MethodGet, path("cluster", "status"), opts)
}

// Members returns the members of the cluster as one node knows them. OnEndpoint
// is the only option allowed.
func (c *Client) Members(ctx context.Context, opts ...ReadOption) (*wire.MemberList, Meta, error) {
	return ask[wire.MemberList](ctx, c, http.MethodGet, path("cluster", "members"), opts)
}

// Identity returns the ids of one node and its cluster.
func (c *Client) Identity(ctx context.Context, endpoint string) (*wire.Identity, Meta, error) {
	return ask[wire.Identity](ctx, c, http.MethodGet, path("cluster", "identity"), []ReadOption{OnEndpoint(endpoint)})
}

// AddMember adds a node. Membership changes carry no idempotency key, so this is
// not retried once it may have been applied. Adding an existing member again is a
// no-op if the address is the same, and an error if it differs.
func (c *Client) AddMember(ctx context.Context, in wire.MemberInput, opts ...WriteOption) (Meta, error) {
	_, meta, err := change[json.RawMessage](ctx, c, http.MethodPost, path("cluster", "members"), in, opts)
	return meta, err
}

// RemoveMember removes the node with the given id. It fails if the remaining
// reachable voters are not a quorum, unless Force is given.
func (c *Client) RemoveMember(ctx context.Context, id string, opts ...WriteOption) (Meta, error) {
	return c.remove(ctx, path("cluster", "members", id), opts)
}

// RemoveShard gives up a dead shard and all its documents, if Force is given. Otherwise it fails, and the error says
// what would be lost.
func (c *Client) RemoveShard(ctx context.Context, shard string, opts ...WriteOption) (Meta, error) {
	return c.remove(ctx, path("cluster", "shards", shard), opts)
}

func (c *Client) remove(ctx context.Context, path string, opts []WriteOption) (Meta, error) {
	r := &request{method: http.MethodDelete, path: path}
	if writeConfig(opts).force {
		r.query = url.Values{wire.ParamForce: {"true"}}
	}
	_, meta, err := send[json.RawMessage](ctx, c, r, nil, opts)
	return meta, err
}

// PromoteMember makes a learner a voter.
func (c *Client) PromoteMember(ctx context.Context, id string, opts ...WriteOption) (Meta, error) {
	_, meta, err := change[json.RawMessage](
		ctx, c, http.MethodPost, path("cluster", "members", id, "promote"), nil, opts,
	)
	return meta, err
}

// TransferLeader transfers leadership to the named member, or to one the leader
// chooses if to is empty. It is an error if a different member becomes the leader.
func (c *Client) TransferLeader(
	ctx context.Context, to string, opts ...WriteOption,
) (*wire.TransferResult, Meta, error) {
	out, meta, err := change[wire.TransferResult](
		ctx, c, http.MethodPost, path("cluster", "transfer-leader"), wire.TransferInput{To: to}, opts,
	)
	if err == nil {
		c.core.pool.leaderIs(out.Leader)
	}
	return out, meta, err
}

// DrainShard moves all data of a shard to the others, in the background. Status shows the progress.
func (c *Client) DrainShard(ctx context.Context, shard string, opts ...WriteOption) (Meta, error) {
	route := path("cluster", "shards", shard, "drain")
	_, meta, err := change[json.RawMessage](ctx, c, http.MethodPost, route, nil, opts)
	return meta, err
}

// Snapshot tells one node to take a snapshot. An empty endpoint means any node.
func (c *Client) Snapshot(ctx context.Context, endpoint string) (*wire.SnapshotResult, Meta, error) {
	r := &request{method: http.MethodPost, path: path("cluster", "snapshot"), kind: kindNode, pin: endpoint}
	return call[wire.SnapshotResult](ctx, c, r)
}

// Consistency compares the latest state hashes that the nodes have recorded. It
// writes nothing. OnEndpoint is the only option allowed.
func (c *Client) Consistency(ctx context.Context, opts ...ReadOption) (*wire.Consistency, Meta, error) {
	return ask[wire.Consistency](ctx, c, http.MethodGet, path("cluster", "consistency"), opts)
}

// CheckConsistency has all nodes record a hash of their state now and compares
// the hashes. An empty endpoint means any node.
func (c *Client) CheckConsistency(ctx context.Context, endpoint string) (*wire.Consistency, Meta, error) {
	r := &request{method: http.MethodPost, path: path("cluster", "consistency"), kind: kindNode, pin: endpoint}
	return call[wire.Consistency](ctx, c, r)
}

// StartVerification starts a background scan in which one node reads its whole
// state and recomputes the hash, at up to mibPerSecond (0 means no limit). If a
// scan is already running, it is returned, and Meta.Status is 200 instead of 202.
func (c *Client) StartVerification(
	ctx context.Context, endpoint string, mibPerSecond int,
) (*wire.Verification, Meta, error) {
	r := &request{method: http.MethodPost, path: path("cluster", "verification"), kind: kindNode, pin: endpoint,
		query: url.Values{wire.ParamRate: {strconv.Itoa(mibPerSecond)}}}
	return call[wire.Verification](ctx, c, r)
}

// Report returns the results of one node's diagnostic probes. If only is set, the report is limited to the probes with
// that name, such as "raft port". If store is set, the node checks the folder at that URL instead of its configured
// backup store.
func (c *Client) Report(ctx context.Context, endpoint, only, store string) (*wire.Report, Meta, error) {
	query := url.Values{}
	if only != "" {
		query.Set(wire.ParamOnly, only)
	}
	if store != "" {
		query.Set(wire.ParamStore, store)
	}
	r := &request{method: http.MethodGet, path: path("cluster", "report"), kind: kindNode, pin: endpoint, query: query}
	return call[wire.Report](ctx, c, r)
}

// Activity returns the owners whose requests have kept one node busy in the last minutes.
func (c *Client) Activity(ctx context.Context, endpoint string) (*wire.Activity, Meta, error) {
	r := &request{method: http.MethodGet, path: path("cluster", "activity"), kind: kindNode, pin: endpoint}
	return call[wire.Activity](ctx, c, r)
}

// Verification returns the latest full scan of one node's state.
func (c *Client) Verification(ctx context.Context, endpoint string) (*wire.Verification, Meta, error) {
	r := &request{method: http.MethodGet, path: path("cluster", "verification"), kind: kindNode, pin: endpoint}
	return call[wire.Verification](ctx, c, r)
}

// StopVerification stops the full scan running on one node, if any.
func (c *Client) StopVerification(ctx context.Context, endpoint string) (*wire.Verification, Meta, error) {
	r := &request{method: http.MethodDelete, path: path("cluster", "verification"), kind: kindNode, pin: endpoint}
	return call[wire.Verification](ctx, c, r)
}

// StartIDIndexCheck has one node compare the documents of all shards with the id index, in the background. If a check
// is already running there, it is returned, and Meta.Status is 200 instead of 202.
func (c *Client) StartIDIndexCheck(
	ctx context.Context, endpoint string, in wire.IDIndexInput,
) (*wire.IDIndexCheck, Meta, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, Meta{}, err
	}
	r := &request{method: http.MethodPost, path: path("cluster", "id-index"), kind: kindNode, pin: endpoint,
		body: body, contentType: wire.TypeJSON}
	return call[wire.IDIndexCheck](ctx, c, r)
}

// IDIndexCheck returns one node's latest check of the id index.
func (c *Client) IDIndexCheck(ctx context.Context, endpoint string) (*wire.IDIndexCheck, Meta, error) {
	r := &request{method: http.MethodGet, path: path("cluster", "id-index"), kind: kindNode, pin: endpoint}
	return call[wire.IDIndexCheck](ctx, c, r)
}

// StartPurge has one node remove deleted data from the files of all nodes, in the background. If that node is
// coordinating a purge already, that one is returned, and Meta.Status is 200 instead of 202. It may not cover the
// latest deletions, so wait for its end and start another.
func (c *Client) StartPurge(ctx context.Context, endpoint string, in wire.PurgeInput) (*wire.Purge, Meta, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, Meta{}, err
	}
	r := &request{method: http.MethodPost, path: path("cluster", "purge"), kind: kindNode, pin: endpoint,
		body: body, contentType: wire.TypeJSON}
	return call[wire.Purge](ctx, c, r)
}

// Purge returns the latest purge that one node has coordinated.
func (c *Client) Purge(ctx context.Context, endpoint string) (*wire.Purge, Meta, error) {
	r := &request{method: http.MethodGet, path: path("cluster", "purge"), kind: kindNode, pin: endpoint}
	return call[wire.Purge](ctx, c, r)
}

// StartBackup starts a task on a backup store, which one node runs in the background. If a task is
// already running there, it is returned, and Meta.Status is 200 instead of 202.
func (c *Client) StartBackup(
	ctx context.Context, endpoint string, in wire.BackupInput,
) (*wire.BackupTask, Meta, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, Meta{}, err
	}
	r := &request{method: http.MethodPost, path: path("cluster", "backup"), kind: kindNode, pin: endpoint,
		body: body, contentType: wire.TypeJSON}
	return call[wire.BackupTask](ctx, c, r)
}

// Backup returns the newest backup task of one node.
func (c *Client) Backup(ctx context.Context, endpoint string) (*wire.BackupTask, Meta, error) {
	r := &request{method: http.MethodGet, path: path("cluster", "backup"), kind: kindNode, pin: endpoint}
	return call[wire.BackupTask](ctx, c, r)
}

// Limits returns the rate limits and the default quota of the cluster. WithConsistency and Session apply
// to it as they do to reads of documents.
func (c *Client) Limits(ctx context.Context, opts ...ReadOption) (*wire.Limits, Meta, error) {
	return read[wire.Limits](ctx, c, path("cluster", "limits"), nil, opts)
}

// SetLimits replaces the rate limits of the cluster, its default quota, or both. A field that is nil stays as it is.
func (c *Client) SetLimits(ctx context.Context, in wire.Limits, opts ...WriteOption) (*wire.Limits, Meta, error) {
	return write[wire.Limits](ctx, c, http.MethodPut, path("cluster", "limits"), in, opts)
}

// CreateToken makes a token. Only this answer has its secret. Without an idempotency key the
// call is not repeated once the token may exist; if the answer is lost, make another one.
func (c *Client) CreateToken(ctx context.Context, in wire.TokenInput, opts ...WriteOption) (*wire.Token, Meta, error) {
	return change[wire.Token](ctx, c, http.MethodPost, path("tokens"), in, opts)
}

// Tokens returns the tokens of the cluster, without their secrets.
func (c *Client) Tokens(ctx context.Context, opts ...ReadOption) (*wire.TokenList, Meta, error) {
	return read[wire.TokenList](ctx, c, path("tokens"), nil, opts)
}

// Access returns what the client's token may do. Unlike Tokens, it needs no administrator.
func (c *Client) Access(ctx context.Context, opts ...ReadOption) (*wire.Access, Meta, error) {
	return read[wire.Access](ctx, c, path("access"), nil, opts)
}

// RevokeToken ends a token. id is the part before the dot.
func (c *Client) RevokeToken(ctx context.Context, id string, opts ...WriteOption) (Meta, error) {
	_, meta, err := write[json.RawMessage](ctx, c, http.MethodDelete, path("tokens", id), nil, opts)
	return meta, err
}

// Live checks that the process of one node responds. It says nothing about whether
// the node can serve requests; see Ready. It does not retry.
func (c *Client) Live(ctx context.Context, endpoint string) (*wire.Ready, Meta, error) {
	r := &request{method: http.MethodGet, path: "/livez", kind: kindNode, pin: endpoint, once: true}
	return call[wire.Ready](ctx, c, r)
}

// Ready checks whether one node can serve requests. "Not ready" is a result, not an
// error: see Ready.Status and Ready.Reason. It does not retry.
func (c *Client) Ready(ctx context.Context, endpoint string) (*wire.Ready, Meta, error) {
	r := &request{
		method: http.MethodGet,
		path:   "/readyz",
		kind:   kindNode,
		pin:    endpoint,
		once:   true,
		also:   http.StatusServiceUnavailable,
	}
	return call[wire.Ready](ctx, c, r)
}

// NodeMetrics returns the metrics of one node in Prometheus' text format.
func (c *Client) NodeMetrics(ctx context.Context, endpoint string) ([]byte, Meta, error) {
	return c.raw(ctx, "/metrics", endpoint)
}

// OpenAPI returns the OpenAPI description. An empty endpoint means any node.
func (c *Client) OpenAPI(ctx context.Context, endpoint string) ([]byte, Meta, error) {
	return c.raw(ctx, "/openapi.json", endpoint)
}

func (c *Client) raw(ctx context.Context, path, endpoint string) ([]byte, Meta, error) {
	r := &request{method: http.MethodGet, path: path, kind: kindNode, pin: endpoint}
	a, meta, err := c.core.do(ctx, r)
	if err != nil {
		return nil, meta, err
	}
	return a.body, meta, nil
}

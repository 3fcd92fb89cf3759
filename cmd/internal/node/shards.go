package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/snipdb/snipdb/cluster"
	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// openShards opens this node's part in what the shards of a cluster do together.
func (s *server) openShards(ctx context.Context) (err error) {
	if err := s.checkShard(); err != nil {
		return err
	}
	s.shards, err = shards.Open(ctx, shards.Options{
		Name:         s.config.Shard,
		NodeID:       s.config.NodeID,
		File:         s.dir.Catalog(),
		Join:         s.config.Join,
		MayBootstrap: s.config.BootstrapExpect > 0,
		Identify:     discoverer(s.certs),
		State:        shardState{s.fsm},
		// No shard can have this name, and each shard's Raft group has its name.
		Endpoint:   s.host.NewEndpoint("/shards"),
		Logger:     s.log,
		Registerer: cluster.GroupRegisterer(s.registry, s.config.Shard),
	})
	return err
}

// checkShard returns an error if the data directory is that of another shard.
func (s *server) checkShard() error {
	has, _ := s.fsm.Shard()
	if has == "" && s.fsm.ClusterID() != "" {
		// Only nodes of other shards have a copy of the catalog. They had it before their shard was founded.
		if _, err := os.Stat(s.dir.Catalog()); errors.Is(err, fs.ErrNotExist) {
			has = shards.Default
		} else if s.config.Shard == shards.Default {
			return fmt.Errorf("%s has the data of another shard than %s: start the node with the --shard that it had",
				s.config.DataDir, shards.Default)
		}
	}
	if has == "" || has == s.config.Shard {
		return nil
	}
	return fmt.Errorf("%s has the data of shard %s: start the node with --shard %s, or with an empty data directory "+
		"for shard %s", s.config.DataDir, has, has, s.config.Shard)
}

// shardState is the replicated state of this node's shard.
type shardState struct{ *fsm.FSM }

// PreparedParts implements shards.State.
func (s shardState) PreparedParts() (parts []shards.PreparedPart) {
	for _, p := range s.FSM.PreparedParts() {
		parts = append(parts, shards.PreparedPart(p))
	}
	return parts
}

// shardView is a view of this node's shard.
type shardView struct{ view }

// IDEntry implements shards.View.
func (v shardView) IDEntry(coll uint32, id string) (snippet.Owner, error) {
	s, err := v.View.View.IDEntry(coll, id)
	if s == nil {
		return snippet.Owner{}, err
	}
	return s.Owner, err
}

// Locked implements shards.View.
func (v shardView) Locked(collection, id string) *shards.PreparedPart {
	return (*shards.PreparedPart)(v.View.Locked(collection, id))
}

// Slot implements shards.View.
func (v shardView) Slot(slot byte) shards.Slot { return shards.Slot(v.View.Slot(slot)) }

// Moves implements shards.View.
func (v shardView) Moves(
	ctx context.Context, after []byte, bytes int, to func(slot byte) string,
) (out []shards.Step, next []byte, err error) {
	steps, next, err := v.View.Moves(ctx, after, bytes, to)
	for _, step := range steps {
		out = append(out, shards.Step(step))
	}
	return out, next, err
}

// shardNode is this node for the nodes of other shards.
type shardNode struct {
	*backend
	*httpapi.Guard
	all *shards.Shards
}

func (n shardNode) ReadView(ctx context.Context, c contract.Consistency) (shards.View, error) {
	v, _, err := n.View(ctx, c)
	if err != nil {
		return nil, err
	}
	return shardView{v.(view)}, nil
}

// RaiseLevel implements shards.Group.
func (n shardNode) RaiseLevel(ctx context.Context) error {
	return n.Group.RaiseLevel(ctx, storage.ShardsLevel)
}

// shardedBackend is what the API works on. As long as the cluster has only one shard, it does what that does.
type shardedBackend struct {
	shardNode
	name string // of this node's shard
}

var _ httpapi.Backend = (*shardedBackend)(nil)

// ProposeFor implements httpapi.Backend.
func (b *shardedBackend) ProposeFor(
	ctx context.Context, w contract.Write, c *command.Command,
) (*command.Result, error) {
	return b.all.ProposeFor(ctx, w, c)
}

// Ready implements httpapi.Backend. A node that refuses reads because of its shard isn't.
func (b *shardedBackend) Ready() error {
	if err := cmp.Or(b.all.Excluded(), b.backend.Ready()); err != nil || b.name == shards.Default {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	own, err := b.ownView(ctx, contract.Consistency{Level: contract.Local})
	if err == nil {
		own.Close()
	}
	return err
}

// showReady adds the metric that says what Ready does.
func (b *shardedBackend) showReady(registerer prometheus.Registerer) {
	o := prometheus.GaugeOpts{Name: "snipdb_cluster_ready", Help: "1 if this node is ready."}
	promauto.With(registerer).NewGaugeFunc(o, func() float64 {
		if b.Ready() != nil {
			return 0
		}
		return 1
	})
}

// AdmitWrite admits everything in a cluster of several shards: which leader decides is known when the body has been
// read.
func (b *shardedBackend) AdmitWrite(w contract.Write, bytes int64, deletes bool) error {
	if b.all.Several() {
		return nil
	}
	return b.backend.AdmitWrite(w, bytes, deletes)
}

// View implements httpapi.Backend.
func (b *shardedBackend) View(ctx context.Context, c contract.Consistency) (httpapi.View, contract.ReadStamp, error) {
	if !b.all.Several() {
		v, stamp, err := b.backend.View(ctx, c)
		if err != nil || !b.all.Several() {
			return v, stamp, err
		}
		v.Close() // another shard has joined meanwhile, and may have documents that this state hasn't
	}
	own, err := b.ownView(ctx, c)
	if err != nil {
		return nil, contract.ReadStamp{}, err
	}
	index, term := own.AppliedPosition()
	return b.all.View(ctx, c, own), contract.ReadStamp{Index: index, Term: term}, nil
}

// ownView returns the state of this node's shard, which has all collections.
func (b *shardedBackend) ownView(ctx context.Context, c contract.Consistency) (shards.View, error) {
	own, err := b.ReadView(ctx, b.all.Consistency(c))
	if err != nil {
		return nil, err
	}
	if err := b.all.Serves(own); err != nil {
		own.Close()
		return nil, err
	}
	return own, nil
}

// shardedAdmin is what the API's routes of the cluster work on. Members are those of the node's own shard.
type shardedAdmin struct {
	*backend
	all *shards.Shards
}

var _ httpapi.Admin = (*shardedAdmin)(nil)

// DrainShard implements httpapi.Admin.
func (a *shardedAdmin) DrainShard(ctx context.Context, shard string) error {
	return a.all.Drain(ctx, shard)
}

// Status implements httpapi.Admin.
func (a *shardedAdmin) Status(ctx context.Context) (*wire.Status, error) {
	if !a.all.Several() {
		return a.backend.Status(ctx)
	}
	var others []wire.ShardStatus
	var failed error
	asked := make(chan struct{})
	go func() { // ends soon, because Status bounds its time
		defer close(asked)
		others, failed = a.all.Status(ctx)
	}()
	status, err := a.backend.Status(ctx)
	<-asked
	if err = errors.Join(err, failed); err != nil {
		return nil, err
	}
	status.ClusterID, status.Shard, status.Shards = a.all.ClusterID(), a.all.Name(), others
	return status, nil
}

// Identity implements httpapi.Admin.
func (a *shardedAdmin) Identity() wire.Identity {
	id := a.backend.Identity()
	if name := a.all.Name(); name != shards.Default {
		id.Shard = name
	}
	return id
}

// AddMember implements httpapi.Admin.
func (a *shardedAdmin) AddMember(ctx context.Context, m contract.Member) error {
	if err := a.all.MayAdd(ctx, m); err != nil {
		return err
	}
	return a.backend.AddMember(ctx, m)
}

// RemoveMember implements httpapi.Admin.
func (a *shardedAdmin) RemoveMember(ctx context.Context, id string, force bool) error {
	return a.elsewhere(id, a.backend.RemoveMember(ctx, id, force))
}

// PromoteMember implements httpapi.Admin.
func (a *shardedAdmin) PromoteMember(ctx context.Context, id string) error {
	return a.elsewhere(id, a.backend.PromoteMember(ctx, id))
}

// TransferLeadership implements httpapi.Admin.
func (a *shardedAdmin) TransferLeadership(ctx context.Context, to string) error {
	return a.elsewhere(to, a.backend.TransferLeadership(ctx, to))
}

// elsewhere says where a node is that isn't a member of this node's shard.
func (a *shardedAdmin) elsewhere(id string, err error) error {
	if refused := (*contract.MembershipError)(nil); errors.As(err, &refused) && refused.NotFound {
		return cmp.Or(a.all.Elsewhere(id), err)
	}
	return err
}

// Leader says that this node leads if there are several shards: it brings every write to where it belongs.
func (b *shardedBackend) Leader() contract.LeaderInfo {
	leader := b.backend.Leader()
	if !b.all.Several() {
		return leader
	}
	leader.ID, leader.HTTPAddr, leader.Self = b.NodeID(), b.Identity().HTTPAddr, true
	return leader
}

// ClusterID implements httpapi.Backend.
func (b *shardedBackend) ClusterID() string { return b.all.ClusterID() }

// RefreshTokens asks for new tokens, which another shard has.
func (b *shardedBackend) RefreshTokens(ctx context.Context) error { return b.all.Refresh(ctx) }

// Limits implements httpapi.Backend.
func (b *shardedBackend) Limits() []*command.RateLimit { return b.all.Limits() }

// Tokens implements httpapi.Backend.
func (b *shardedBackend) Tokens() []*command.Token { return b.all.Tokens() }

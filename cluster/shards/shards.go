package shards

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/outbox"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/feed"
)

// Default is the name of the first shard. Its state holds the catalog, the tokens and the rate limits.
const Default = "default"

// Options configure the Shards of a node.
type Options struct {
	// Name is the name of this node's shard.
	Name string
	// NodeID is the id of this node.
	NodeID string
	// File is where a node outside the default shard stores its copy of the catalog.
	File string
	// Join are base URLs of nodes of any shard. At least one must belong to the default shard.
	Join []string
	// MayBootstrap allows the node to bootstrap its shard. If it is false, the shard must be in the catalog already.
	MayBootstrap bool
	// Identify returns the identity of the node at a base URL.
	Identify func(ctx context.Context, url string) (wire.Identity, error)
	// State is this node's replica of its shard's state.
	State State
	// Endpoint carries the RPCs between shards, on the port that Raft also uses.
	Endpoint *peers.Endpoint
	Logger   *slog.Logger
	// Registerer receives the metrics; nil registers nothing.
	Registerer prometheus.Registerer
	// CheckModel returns an error for clients if this node embeds a collection's queries with another model than the
	// given one. It may be nil.
	CheckModel func(ctx context.Context, collection, model string) error

	// These override the constants of the same names in tests; 0 keeps the constant.
	orphanAfter, lockTimeout, pollInterval, staleAfter time.Duration
}

// State is what this package reads from the local replica of the shard's state machine. The methods don't wait for
// Raft, so their results may be stale. Callers must not modify what they return.
type State interface {
	ClusterID() string
	Catalog() *command.Catalog
	Tokens() []*command.Token
	Limits() []*command.RateLimit
	Applied() (index, term uint64)
	// Level returns the state's format level, and the highest one that this release knows.
	Level() (now, highest uint32)
	// Replaces returns the ids of the Raft groups from which this group was recovered or restored, newest first.
	Replaces() []string
	// LastRecovery returns the command with which the last recovery or restore gave this shard a new id, or nil.
	LastRecovery() *command.InitCluster
	// Shard returns the shard's name and the bit set of its slots. The name is "" until slots have been assigned.
	Shard() (name string, slots []byte)
	// Closed reports whether the shard was recovered and may still hold documents that have migrated to another shard.
	// A closed shard serves no documents.
	Closed() bool
	// PreparedParts returns the parts of cross-shard transactions that are prepared here and not finished, oldest
	// first.
	PreparedParts() []PreparedPart
	// CommitRecords returns the commit and abort records that this shard stores, oldest first.
	CommitRecords() []*command.CommitRecord
	// Expired returns a command that deletes some of the documents that have expired by a time, or nil.
	Expired(ctx context.Context, ms int64) (*command.Command, error)
	// Notifier returns the notifier that the consumers of the shard's change feed wait on.
	Notifier() *feed.Notifier
}

// Group is this node's membership in its shard's Raft group.
type Group interface {
	// ProposeFor proposes a client's command through the shard's leader. contract.Outcome says whether a command that
	// returned an error may have been applied.
	ProposeFor(ctx context.Context, w contract.Write, c *command.Command) (*command.Result, error)
	// ProposeHere proposes commands that another node has forwarded, if this node is the leader. It stores each result
	// or error in list.
	ProposeHere(ctx context.Context, list []outbox.Received) error
	// CheckAdmission returns the error with which the leader would refuse a write now.
	CheckAdmission(ctx context.Context, w contract.Write) error
	Leader() contract.LeaderInfo
	Members() []contract.Member
	// LocalStatus returns this node's status without contacting other nodes.
	LocalStatus() wire.NodeStatus
	// TakeUse returns how much of their rate limits clients have used in this shard since the last call. AddUse charges
	// them for what they have used in other shards.
	TakeUse() []contract.Use
	AddUse(all []contract.Use)
	// Commands calls f for each command that is still in this node's Raft log, oldest first.
	Commands(f func(*command.Command)) error
	// RaiseLevel raises the shard's format level to at least the level that sharding needs.
	RaiseLevel(ctx context.Context) error
	// ReadView opens a view of the shard with consistency c. The caller closes the view.
	ReadView(ctx context.Context, c contract.Consistency) (View, error)
	// AdmitWrite returns an error if this node is the leader and would refuse a write of about this size now. deletes
	// says that the write may be one that only frees space.
	AdmitWrite(w contract.Write, bytes int64, deletes bool) error
	// Ready returns nil, or the reason why this node's replica can't serve.
	Ready() error
	Searcher
}

// Shards routes one node's requests to the shards that hold the documents, and serves the RPCs of other shards' nodes.
// It is safe for concurrent use.
type Shards struct {
	o     Options
	log   *slog.Logger
	conns *peers.Multiplexer
	// opened is when Open was called.
	opened time.Time
	// catalogCopy is this node's copy of the catalog; nil on nodes of the default shard, which read the catalog from
	// their state. A stored catalog is never modified.
	catalogCopy atomic.Pointer[command.Catalog]
	// copyMu is held while a new copy is checked and stored, because requests refresh the catalog concurrently. Readers
	// of catalogCopy don't take it.
	copyMu    sync.Mutex
	freshness catalogFreshness
	group     atomic.Pointer[Group] // nil until Start
	// rejection is the reason why the default shard has rejected this node's shard, or nil. See Excluded.
	rejection atomic.Pointer[error]
	// lastWriteIndex is the highest log index of a write that this node has sent to its own shard. Session reads wait
	// for that index.
	lastWriteIndex atomic.Uint64
	// maxTimestampMs is the latest timestamp in any result that this node has received. It works like a Lamport clock:
	// proposeTo sends it with each command, and the leader dates the command no earlier. Otherwise a point-in-time
	// restore could keep a command in one shard and drop its cause in another (R4).
	maxTimestampMs atomic.Uint64
	views          views
	// lastPutCreated is true if the last put that could have needed an id index entry created a document. It is the
	// prediction for the next such put: see likelyNew.
	lastPutCreated atomic.Bool
	// creating maps the name of each collection for which putCollection is running to a channel that is closed when it
	// has finished.
	creating sync.Map
	// assignedSlots is the slot assignment that this node, as leader, last had its shard apply; nil before the first.
	assignedSlots atomic.Pointer[command.SetSlots]
	migration     migrationState
	idCheck       idCheckState
	backupHandler atomic.Pointer[BackupHandler]
	purgeHandler  atomic.Pointer[PurgeHandler]
	// initialized becomes true once this node's state has been assigned slots. It saves checkServing from checking
	// again.
	initialized atomic.Bool
	// pendingTxns maps the ids of the unfinished transactions in this shard to the time when this leader first saw
	// each. It is nil on followers, and only feeds a metric.
	pendingTxns atomic.Pointer[map[string]time.Time]

	// coordinating is the set of the ids of the transactions that this node is coordinating. A transaction that is
	// missing from its coordinator's set is an orphan: see resolveOrphansLoop.
	coordinating sync.Map

	ctx    context.Context // cancelled by Close
	cancel context.CancelFunc

	mu      sync.Mutex // guards the fields below
	closed  bool
	running sync.WaitGroup
	remotes map[string]*remoteShard // by shard name
}

// Open returns the Shards of a node. Outside the default shard, a node that has no data or no copy of the catalog
// blocks until it has fetched a copy or ctx ends: without a copy it would know no tokens.
func Open(ctx context.Context, o Options) (*Shards, error) {
	o.orphanAfter, o.lockTimeout = cmp.Or(o.orphanAfter, orphanAfter), cmp.Or(o.lockTimeout, lockTimeout)
	o.pollInterval, o.staleAfter = cmp.Or(o.pollInterval, pollInterval), cmp.Or(o.staleAfter, staleAfter)
	s := &Shards{o: o, log: o.Logger.With("component", "shards"), remotes: map[string]*remoteShard{}}
	s.opened = time.Now()
	s.freshness.since = s.opened
	s.views.pinned = map[uint64]pinnedView{}
	// Other nodes may still hold the ids of views from before a restart. Those ids must not name the views of this run.
	s.views.last = rand.Uint64N(1 << 52)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	if err := o.Endpoint.Open(membership{s}); err != nil {
		return nil, err
	}
	s.conns = o.Endpoint.NewMultiplexer(s.muxHandlers())
	o.Endpoint.Serve(s.routes())
	if o.Name == Default {
		return s, nil
	}
	var err error
	// A node without data ignores its file, which may be left from a start with a wrong --shard or --join.
	if o.State.ClusterID() != "" {
		err = s.loadCopy()
	}
	if err == nil && s.catalogCopy.Load() == nil {
		if err = s.awaitFirstCopy(ctx); err == nil {
			err = s.checkMayJoin()
		}
	} else if err == nil {
		refreshCtx, cancel := context.WithTimeout(ctx, rpcTimeout)
		defer cancel()
		// Find out before serving whether the shard was excluded while the node was down. If the default shard doesn't
		// respond, another shard may know. Otherwise the stored copy has to do.
		if s.Refresh(refreshCtx) != nil {
			s.gossipWithAll(ctx)
		}
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rpcTimeout)
		defer cancel()
		return nil, errors.Join(fmt.Errorf("shards: %w", err), s.Close(ctx))
	}
	return s, nil
}

// Start begins to serve the RPCs of other shards. Call it once the node's Raft group exists. The background loops start
// only when the cluster has a second shard.
func (s *Shards) Start(g Group) {
	s.group.Store(&g)
	s.registerMetrics()
	s.run(func(ctx context.Context) {
		for !s.Several() {
			if !contract.Pause(ctx, s.o.pollInterval) {
				return
			}
		}
		for _, loop := range []func(context.Context){
			s.syncCatalogLoop, s.reportLossesLoop, s.resolveOrphansLoop, s.migrateLoop, s.shareUsageLoop,
			s.views.dropOld, s.rebuildIDIndexLoop, s.gossipLoop,
		} {
			s.run(loop)
		}
	})
}

// Close stops everything that Open and Start began, and waits for the goroutines.
func (s *Shards) Close(ctx context.Context) error {
	s.cancel()
	s.conns.Close(ctx)
	err := s.o.Endpoint.Shutdown(ctx)
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.running.Wait()
	s.views.drop(true)
	s.o.Endpoint.Close()
	return err
}

// run starts f in a goroutine that Close cancels and waits for. After Close, f is not called.
func (s *Shards) run(f func(context.Context)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.running.Go(func() { f(s.ctx) })
	}
}

// Identify wraps Options.Identify for the discovery with which this node's shard finds its members. A node of another
// shard is reported as a learner without a cluster, so that discovery neither joins it nor waits for it to bootstrap.
//
// Shard is set in the result only if the other node proves that this node's shard was bootstrapped before (R5). That is
// the case if this node belongs to the default shard and the other node has data, because no other shard can get data
// before the default shard exists.
func (s *Shards) Identify(ctx context.Context, url string) (wire.Identity, error) {
	id, err := s.o.Identify(ctx, url)
	if err != nil || cmp.Or(id.Shard, Default) == s.o.Name {
		id.Shard = ""
		return id, err
	}
	other := wire.Identity{
		NodeID: id.NodeID, RaftAddr: id.RaftAddr, HTTPAddr: id.HTTPAddr, Version: id.Version, Learner: true,
	}
	if s.o.Name == Default && id.ClusterID != "" {
		other.Shard = id.Shard
	}
	return other, nil
}

// servingGroup returns this node's Raft group. It fails with contract.ErrNotReady before Start, and while the shard is
// excluded.
func (s *Shards) servingGroup() (Group, error) {
	if err := s.Excluded(); err != nil {
		return nil, err
	}
	return s.startedGroup()
}

// startedGroup is like servingGroup, but also returns the group of an excluded shard.
func (s *Shards) startedGroup() (Group, error) {
	if g := s.group.Load(); g != nil {
		return *g, nil
	}
	return nil, contract.ErrNotReady
}

// ClusterID returns the id of the whole cluster, which is that of the default shard.
func (s *Shards) ClusterID() string {
	if s.o.Name == Default {
		return s.o.State.ClusterID()
	}
	return s.catalogCopy.Load().GetClusterId()
}

// Tokens returns the tokens of the cluster.
func (s *Shards) Tokens() []*command.Token {
	if s.o.Name == Default {
		return s.o.State.Tokens()
	}
	return s.catalogCopy.Load().GetTokens()
}

// Limits returns the rate limits of the cluster.
func (s *Shards) Limits() []*command.RateLimit {
	if s.o.Name == Default {
		return s.o.State.Limits()
	}
	return s.catalogCopy.Load().GetRateLimits()
}

// DefaultQuota returns the quota of the collections that owners create, or nil.
func (s *Shards) DefaultQuota() *command.Quota {
	if s.o.Name != Default {
		return s.catalogCopy.Load().GetDefaultQuota()
	}
	// The method is optional, because the interface State is released.
	if state, ok := s.o.State.(interface{ DefaultQuota() *command.Quota }); ok {
		return state.DefaultQuota()
	}
	return nil
}

// Several reports whether a second shard has ever joined the cluster. Until then, there is no catalog and requests need
// no routing.
func (s *Shards) Several() bool { return s.catalog() != nil }

// catalog returns the catalog as this node knows it, which may be stale. It is nil if no second shard has ever joined.
// The caller must not modify it.
func (s *Shards) catalog() *command.Catalog {
	if s.o.Name == Default {
		return s.o.State.Catalog()
	}
	return s.catalogCopy.Load()
}

// membership implements peers.Membership. Nodes of the same cluster may connect to each other, whatever their shards
// are (R3).
type membership struct{ s *Shards }

func (m membership) ClusterID() string              { return m.s.ClusterID() }
func (membership) Lineage() contract.Lineage        { return nil }
func (membership) Met(string, contract.Lineage)     {}
func (membership) AdmitCluster(string) error        { return nil }
func (membership) AddressOf(_, known string) string { return known }

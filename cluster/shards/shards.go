package shards

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/outbox"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Default is the name of the shard that has the catalog.
const Default = "default"

// Options configure the Shards of a node.
type Options struct {
	// Name is the shard of this node.
	Name string
	// NodeID is the id of this node.
	NodeID string
	// File has the copy of the catalog, on nodes of other shards than the default one.
	File string
	// Join are base URLs of nodes of any shard, of which one is of the default one.
	Join []string
	// MayBootstrap is true if the node may found its shard with others. Else the shard must be there.
	MayBootstrap bool
	// Identify asks the node at a base URL who it is.
	Identify func(ctx context.Context, url string) (wire.Identity, error)
	// State is this node's part of the replicated state.
	State State
	// Endpoint is the part of the port between nodes that belongs to the shards.
	Endpoint *peers.Endpoint
	Logger   *slog.Logger
	// Registerer; nil registers nothing.
	Registerer prometheus.Registerer

	orphanAfter, lockTimeout time.Duration // tests wait less
}

// State is what the shards need of the state of this node's shard.
type State interface {
	ClusterID() string
	Catalog() *command.Catalog
	Tokens() []*command.Token
	Limits() []*command.RateLimit
	Applied() (index, term uint64)
	// Replaces returns the groups that this one was made from by recoveries and restores, newest first.
	Replaces() []string
	// LastRecovery returns how the last recovery or restore made this shard anew; nil: none did.
	LastRecovery() *command.InitCluster
	// Shard returns the name and the slots that the state has; "": none yet.
	Shard() (name string, slots []byte)
	// Closed reports whether the shard was recovered, and may have documents that are in another one.
	Closed() bool
	// PreparedParts returns the parts of joint writes that wait for their end, the oldest first.
	PreparedParts() []PreparedPart
	// CommitRecords returns those about joint writes that other shards may not have finished.
	CommitRecords() []*command.CommitRecord
}

// Group is this node's part in its shard.
type Group interface {
	// ProposeFor lets the shard's leader propose a client's command.
	ProposeFor(ctx context.Context, w contract.Write, c *command.Command) (*command.Result, error)
	// ProposeHere proposes commands of other nodes' clients if this node leads, and sets their results.
	ProposeHere(ctx context.Context, list []outbox.Received) error
	// CheckAdmission returns the error with which the leader would refuse a write now.
	CheckAdmission(ctx context.Context, w contract.Write) error
	Leader() contract.LeaderInfo
	Members() []contract.Member
	// LocalStatus returns the node's status without asking others.
	LocalStatus() wire.NodeStatus
	// TakeUse returns what clients' writes have taken from their rate limits here since the last call. AddUse takes
	// what they have used in other shards.
	TakeUse() []contract.Use
	AddUse(all []contract.Use)
	// Commands calls a function with the commands in this node's log, the oldest first.
	Commands(f func(*command.Command)) error
	// RaiseLevel raises the shard's format level to that of clusters of several shards.
	RaiseLevel(ctx context.Context) error
	// ReadView returns the state of the shard, with that consistency. The caller closes it.
	ReadView(ctx context.Context, c contract.Consistency) (View, error)
	// Answer answers what another node has sent with Ask.
	Answer(ctx context.Context, question []byte) (answer []byte, err error)
}

// Shards is what a node knows of all shards.
type Shards struct {
	o     Options
	log   *slog.Logger
	lines *peers.Multiplexer
	// catalogCopy is the copy of the catalog; nil on nodes of the default shard.
	catalogCopy atomic.Pointer[command.Catalog]
	group       atomic.Pointer[Group]
	// rejection is why the default shard doesn't let this one take part; nil: it does.
	rejection atomic.Pointer[error]
	// lastWriteIndex is the highest index of a write of this node's clients to its own shard.
	lastWriteIndex atomic.Uint64
	// maxTimestampMs is the latest time of a command that this node knows of. None that follows from it may be dated earlier
	// in another shard, or a restore to a moment between them would cut them apart (S4).
	maxTimestampMs atomic.Uint64
	views          views
	// lastPutCreated is true if the last document that a client has put away from the slot of its id was new.
	lastPutCreated atomic.Bool
	// assignedSlots is what this node has told its shard; nil: nothing yet.
	assignedSlots atomic.Pointer[command.SetSlots]
	migration     migrationState
	// initialized is true once this node's state has had slots: see Serves.
	initialized atomic.Bool
	// pendingTxns are the unfinished writes in several shards, and since when this leader knows of them; nil: it doesn't
	// lead.
	pendingTxns atomic.Pointer[map[string]time.Time]

	// coordinating has the ids of the joint writes that this node is doing.
	coordinating sync.Map

	ctx    context.Context // ends with Close
	cancel context.CancelFunc

	mu      sync.Mutex // guards what follows
	closed  bool
	running sync.WaitGroup
	remotes map[string]*remoteShard // by name
}

// Open returns the Shards of a node. On one that has no data or no copy of the catalog yet, it waits until a
// node of the default shard has sent it: without it, the node would know no tokens.
func Open(ctx context.Context, o Options) (*Shards, error) {
	o.orphanAfter, o.lockTimeout = cmp.Or(o.orphanAfter, orphanAfter), cmp.Or(o.lockTimeout, lockTimeout)
	s := &Shards{o: o, log: o.Logger.With("component", "shards"), remotes: map[string]*remoteShard{}}
	s.views.kept = map[uint64]keptView{}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	if err := o.Endpoint.Open(membership{s}); err != nil {
		return nil, err
	}
	s.lines = o.Endpoint.NewMultiplexer(s.muxHandlers())
	o.Endpoint.Serve(s.routes())
	if o.Name == Default {
		return s, nil
	}
	var err error
	if o.State.ClusterID() != "" { // else the copy may be from a start with a wrong --shard or --join
		err = s.loadCopy()
	}
	if err == nil && s.catalogCopy.Load() == nil {
		if err = s.awaitFirstCopy(ctx); err == nil {
			err = s.checkMayJoin()
		}
	} else if err == nil {
		ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
		defer cancel()
		_ = s.Refresh(ctx) // the shard may be excluded by now. Without an answer, the copy must do
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rpcTimeout)
		defer cancel()
		return nil, errors.Join(fmt.Errorf("shards: %w", err), s.Close(ctx))
	}
	return s, nil
}

// Start begins to serve other shards, once this node has its part in its own.
func (s *Shards) Start(g Group) {
	s.group.Store(&g)
	s.registerMetrics()
	s.run(func(ctx context.Context) {
		for !s.Several() {
			if !contract.Pause(ctx, pollInterval) {
				return
			}
		}
		for _, loop := range []func(context.Context){
			s.syncCatalogLoop, s.reportLossesLoop, s.resolveOrphansLoop, s.migrateLoop, s.shareUsageLoop, s.views.dropOld,
		} {
			s.run(loop)
		}
	})
}

// Close ends everything that Open and Start have begun.
func (s *Shards) Close(ctx context.Context) error {
	s.cancel()
	s.lines.Close(ctx)
	err := s.o.Endpoint.Shutdown(ctx)
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.running.Wait()
	s.views.drop(true)
	s.o.Endpoint.Close()
	return err
}

// run starts a goroutine, which ends with the context.
func (s *Shards) run(f func(context.Context)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.running.Go(func() { f(s.ctx) })
	}
}

// Identify asks the node at a base URL who it is, for the search of this node's shard for its members. Nodes of other
// shards are no members of it, and will never found it. Shard is only set for one that shows that this node's shard
// was founded before: no other shard gets data without the default one.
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

// servingGroup returns this node's part in its shard, if that may serve.
func (s *Shards) servingGroup() (Group, error) {
	if err := s.Excluded(); err != nil {
		return nil, err
	}
	return s.startedGroup()
}

// startedGroup is own also for a shard that is excluded.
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

// Several reports whether another shard has ever joined the default one. Before that, a node does nothing for shards.
func (s *Shards) Several() bool { return s.catalog() != nil }

// catalog returns the catalog as this node knows it; nil: there is only the default shard.
func (s *Shards) catalog() *command.Catalog {
	if s.o.Name == Default {
		return s.o.State.Catalog()
	}
	return s.catalogCopy.Load()
}

// membership implements peers.Membership: nodes of the same cluster may talk, whatever their shard is.
type membership struct{ s *Shards }

func (m membership) ClusterID() string              { return m.s.ClusterID() }
func (membership) Lineage() contract.Lineage        { return nil }
func (membership) Met(string, contract.Lineage)     {}
func (membership) AdmitCluster(string) error        { return nil }
func (membership) AddressOf(_, known string) string { return known }

package shards

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/atomicfile"
)

const (
	// pollInterval is how often a node polls for changes of the catalog, on average. The catalog's copy carries the
	// tokens, so a revoked token keeps working for about this long outside the default shard.
	pollInterval = 250 * time.Millisecond
	// rpcTimeout bounds a small RPC to one node.
	rpcTimeout = 2 * time.Second
	// logInterval is the minimum time between two warnings about the same persistent failure.
	logInterval = 10 * time.Second
)

// catalogRequest polls a node of the default shard for the catalog, and reports on the caller's shard.
type catalogRequest struct {
	// Digest identifies the caller's copy, so that an unchanged catalog is not sent again.
	Digest string `json:"digest,omitempty"`
	// Shard is the encoded command.Shard that describes the caller's shard. Only a leader sets it.
	Shard []byte `json:"shard,omitempty"`
	// Migrated is the number of the last migration in which the caller's shard has emptied all its leaving slots. Only
	// a leader sets it.
	Migrated uint64 `json:"gave,omitempty"`
	// State identifies the caller's Raft group; nil if the caller has no state yet.
	State *shardIdentity `json:"self,omitempty"`
	// Copy is the caller's encoded copy of the catalog. It is sent only to a default shard that was recovered or
	// restored: see adoptCatalog.
	Copy []byte `json:"known,omitempty"`
}

type catalogResponse struct {
	// Catalog is the encoded command.Catalog, with the cluster id, the tokens and the rate limits added. It is empty if
	// the caller's copy is current.
	Catalog []byte `json:"catalog,omitempty"`
}

func digestOf(catalog []byte) string { return strconv.FormatUint(xxhash.Sum64(catalog), 16) }

// loadCopy loads the copy of the catalog that the previous run stored. A damaged copy is treated as a missing one.
func (s *Shards) loadCopy() error {
	raw, err := os.ReadFile(s.o.File)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	c := new(command.Catalog)
	if err := proto.Unmarshal(raw, c); err != nil || !validCatalog(c) || c.GetClusterId() == "" {
		s.log.Warn("the copy of the catalog can't be read; fetching a new one", "file", s.o.File, "error", err)
		return nil
	}
	s.catalogCopy.Store(c)
	return nil
}

// errStoreCopy means that this node could not write its copy of the catalog to disk.
var errStoreCopy = errors.New("store the catalog")

// storeCopy replaces this node's copy of the catalog, on disk first. It refuses a catalog that is invalid, that no
// longer lists this node's shard, or that predates a migration which this node knows of.
func (s *Shards) storeCopy(raw []byte) error {
	c := new(command.Catalog)
	if err := proto.Unmarshal(raw, c); err != nil {
		return fmt.Errorf("decode the catalog: %w", err)
	}
	s.copyMu.Lock()
	defer s.copyMu.Unlock()
	if !validCatalog(c) || findShard(c, s.o.Name) == nil && findShard(s.catalogCopy.Load(), s.o.Name) != nil {
		return fmt.Errorf("the catalog of version %d is invalid or lacks this shard", c.GetVersion())
	}
	if c.GetMove() < s.catalogCopy.Load().GetMove() {
		return errors.New("the default shard doesn't know yet that documents have moved. If it was restored, to a " +
			"time before that, restore all shards to one point in time")
	}
	// The copy must be durable, because it may say that this shard is excluded. With an older copy, a node that restarts
	// while the default shard is down would serve again (R5).
	if err := atomicfile.Write(s.o.File, bytes.NewReader(raw), atomicfile.Options{Mode: 0o600}); err != nil {
		return fmt.Errorf("%w: %w", errStoreCopy, err)
	}
	s.catalogCopy.Store(c)
	return nil
}

// awaitFirstCopy polls the join addresses until it has a copy of the catalog, the default shard rejects this node's
// shard, or ctx ends.
func (s *Shards) awaitFirstCopy(ctx context.Context) error {
	var logged time.Time
	for {
		err := s.fetchViaJoin(ctx)
		if err == nil || asRejection(err) != nil {
			return asRejection(err)
		}
		if time.Since(logged) >= logInterval {
			logged = time.Now()
			s.log.Warn("waiting for a node of the default shard at the join addresses", "error", err)
		}
		if !contract.Pause(ctx, pollInterval) {
			return fmt.Errorf("no node of the default shard has responded: %w", err)
		}
	}
}

// checkMayJoin checks a starting node against its first copy of the catalog. It returns an error if the node's shard
// was drained or removed, if the node is new and its id is in use in another shard, or if the shard doesn't exist and
// the node may not bootstrap it.
func (s *Shards) checkMayJoin() error {
	c := s.catalogCopy.Load()
	if isRemoved(findShard(c, s.o.Name)) {
		return removedError(s.o.Name)
	}
	if findShard(c, s.o.Name).GetState() == command.ShardState_DRAINED {
		return drainedNameError(s.o.Name)
	}
	if err := s.AdmitMember(s.o.NodeID); err != nil && s.o.State.ClusterID() == "" {
		return err
	}
	if s.o.MayBootstrap || findShard(c, s.o.Name) != nil {
		return nil
	}
	var names []string
	for _, shard := range c.GetShards() {
		names = append(names, shard.GetName())
	}
	return fmt.Errorf("there is no shard %s, only %s: correct --shard, or bootstrap it with --bootstrap-expect 3 on "+
		"each of its first three nodes", s.o.Name, strings.Join(names, ", "))
}

// Bootstrapped reports whether this node has no data although its shard is in the catalog already. Such a node may only
// join the shard, whatever its flags say: bootstrapping would create a second Raft group with the same name (R5).
func (s *Shards) Bootstrapped() bool {
	shard := findShard(s.catalogCopy.Load(), s.o.Name)
	if shard == nil || s.o.State.ClusterID() != "" {
		return false
	}
	var urls []string
	for _, n := range shard.GetNodes() {
		urls = append(urls, n.GetHttpAddr())
	}
	s.log.Info("the shard is there already: this node joins it, if --join names one of its nodes. If all of them have "+
		"lost their data, restore the shard from a backup", "shard", s.o.Name, "nodes", urls)
	return true
}

// AdmitMember returns a *contract.MembershipError if a node can't be added to this shard because its id is in use in
// another shard (R6).
func (s *Shards) AdmitMember(id string) error { return checkNodeID(s.catalog(), s.o.Name, id) }

// fetchViaJoin fetches the catalog from the first node of the default shard that responds at a join address.
func (s *Shards) fetchViaJoin(ctx context.Context) error {
	var errs []error
	for _, url := range s.o.Join {
		id, err := s.o.Identify(ctx, url)
		if err == nil && id.NodeID == s.o.NodeID {
			if shard := cmp.Or(id.Shard, Default); shard != s.o.Name {
				errs = append(errs, nodeIDTakenError(shard, s.o.NodeID))
			}
			continue
		}
		if err == nil && id.Shard != "" { // not a node of the default shard
			continue
		}
		if err == nil {
			err = s.fetchCatalog(ctx, &command.Member{NodeId: id.NodeID, RaftAddr: id.RaftAddr}, false)
		}
		if err == nil {
			return nil
		}
		if errors.Is(err, peers.ErrNotReady) && id.ClusterID != "" {
			err = fmt.Errorf("node %s at %s is not ready yet", id.NodeID, url)
		}
		errs = append(errs, err)
	}
	if len(errs) == 0 {
		return errors.New("--join names no node of the default shard")
	}
	return errors.Join(errs...)
}

// fetchCatalog polls one node of the default shard, stores the catalog if it has changed, and notes whether this node's
// shard is rejected. A leader also reports its shard's members and migration progress. sendCopy adds this node's copy
// to the request, for a default shard that was recovered or restored.
func (s *Shards) fetchCatalog(ctx context.Context, n *command.Member, sendCopy bool) error {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	in := catalogRequest{State: s.ownIdentity()}
	if current := s.catalogCopy.Load(); current != nil {
		raw, err := encode(current)
		if err != nil {
			return err
		}
		in.Digest = digestOf(raw)
		if sendCopy {
			in.Copy = raw
		}
	}
	if g, err := s.startedGroup(); err == nil && g.Leader().Self && s.assignedSlots.Load() != nil {
		if in.Shard, err = encode(s.describeShard(g)); err != nil {
			return err
		}
		in.Migrated = s.migration.completed.Load()
	}
	var out catalogResponse
	err := s.conns.CallJSON(ctx, n.GetRaftAddr(), n.GetNodeId(), routeCatalog, &in, &out)
	if why := asRejection(err); why != nil && sendCopy {
		s.rejection.Store(&why) // the copy stays as it is, because the original default shard may come back
	} else if why != nil {
		s.reject(why)
	}
	if err == nil && len(out.Catalog) > 0 {
		err = s.storeCopy(out.Catalog)
	}
	if err != nil {
		return err
	}
	s.rejection.Store(nil)
	s.freshness.confirm()
	return nil
}

// syncCatalogLoop calls syncCatalog at jittered intervals until ctx ends.
func (s *Shards) syncCatalogLoop(ctx context.Context) {
	var logged time.Time
	for contract.Pause(ctx, s.o.pollInterval/2+rand.N(s.o.pollInterval)) {
		err := s.syncCatalog(ctx)
		if err != nil && ctx.Err() == nil && time.Since(logged) >= logInterval {
			logged = time.Now()
			s.log.Warn("the catalog can't be kept up to date", "error", err)
		}
	}
}

// syncCatalog brings this node and the catalog up to date with each other. Every leader has its shard apply the slot
// assignment from the catalog. The leader of the default shard then updates its own entry in the catalog; the nodes of
// other shards poll for a new copy.
func (s *Shards) syncCatalog(ctx context.Context) error {
	g, err := s.servingGroup()
	if err != nil { // an excluded shard keeps polling, because it may be admitted again
		return cmp.Or(s.Refresh(ctx), s.Excluded())
	}
	if leads := g.Leader().Self && s.o.State.ClusterID() != ""; leads && s.catalog() != nil {
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		if err = s.assignOwnSlots(ctx, s.catalog()); err == nil && s.o.Name == Default {
			return s.updateShardEntry(ctx, s.describeShard(g), s.migration.completed.Load())
		}
	}
	// Each RPC of Refresh has a timeout of its own. With one for all, addresses that drop packets could use it up before
	// the join addresses are tried.
	return cmp.Or(err, s.Refresh(ctx))
}

// assignOwnSlots has this node's shard apply its slot assignment from c, unless this node has proposed the same
// assignment before. The first assignment needs the format level of sharding.
func (s *Shards) assignOwnSlots(ctx context.Context, c *command.Catalog) error {
	in := slotAssignment(c, s.o.Name)
	if sameAssignment(s.assignedSlots.Load(), in) {
		return nil
	}
	g, err := s.servingGroup()
	if err == nil {
		err = g.RaiseLevel(ctx)
	}
	if err == nil {
		err = s.assignSlots(ctx, in)
	}
	if err != nil {
		return err
	}
	s.assignedSlots.Store(in)
	return nil
}

// assignSlots has a shard apply a slot assignment. The shard ignores one that is older than its own.
func (s *Shards) assignSlots(ctx context.Context, in *command.SetSlots) error {
	_, err := s.proposeApplied(ctx, in.GetShard(), &command.Command{Op: &command.Command_SetSlots{SetSlots: in}})
	if err != nil {
		return fmt.Errorf("set the slots of shard %s: %w", in.GetShard(), err)
	}
	return nil
}

// Refresh fetches the current catalog, tokens and rate limits from the default shard. It tries defaultNodes,
// then the join addresses, and finally looks for a recovered default shard. On a node of the default shard it does
// nothing. If the default shard is unavailable, the error is a *contract.ShardError.
func (s *Shards) Refresh(ctx context.Context) error {
	if s.o.Name == Default {
		return nil
	}
	err := s.refresh(ctx)
	switch {
	case err == nil, errors.Is(err, errStoreCopy):
		return err
	case s.Excluded() != nil:
		return s.Excluded()
	}
	return s.remote(Default).unavailable(err)
}

func (s *Shards) refresh(ctx context.Context) error {
	var errs []error
	for _, n := range s.defaultNodes() {
		err := s.fetchCatalog(ctx, n, false)
		if err == nil {
			return nil
		}
		s.remote(Default).suspect(n) // even after a timeout: the next poll must not spend its time on this node again
		errs = append(errs, err)
	}
	if err := s.fetchViaJoin(ctx); err != nil {
		return s.followRecoveredDefault(ctx, errors.Join(append(errs, err)...))
	}
	return nil
}

// updateShardEntry runs on a node of the default shard and applies a leader's report to the catalog: in describes the
// leader's shard, and migrated is as in catalogRequest. It makes at most one change; leaders repeat their reports with
// every poll.
func (s *Shards) updateShardEntry(ctx context.Context, in *command.Shard, migrated uint64) error {
	g, err := s.servingGroup()
	if err != nil {
		return err
	}
	current := s.o.State.Catalog()
	next, err := registerShard(current, s.describeShard(g), in)
	if err == nil && next == nil {
		next = completeMigration(current, in.GetName(), migrated)
	}
	if err != nil || next == nil {
		return err
	}
	// The second shard is joining. The default shard gets its slot assignment before the catalog exists, so that from
	// then on its state machine applies the rules of sharding.
	if current == nil {
		if err := s.assignOwnSlots(ctx, next); err != nil {
			return err
		}
	}
	_, err = s.updateCatalog(ctx, next)
	return err
}

// updateCatalog proposes the next version of the catalog. It is a compare-and-swap on the version: done is false if
// another change came first. After a change it pushes the new slot assignments to the shards in the background.
func (s *Shards) updateCatalog(ctx context.Context, next *command.Catalog) (done bool, err error) {
	current := s.catalog()
	r, err := s.proposeTo(ctx, Default, contract.Write{Authenticated: true},
		&command.Command{Op: &command.Command_SetCatalog{SetCatalog: &command.SetCatalog{Catalog: next}}})
	if err != nil {
		return false, fmt.Errorf("change the catalog: %w", err)
	}
	if !r.GetOutcome().Applied() {
		return false, nil
	}
	s.log.Info("the catalog has changed", "version", next.GetVersion(), "shards", liveShards(next))
	switch {
	case !migrating(current) && migrating(next):
		s.log.Info("documents begin to move between the shards")
	case migrating(current) && !migrating(next):
		s.log.Info("all documents have moved to their shards")
	}
	for _, name := range liveShards(next) {
		if in := slotAssignment(next, name); current == nil || !sameAssignment(slotAssignment(current, name), in) {
			s.run(func(ctx context.Context) {
				ctx, cancel := context.WithTimeout(ctx, stepTimeout)
				defer cancel()
				_ = s.assignSlots(ctx, in) // if this fails, the shard's leader catches up in syncCatalog
			})
		}
	}
	return true, nil
}

// encode encodes deterministically, so that equal catalogs have equal digests.
func encode(m proto.Message) ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.Marshal(m)
}

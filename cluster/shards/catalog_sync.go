package shards

import (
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
)

const (
	// pollInterval is how often a node asks for changes of the catalog, and how long a revoked token may still work on
	// other shards.
	pollInterval = 250 * time.Millisecond
	// rpcTimeout bounds the question to one node.
	rpcTimeout = 2 * time.Second
	// logInterval bounds how often the log says that there is no answer.
	logInterval = 10 * time.Second
)

// catalogRequest asks a node of the default shard for the catalog.
type catalogRequest struct {
	// Digest is that of the copy that the node has.
	Digest string `json:"digest,omitempty"`
	// Shard is the caller's shard, if it leads that: a *command.Shard.
	Shard []byte `json:"shard,omitempty"`
	// Migrated is the number of a move after which that shard has nothing left in the slots that it gives away.
	Migrated uint64 `json:"gave,omitempty"`
	// State is what the caller's shard is.
	State *shardIdentity `json:"self,omitempty"`
	// Copy is the caller's copy, if it meets a default shard that was made anew.
	Copy []byte `json:"known,omitempty"`
}

type catalogResponse struct {
	// Catalog is a *command.Catalog; empty: the copy is the same.
	Catalog []byte `json:"catalog,omitempty"`
}

func digestOf(catalog []byte) string { return strconv.FormatUint(xxhash.Sum64(catalog), 16) }

// loadCopy reads the copy of the last run. One that can't be read is as none.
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
		s.log.Warn("the copy of the catalog can't be read; asking for another one", "file", s.o.File, "error", err)
		return nil
	}
	s.catalogCopy.Store(c)
	return nil
}

// storeCopy stores a new copy, on disk first.
func (s *Shards) storeCopy(raw []byte) error {
	c := new(command.Catalog)
	if err := proto.Unmarshal(raw, c); err != nil {
		return fmt.Errorf("decode the catalog: %w", err)
	}
	if !validCatalog(c) || findShard(c, s.o.Name) == nil && findShard(s.catalogCopy.Load(), s.o.Name) != nil {
		return fmt.Errorf("the catalog of version %d doesn't fit", c.GetVersion())
	}
	if c.GetMove() < s.catalogCopy.Load().GetMove() {
		return errors.New("the default shard doesn't know yet that documents have moved. If it was restored, to a " +
			"moment before that, restore all shards to one moment")
	}
	if err := replaceFile(s.o.File, raw); err != nil {
		return fmt.Errorf("store the catalog: %w", err)
	}
	s.catalogCopy.Store(c)
	return nil
}

func replaceFile(path string, data []byte) error {
	f, err := os.OpenFile(path+".tmp", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.Write(data); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return os.Rename(path+".tmp", path)
}

// awaitFirstCopy waits for the first copy.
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
			return fmt.Errorf("no node of the default shard has answered: %w", err)
		}
	}
}

// checkMayJoin returns an error if this node's shard isn't there and the node can't found it, if it was drained, or if
// the node is new and another shard has one with its id.
func (s *Shards) checkMayJoin() error {
	c := s.catalogCopy.Load()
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
	return fmt.Errorf("there is no shard %s, only %s: correct --shard, or found it with --bootstrap-expect 3 on each "+
		"of its first three nodes", s.o.Name, strings.Join(names, ", "))
}

// Bootstrapped reports whether this node's shard was founded before the node, which has no data. Then the node may only join
// it, whatever its flags say.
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

// AdmitMember returns an error if a node can't be added to this shard, because another one has a node with its id.
func (s *Shards) AdmitMember(id string) error { return checkNodeID(s.catalog(), s.o.Name, id) }

// fetchViaJoin asks the nodes at the join addresses for the catalog.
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
		if err == nil && id.Shard != "" { // not of the default shard
			continue
		}
		if err == nil {
			err = s.fetchCatalog(ctx, &command.Member{NodeId: id.NodeID, RaftAddr: id.RaftAddr}, false)
		}
		if err == nil {
			return nil
		}
		if errors.Is(err, peers.ErrNotReady) && id.ClusterID != "" {
			err = fmt.Errorf("node %s at %s starts now, or it runs snipdb %s, which knows no shards: then upgrade its "+
				"cluster first", id.NodeID, url, id.Version)
		}
		errs = append(errs, err)
	}
	if len(errs) == 0 {
		return errors.New("--join names no node of the default shard")
	}
	return errors.Join(errs...)
}

// fetchCatalog asks a node of the default shard for the catalog. The leader of a shard brings its description along. renewed:
// the default shard was made anew.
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
	err := s.lines.CallJSON(ctx, n.GetRaftAddr(), n.GetNodeId(), routeCatalog, &in, &out)
	if why := asRejection(err); why != nil {
		s.rejection.Store(&why)
	} else if err == nil {
		s.rejection.Store(nil)
	}
	if err != nil || len(out.Catalog) == 0 {
		return err
	}
	return s.storeCopy(out.Catalog)
}

// syncCatalogLoop keeps the copy up to date. On the leader of the default shard, it keeps the description of that shard.
func (s *Shards) syncCatalogLoop(ctx context.Context) {
	var logged time.Time
	for contract.Pause(ctx, pollInterval/2+rand.N(pollInterval)) {
		err := s.syncCatalog(ctx)
		if err != nil && ctx.Err() == nil && time.Since(logged) >= logInterval {
			logged = time.Now()
			s.log.Warn("the catalog can't be kept up to date", "error", err)
		}
	}
}

// syncCatalog does once what keepCatalog does again and again. The leader also tells its shard which slots it has.
func (s *Shards) syncCatalog(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	g, err := s.servingGroup()
	if err != nil { // it may be let in again
		return cmp.Or(s.Refresh(ctx), s.Excluded())
	}
	if leads := g.Leader().Self && s.o.State.ClusterID() != ""; leads && s.catalog() != nil {
		if err := s.assignOwnSlots(ctx, s.catalog()); err != nil {
			return err
		}
		if s.o.Name == Default {
			return s.updateShardEntry(ctx, s.describeShard(g), s.migration.completed.Load())
		}
	}
	return s.Refresh(ctx)
}

// assignOwnSlots tells this node's shard which slots it has, unless it knows.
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

// assignSlots tells a shard which slots it has.
func (s *Shards) assignSlots(ctx context.Context, in *command.SetSlots) error {
	_, err := s.proposeApplied(ctx, in.GetShard(), &command.Command{Op: &command.Command_SetSlots{SetSlots: in}})
	if err != nil {
		return fmt.Errorf("set the slots of shard %s: %w", in.GetShard(), err)
	}
	return nil
}

// Refresh asks the default shard for changes of the catalog, the tokens and the limits.
func (s *Shards) Refresh(ctx context.Context) error {
	if s.o.Name == Default {
		return nil
	}
	var errs []error
	for _, n := range s.remote(Default).candidates(routeCatalog) {
		err := s.fetchCatalog(ctx, n, false)
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	if err := s.fetchViaJoin(ctx); err != nil {
		return s.followRecoveredDefault(ctx, errors.Join(append(errs, err)...))
	}
	return nil
}

// updateShardEntry changes the catalog if a shard isn't in it as described, or has given slots away.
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
	if current == nil { // from now on, this shard knows that there are others
		if err := s.assignOwnSlots(ctx, next); err != nil {
			return err
		}
	}
	_, err = s.updateCatalog(ctx, next)
	return err
}

// updateCatalog replaces the catalog, unless it has changed meanwhile. The shards learn of their slots at once.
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
				_ = s.assignSlots(ctx, in) // else the shard's leader does it soon
			})
		}
	}
	return true, nil
}

func encode(m proto.Message) ([]byte, error) {
	return proto.MarshalOptions{Deterministic: true}.Marshal(m)
}

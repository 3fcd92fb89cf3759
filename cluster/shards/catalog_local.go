package shards

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/status"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/atomicfile"
	"github.com/snipdb/snipdb/storage/snippet"
)

// localCatalog is the catalog as this node knows it, with the tokens and the limits that travel with it. A node of the
// default shard reads them from its state. Any other node has a copy, in memory and in Options.File.
//
// localCatalog owns that copy, its age, and the verdict on whether this node's shard may serve. It calls no other node:
// catalogSyncer does that, and hands it the results.
type localCatalog struct {
	*localNode

	// stored is this node's copy of the catalog; nil on nodes of the default shard. A stored catalog is never modified.
	stored atomic.Pointer[command.Catalog]
	// storeMu is held while a new copy is checked and stored, because requests refresh the catalog concurrently.
	// Readers of stored don't take it.
	storeMu   sync.Mutex
	freshness catalogFreshness
	// rejection is the reason why the default shard has rejected this node's shard, or nil. See excluded.
	rejection atomic.Pointer[error]
}

func newLocalCatalog(ln *localNode) *localCatalog {
	return &localCatalog{localNode: ln, freshness: catalogFreshness{since: time.Now()}}
}

// defaultQuota implements Shards.DefaultQuota.
func (lc *localCatalog) defaultQuota() *command.Quota {
	if lc.o.Name == Default {
		return lc.o.State.DefaultQuota()
	}
	return lc.storedCopy().GetDefaultQuota()
}

// storedCopy returns this node's copy of the catalog. It is nil on a node of the default shard, and before the first
// copy has arrived. The caller must not modify it.
func (lc *localCatalog) storedCopy() *command.Catalog { return lc.stored.Load() }

// swapCopy replaces the copy with next if it is still current, in memory only.
func (lc *localCatalog) swapCopy(current, next *command.Catalog) bool {
	return lc.stored.CompareAndSwap(current, next)
}

// current returns the catalog as this node knows it, which may be stale. It is nil if no second shard has ever joined.
// The caller must not modify it.
func (lc *localCatalog) current() *command.Catalog {
	if lc.o.Name == Default {
		return lc.o.State.Catalog()
	}
	return lc.stored.Load()
}

// several implements Shards.Several.
func (lc *localCatalog) several() bool { return lc.current() != nil }

// orInitial returns the catalog. If no second shard has ever joined, it returns one in which this shard owns all
// slots.
func (lc *localCatalog) orInitial(g Group) *command.Catalog {
	if c := lc.current(); c != nil {
		return c
	}
	return &command.Catalog{
		Shards: []*command.Shard{lc.describeShard(g)}, Slots: make([]byte, slotCount), Next: make([]byte, slotCount),
	}
}

// clusterID implements Shards.ClusterID.
func (lc *localCatalog) clusterID() string {
	if lc.o.Name == Default {
		return lc.o.State.ClusterID()
	}
	return lc.stored.Load().GetClusterId()
}

// tokens implements Shards.Tokens.
func (lc *localCatalog) tokens() []*command.Token {
	if lc.o.Name == Default {
		return lc.o.State.Tokens()
	}
	return lc.stored.Load().GetTokens()
}

// limits implements Shards.Limits.
func (lc *localCatalog) limits() []*command.RateLimit {
	if lc.o.Name == Default {
		return lc.o.State.Limits()
	}
	return lc.stored.Load().GetRateLimits()
}

// loadCopy loads the copy of the catalog that the previous run stored. A damaged copy is treated as a missing one.
func (lc *localCatalog) loadCopy() error {
	raw, err := os.ReadFile(lc.o.File)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	c := new(command.Catalog)
	if err := proto.Unmarshal(raw, c); err != nil || !validCatalog(c) || c.GetClusterId() == "" {
		lc.log.Warn("the copy of the catalog can't be read; fetching a new one", "file", lc.o.File, "error", err)
		return nil
	}
	lc.stored.Store(c)
	return nil
}

// errStoreCopy means that this node could not write its copy of the catalog to disk.
var errStoreCopy = errors.New("store the catalog")

// storeCopy replaces this node's copy of the catalog, on disk first. It refuses a catalog that is invalid, that no
// longer lists this node's shard, or that predates a migration which this node knows of.
func (lc *localCatalog) storeCopy(raw []byte) error {
	c := new(command.Catalog)
	if err := proto.Unmarshal(raw, c); err != nil {
		return fmt.Errorf("decode the catalog: %w", err)
	}
	lc.storeMu.Lock()
	defer lc.storeMu.Unlock()
	// A new shard gets catalogs that don't list it yet. But an entry is never deleted, so once a copy has had it, a
	// catalog without it is stale.
	losesOwnShard := findShard(c, lc.o.Name) == nil && findShard(lc.stored.Load(), lc.o.Name) != nil
	if !validCatalog(c) || losesOwnShard {
		return fmt.Errorf("the catalog of version %d is invalid or lacks this shard", c.GetVersion())
	}
	if c.GetMove() < lc.stored.Load().GetMove() {
		return errors.New("the default shard doesn't know yet that documents have moved. If it was restored, to a " +
			"time before that, restore all shards to one point in time")
	}
	// The copy must be durable, because it may say that this shard is excluded. With an older copy, a node that
	// restarts while the default shard is down would serve again (R5).
	if err := atomicfile.Write(lc.o.File, bytes.NewReader(raw), atomicfile.Options{Mode: 0o600}); err != nil {
		return fmt.Errorf("%w: %w", errStoreCopy, err)
	}
	lc.stored.Store(c)
	return nil
}

// excluded returns an error that wraps contract.ErrNotReady if this node's Raft group is not the one that the catalog
// has for its shard, or if the default shard has rejected its state. An excluded group must serve nothing, because the
// rest of the cluster would never see its writes (R5).
func (lc *localCatalog) excluded() error {
	if why := lc.rejection.Load(); why != nil {
		return fmt.Errorf("%w: %v", contract.ErrNotReady, *why)
	}
	if why := lc.checkOwnEntry(lc.stored.Load()); why != nil {
		return fmt.Errorf("%w: %v", contract.ErrNotReady, why)
	}
	return nil
}

// checkOwnEntry returns a *contract.MembershipError if a catalog has removed this node's shard, or gives its name to
// another Raft group.
func (lc *localCatalog) checkOwnEntry(c *command.Catalog) error {
	known := findShard(c, lc.o.Name)
	id := lc.o.State.ClusterID() // empty on a node without data, which has no group to compare
	switch {
	case isRemoved(known):
		return removedError(lc.o.Name)
	case known != nil && id != "" && !descendsFrom(known, id, lc.o.State.Replaces()):
		return shardExistsError(lc.o.Name)
	}
	return nil
}

// rejectInMemory excludes this node's shard until the default shard admits it again, or the node restarts.
func (lc *localCatalog) rejectInMemory(why error) { lc.rejection.Store(&why) }

// reject excludes this node's shard until the default shard admits it again. It also clears the shard's Raft group in
// the copy of the catalog, so that the node is still excluded after a restart at which it can't reach the default
// shard.
func (lc *localCatalog) reject(why error) {
	lc.rejectInMemory(why)
	current := lc.stored.Load()
	if findShard(current, lc.o.Name).GetClusterId() == "" {
		return // the copy has no entry for this shard, or the entry is cleared already
	}
	next := proto.CloneOf(current)
	findShard(next, lc.o.Name).ClusterId = ""
	raw, err := encode(next)
	if err == nil {
		err = lc.storeCopy(raw)
	}
	if err != nil {
		lc.log.Warn("can't record that this node's shard is excluded", "error", err)
	}
}

// catalogFreshness tracks when the default shard last confirmed this node's copy of the catalog.
type catalogFreshness struct {
	mu        sync.Mutex // guards the fields below
	since     time.Time  // the last confirmation or, before the first, the start of the node
	confirmed bool
	// hints are the default shard's nodes according to the last gossip since the last confirmation.
	hints []*command.Member
}

// confirm records that the default shard has admitted this node's shard and has confirmed the copy.
func (lc *localCatalog) confirm() {
	lc.rejection.Store(nil)
	f := &lc.freshness
	f.mu.Lock()
	defer f.mu.Unlock()
	f.since = time.Now()
	f.confirmed = true
	f.hints = nil
}

// hintedNodes returns the default shard's nodes according to gossip, in a slice that the caller may change.
func (lc *localCatalog) hintedNodes() []*command.Member {
	lc.freshness.mu.Lock()
	defer lc.freshness.mu.Unlock()
	return slices.Clone(lc.freshness.hints)
}

// age returns for how long the default shard has not confirmed this node's catalog, and whether that is at least
// limit. A copy from before the node's start is of unknown age, and exceeds any limit.
func (lc *localCatalog) age(limit time.Duration) (age time.Duration, exceeds bool) {
	if lc.o.Name == Default {
		return 0, false
	}
	f := &lc.freshness
	f.mu.Lock()
	defer f.mu.Unlock()
	age = time.Since(f.since)
	return age, age >= limit || !f.confirmed
}

// pollsFail reports whether this node's last few polls for the catalog have failed.
func (lc *localCatalog) pollsFail() bool {
	_, failing := lc.age(gossipEvery * lc.o.pollInterval)
	return failing
}

// learn takes the default shard's addresses from another node's catalog, if this node's own polls fail. They are only
// hints for the next poll, whose handshake checks who is there (R3). learn also notes if the other catalog has replaced
// or removed this node's shard, because the node may be unable to reach the default shard at any address.
func (lc *localCatalog) learn(in *gossip) {
	other := new(command.Catalog)
	if !lc.pollsFail() {
		return
	}
	// A node whose own copy is stale sends an empty catalog.
	if proto.Unmarshal(in.Catalog, other) != nil || findShard(other, Default) == nil {
		return
	}
	lc.freshness.mu.Lock()
	lc.freshness.hints = findShard(other, Default).GetNodes()
	lc.freshness.mu.Unlock()
	if other.GetVersion() > lc.current().GetVersion() {
		if why := lc.checkOwnEntry(other); why != nil {
			lc.reject(why)
		}
	}
}

// checkMayJoin checks a starting node against its first copy of the catalog. It returns an error if the node's shard
// was drained or removed, if the node is new and its id is in use in another shard, or if the shard doesn't exist and
// the node may not bootstrap it.
func (lc *localCatalog) checkMayJoin() error {
	c := lc.stored.Load()
	if isRemoved(findShard(c, lc.o.Name)) {
		return removedError(lc.o.Name)
	}
	if findShard(c, lc.o.Name).GetState() == command.ShardState_DRAINED {
		return drainedNameError(lc.o.Name)
	}
	if err := lc.admitMember(lc.o.NodeID); err != nil && lc.o.State.ClusterID() == "" {
		return err
	}
	if lc.o.MayBootstrap || findShard(c, lc.o.Name) != nil {
		return nil
	}
	var names []string
	for _, shard := range c.GetShards() {
		names = append(names, shard.GetName())
	}
	return fmt.Errorf("there is no shard %s, only %s: correct --shard, or bootstrap it with --bootstrap-expect 3 on "+
		"each of its first three nodes", lc.o.Name, strings.Join(names, ", "))
}

// admitMember implements Shards.AdmitMember.
func (lc *localCatalog) admitMember(id string) error { return checkNodeID(lc.current(), lc.o.Name, id) }

// hasNewAddress reports whether the catalog lists this node at another address than its Raft group does.
func (lc *localCatalog) hasNewAddress(g Group) bool {
	listed, _ := findMember(lc.current(), lc.o.NodeID)
	return listed != nil && slices.ContainsFunc(g.Members(), func(m contract.Member) bool {
		return m.ID == lc.o.NodeID && m.RaftAddr != listed.GetRaftAddr()
	})
}

// ownerInOneShard reports whether all documents of an owner are in one shard, that is, whether the owner's slot is not
// migrating.
func (lc *localCatalog) ownerInOneShard(collection string, owner snippet.Owner) bool {
	ownerSlot := command.Slot(collection, command.OwnerKey(owner))
	return shardOf(lc.current(), ownerSlot) == targetOf(lc.current(), ownerSlot)
}

// shardsOfOwners returns the shards that hold the documents of the owners, or all shards if there are no owners. While
// an owner's slot migrates it also returns all shards, because a cross-shard transaction on the owner's documents may
// have its commit record in a third shard.
func (lc *localCatalog) shardsOfOwners(collection string, owners []snippet.Owner) []string {
	all := dataShards(lc.current())
	if len(owners) == 0 {
		return all
	}
	var names []string
	for _, o := range owners {
		if !lc.ownerInOneShard(collection, o) {
			return all
		}
		name := shardOf(lc.current(), command.Slot(collection, command.OwnerKey(o)))
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// countSlots returns a status in which only the counts of a shard's owned, leaving and arriving slots are set.
func (lc *localCatalog) countSlots(shard string) (out status.ShardStatus) {
	c := lc.current()
	if c == nil {
		out.Slots = slotCount
		return out
	}
	for slot, has := range c.GetSlots() {
		next := has
		if len(c.GetNext()) > slot {
			next = c.GetNext()[slot]
		}
		owns := c.GetShards()[has].GetName() == shard
		willOwn := c.GetShards()[next].GetName() == shard
		switch {
		case owns && !willOwn:
			out.Leaving++
		case willOwn && !owns:
			out.Arriving++
		}
		if owns {
			out.Slots++
		}
	}
	return out
}

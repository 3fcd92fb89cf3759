package shards

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
)

// ClockSkew is how much the clocks of leaders may differ without the times in the logs of the shards running apart
// (S4).
const ClockSkew = 10 * time.Second

// Clusters returns the ids of the Raft groups of all shards with data, by name.
func (s *Shards) Clusters() map[string]string {
	all := map[string]string{}
	for _, one := range s.catalog().GetShards() {
		if one.GetState() != command.ShardState_DRAINED {
			all[one.GetName()] = one.GetClusterId()
		}
	}
	all[s.o.Name] = s.o.State.ClusterID()
	return all
}

// Mark puts an entry into the log of this node's shard that changes nothing. No later one has an earlier time, in any
// shard that learns of it.
func (s *Shards) Mark(ctx context.Context) (*command.Result, error) {
	return s.proposeTo(ctx, s.o.Name, contract.Write{Authenticated: true},
		&command.Command{Op: &command.Command_Forget{Forget: &command.Forget{}}})
}

// RecoveryCommands returns the commands that put the new id of a default shard into its catalog, which is nil without other
// shards. If all shards are restored to a moment, it also waits for the others.
func RecoveryCommands(now *command.Catalog, cluster string, restoredMs int64) []*command.Command {
	if now == nil {
		return nil
	}
	next := proto.CloneOf(now)
	next.Version++
	for i, one := range next.GetShards() {
		switch {
		case one.GetName() == Default:
			one.ClusterId = cluster
		case restoredMs == 0:
		case hasSlots(next, i):
			one.Nodes, one.AwaitedMs = nil, restoredMs
		default:
			one.Nodes, one.State = nil, command.ShardState_DRAINED // there is nothing to restore
		}
	}
	return []*command.Command{{Op: &command.Command_SetCatalog{SetCatalog: &command.SetCatalog{Catalog: next}}}}
}

func hasSlots(c *command.Catalog, shard int) bool {
	return bytes.IndexByte(c.GetSlots(), byte(shard)) >= 0 || bytes.IndexByte(c.GetNext(), byte(shard)) >= 0
}

// Awaited returns the shards that a catalog waits for, by name, with the ids of the groups whose backups they need.
func Awaited(commands []*command.Command) map[string]string {
	all := map[string]string{}
	for _, c := range commands {
		for _, one := range c.GetSetCatalog().GetCatalog().GetShards() {
			if one.GetAwaitedMs() != 0 {
				all[one.GetName()] = one.GetClusterId()
			}
		}
	}
	return all
}

// shardIdentity is what a node tells the default shard about the state of its own shard.
type shardIdentity struct {
	Name       string   `json:"name"`
	Cluster    string   `json:"cluster"`
	Replaces   []string `json:"replaces,omitempty"`
	RestoredMs int64    `json:"restored_ms,omitempty"`
	Slots      []byte   `json:"slots,omitempty"`
}

// ownIdentity returns nil if this node has no state yet.
func (s *Shards) ownIdentity() *shardIdentity {
	state := s.o.State
	name, has := state.Shard()
	if name == "" || state.ClusterID() == "" {
		return nil
	}
	return &shardIdentity{name, state.ClusterID(), state.Replaces(), state.LastRecovery().GetRestoredMs(), has}
}

// asRejection returns the reason if a shard may not take part, else nil.
func asRejection(err error) error {
	var why *contract.MembershipError
	if errors.As(peers.DecodeError(err), &why) {
		return why
	}
	return nil
}

// Excluded returns an error if this node's Raft group isn't the shard whose name it has, or has a state that doesn't
// fit the others. It must serve nothing then: the cluster would never have its writes (S5).
func (s *Shards) Excluded() error {
	if why := s.rejection.Load(); why != nil {
		return fmt.Errorf("%w: %v", contract.ErrNotReady, *why)
	}
	known, id := findShard(s.catalogCopy.Load(), s.o.Name), s.o.State.ClusterID()
	if known != nil && id != "" && !descendsFrom(known, id, s.o.State.Replaces()) {
		return fmt.Errorf("%w: %v", contract.ErrNotReady, shardExistsError(s.o.Name))
	}
	return nil
}

// descendsFrom reports whether a Raft group is that of a shard in the catalog, or was made from it.
func descendsFrom(known *command.Shard, cluster string, replaces []string) bool {
	return known.GetClusterId() == cluster || slices.Contains(replaces, known.GetClusterId())
}

func shardExistsError(name string) error {
	return &contract.MembershipError{Detail: "there is another shard " + name + " already, or this one was replaced: " +
		"to join it, start this node with an empty data directory; for a new shard, choose another --shard"}
}

// admitRecovered lets a shard take part that a recovery or restore has made anew, with its new id. It refuses one whose state
// doesn't fit the catalog. Only the leader of a shard changes the catalog.
func (s *Shards) admitRecovered(ctx context.Context, in *shardIdentity, leads bool) error {
	current := s.o.State.Catalog()
	if in == nil || findShard(current, in.Name) == nil || findShard(current, in.Name).GetState() == command.ShardState_DRAINED {
		return nil // enter refuses a new shard with that name
	}
	if err := checkAdmissible(current, in); err != nil || !leads || findShard(current, in.Name).GetClusterId() == in.Cluster {
		return err
	}
	next := proto.CloneOf(current)
	next.Version++
	known := findShard(next, in.Name)
	known.ClusterId, known.AwaitedMs = in.Cluster, 0
	_, err := s.proposeTo(ctx, Default, contract.Write{Authenticated: true},
		&command.Command{Op: &command.Command_SetCatalog{SetCatalog: &command.SetCatalog{Catalog: next}}})
	if err != nil {
		return fmt.Errorf("change the catalog: %w", err)
	}
	s.log.Warn("a shard was recovered or restored, and takes part again", "shard", in.Name, "cluster", in.Cluster)
	return nil
}

// adoptCatalog takes over the catalog that a node of another shard has, if this default shard was recovered and has lost that
// more slots have begun to move. Otherwise documents would be where nobody looks for them.
func (s *Shards) adoptCatalog(ctx context.Context, raw []byte) error {
	g, err := s.servingGroup()
	if err != nil {
		return err
	}
	offered, current := new(command.Catalog), s.o.State.Catalog()
	if err := proto.Unmarshal(raw, offered); err != nil {
		return fmt.Errorf("decode a copy of the catalog: %w", err)
	}
	if offered.GetMove() <= current.GetMove() || !validCatalog(offered) || s.o.State.LastRecovery().GetRestoredMs() != 0 {
		return nil
	}
	next := &command.Catalog{
		Version: 1 + max(offered.GetVersion(), current.GetVersion()), Shards: offered.GetShards(),
		Slots: offered.GetSlots(), Next: offered.GetNext(), Move: offered.GetMove(),
	}
	for _, one := range slices.Concat(current.GetShards(), []*command.Shard{s.describeShard(g)}) { // they may have changed since
		if in := findShard(next, one.GetName()); in != nil {
			in.ClusterId, in.Nodes, in.EndIndex = one.GetClusterId(), one.GetNodes(), one.GetEndIndex()
		} else {
			next.Shards = append(next.Shards, proto.CloneOf(one))
		}
	}
	s.log.Warn("this shard was recovered, and has lost changes of the catalog; it takes them from a node of another one",
		"version", offered.GetVersion())
	_, err = s.updateCatalog(ctx, next)
	return err
}

// checkAdmissible returns an error if a shard can't take part with the state that it has.
func checkAdmissible(c *command.Catalog, in *shardIdentity) error {
	known := findShard(c, in.Name)
	awaited, newID := known.GetAwaitedMs(), known.GetClusterId() != in.Cluster
	replaces := newID && descendsFrom(known, in.Cluster, in.Replaces)
	refuse := func(format string, a ...any) error {
		return &contract.MembershipError{Detail: fmt.Sprintf(format, a...)}
	}
	switch {
	case awaited != 0 && !(replaces && in.RestoredMs == awaited):
		return refuse("the cluster was restored to %s, and this node's data isn't: stop the nodes of shard %s, and "+
			"restore it into an empty directory with: snipdb restore --cluster %s --to-time %[1]s",
			formatTime(awaited), in.Name, known.GetClusterId())
	case awaited != 0 || !newID || known.GetState() == command.ShardState_DRAINED:
		return nil
	case !replaces:
		return shardExistsError(in.Name)
	}
	// A recovery has lost little, and there may be no backup.
	if in.RestoredMs != 0 && !bytes.Equal(in.Slots, slotAssignment(c, in.Name).GetSlots()) {
		return refuse("documents have moved between shard %s and others since the moment to which it was restored: "+
			"restore all shards to one moment, beginning with the default one", in.Name)
	}
	return nil
}

func formatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339Nano) }

// followRecoveredDefault looks whether a recovery or restore has given the default shard a new id, when none of its nodes
// answers to the old one; why says what they answer.
func (s *Shards) followRecoveredDefault(ctx context.Context, cause error) error {
	current := s.catalogCopy.Load()
	if current == nil {
		return cause
	}
	urls := s.o.Join
	for _, n := range findShard(current, Default).GetNodes() {
		urls = append(urls[:len(urls):len(urls)], n.GetHttpAddr())
	}
	var successor *command.Member
	var cluster string
	for _, url := range urls {
		id, err := s.o.Identify(ctx, url)
		switch {
		case err != nil:
		case id.ClusterID == current.GetClusterId():
			return cause // it is alive
		case contract.Lineage(id.Lineage).Replaces(current.GetClusterId()) && id.LedMs >= 0:
			successor, cluster = &command.Member{NodeId: id.NodeID, RaftAddr: id.RaftAddr}, id.ClusterID
		}
	}
	if successor == nil {
		return cause
	}
	next := proto.CloneOf(current)
	next.ClusterId = cluster // or its nodes refuse this one
	if !s.catalogCopy.CompareAndSwap(current, next) {
		return nil // another request does it
	}
	if err := s.fetchCatalog(ctx, successor, true); err != nil {
		s.catalogCopy.CompareAndSwap(next, current)
		return fmt.Errorf("the default shard was recovered or restored as cluster %s: %w", cluster, err)
	}
	s.log.Warn("the default shard was recovered or restored, and this node follows it", "cluster", cluster)
	return nil
}

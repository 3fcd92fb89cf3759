package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/bootstrap"
	"github.com/snipdb/snipdb/cluster/raftlog"
	"github.com/snipdb/snipdb/fsm/command"
)

// RecoverOptions are those of Recover.
type RecoverOptions struct {
	NodeID  string
	DataDir string
	// AcceptDiverged allows recovering from a node whose state differs from the majority's. Use it
	// only if no other node is left.
	AcceptDiverged bool
	// Shard is set when one shard of a sharded cluster is recovered or restored.
	Shard *RecoveredShard
	// Commands are applied after the log, in the entry that sets the new cluster id.
	Commands []*command.Command
	// DryRun prints what would be done and changes nothing.
	DryRun bool
	// Out gets a line for each step. It may be nil.
	Out    io.Writer
	Logger *slog.Logger
}

// RecoveredShard has the additional changes that the recovery of a shard makes.
type RecoveredShard struct {
	// RestoredMs is command.InitCluster.RestoredMs.
	RestoredMs int64
	// More returns further commands for the entry that sets the new cluster id.
	More func(cluster string) []*command.Command
}

func (o RecoverOptions) withDefaults() RecoverOptions {
	if o.Out == nil {
		o.Out = io.Discard
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}

// Recover makes one stopped node a new cluster, of which it is the only member. Use it when a
// majority is lost for good, or to restore a backup. Other nodes join with empty directories.
// Members of the old cluster stop when they meet the new one, unless the old one still has a leader: then
// the new one stops (fencing.go).
//
// It is the last resort, because it may lose data. All entries of this node's log become committed,
// even if they weren't, and writes that a quorum without this node acknowledged are lost. Run it on
// the node with the highest last index.
//
// If Recover fails, repeat it: the node doesn't start before it has finished. Each step is on disk
// before the next one, and can be repeated:
//
//	identity: recovering = B ─ votes: a new term ─ apply the rest of the log
//	─ one more entry, which isn't in the log: the cluster is B and replaces A; all other members are removed
//	─ snapshot after it, with this node as the only voter ─ delete the log
//	─ identity: cluster = B, all else cleared
//
// raft.RecoverCluster can't be used. It first restores the newest snapshot, which belongs to
// cluster A. After an interrupted recovery the state belongs to B, and refuses that.
func Recover(o RecoverOptions, p Parts) (err error) {
	o = o.withDefaults()
	say := func(format string, args ...any) { fmt.Fprintf(o.Out, format+"\n", args...) }
	defer func() { err = errors.Join(err, p.Log.Close()) }()
	id, err := openIdentity(o.DataDir, o.NodeID)
	if err != nil {
		return err
	}
	p.Snapshots = &recordingSnapshots{SnapshotStore: p.Snapshots, dir: o.DataDir}
	old := id.record()
	if old.Diverged != nil && !o.AcceptDiverged {
		return fmt.Errorf("cluster: recover: this node has diverged: %s; recover from another node, or, "+
			"if there is none, accept this one's state with --accept-diverged", old.Diverged)
	}
	votes, err := raftlog.OpenVotes(filepath.Join(o.DataDir, votesFile), raftlog.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, votes.Close()) }()
	term, err := votes.Term()
	if err != nil {
		return err
	}
	s, _, err := readDiskState(p, p.Log, term)
	if err != nil {
		return err
	}
	if s.Last == 0 && s.Snapshot == 0 && s.Applied == 0 {
		return fmt.Errorf("cluster: recover: node %s has no log, no snapshot and no state: there is "+
			"nothing to recover from; start it with --join, so that it joins again", o.NodeID)
	}
	say("node %s of cluster %s: state at %d, snapshot at %d, log %d to %d", o.NodeID, old.ClusterID, s.Applied,
		s.Snapshot, s.First, s.Last)
	say("every entry up to %d becomes committed, whether it was or not", max(s.Last, s.Snapshot))
	say("the node becomes a new cluster of its own; data that only other members have is lost")
	if o.DryRun {
		say("dry run: nothing was changed")
		return nil
	}
	// In a new term, this node can't have voted yet, even if its votes are lost.
	term = max(term, s.LastTerm, s.SnapshotTerm, s.AppliedTerm) + 1
	cluster := cmp.Or(old.Recovering, uuid.New().String())
	if p.StateMachine.ClusterID() != cluster { // else an interrupted recovery has applied its entry already
		err := replaceLostSnapshot(p, id, term, o.Logger)
		if err != nil && !errors.Is(err, errUnknownVoters) { // the old voters don't matter here
			return err
		}
		if err := checkStartup(p, p.Log, term, o.Logger); err != nil {
			return err
		}
	}
	former := old.FormerMembers
	if p.StateMachine.ClusterID() != cluster {
		former = formerMembersOf(p.StateMachine)
	}
	if err := id.update(func(r *identityRecord) { r.Recovering, r.FormerMembers = cluster, former }); err != nil {
		return err
	}
	if err := votes.SetTerm(term); err != nil {
		return fmt.Errorf("cluster: recover: write the term: %w", err)
	}
	if err := becomeNewCluster(o, p, term, cluster, old.Successor); err != nil {
		return fmt.Errorf("cluster: recover: %w; the node does not start until a recovery has finished: "+
			"run it again", err)
	}
	if err := id.update(func(r *identityRecord) {
		*r = identityRecord{
			Format: r.Format, NodeID: r.NodeID, ClusterID: cluster, RecoveredAt: time.Now().UTC(), FormerMembers: former,
		}
	}); err != nil {
		return err
	}
	say("done: this node is cluster %s, which replaces %s", cluster, strings.Join(p.StateMachine.Replaces(), ", "))
	say("start it as before; then start the others with empty data directories and its address in --join")
	return nil
}

// becomeNewCluster applies the whole log and then an entry with the new cluster id. It then replaces the log by a
// snapshot that has the new configuration.
func becomeNewCluster(o RecoverOptions, p Parts, term uint64, cluster string, s *successor) error {
	if p.StateMachine.ClusterID() != cluster {
		end, err := applyRest(p)
		if err != nil {
			return err
		}
		entry, err := newClusterEntry(o, p.StateMachine, cluster, s, end)
		if err != nil {
			return err
		}
		index := indexAfter(end, time.Now())
		p.StateMachine.Apply(&raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: entry})
	} else {
		// An interrupted recovery has already applied the entry. That entry is in no log, so the state machine would
		// wait for it to be replayed. Replay its position: the state machine skips the entry as a duplicate.
		index, term := p.StateMachine.Applied()
		p.StateMachine.Apply(&raft.Log{Index: index, Term: term, Type: raft.LogCommand})
	}
	if got := p.StateMachine.ClusterID(); got != cluster {
		return fmt.Errorf("the state is of cluster %s, not of %s", got, cluster)
	}
	// The address may be outdated. The node updates it when it leads.
	address := o.NodeID
	for _, m := range p.StateMachine.Members() {
		address = m.GetRaftAddr()
	}
	if err := takeSnapshot(p, firstConfiguration([]bootstrap.Server{{ID: o.NodeID, Addr: address}})); err != nil {
		return err
	}
	first, errFirst := p.Log.FirstIndex()
	last, errLast := p.Log.LastIndex()
	if err := errors.Join(errFirst, errLast); err != nil || last == 0 {
		return err
	}
	if err := p.Log.DeleteRange(first, last); err != nil {
		return fmt.Errorf("drop the log: %w", err)
	}
	return nil
}

// The old cluster, or another cluster recovered from the same data, may have got further than this node's log.
// Clients remember its indexes as revisions, ETags and min_index, so the new cluster must not reuse them for other
// contents. Its first index is therefore derived from the wall clock.
const (
	// indexesPerSecond is more entries than a cluster can write in a second.
	indexesPerSecond = 1 << 20
	// minIndexGap is the smallest jump of the index, in case the clock is wrong.
	minIndexGap = 1 << 40
	// maxFirstIndex leaves half of the integers that JSON can carry exactly. The clock reaches it in 2106.
	maxFirstIndex = 1 << 52
)

// indexAfter returns the first index of a cluster that is recovered from a log whose last index is end.
func indexAfter(end uint64, now time.Time) uint64 {
	byTime := uint64(max(now.Unix(), 0)) * indexesPerSecond
	if byTime > maxFirstIndex {
		byTime = 0
	}
	return max(end+minIndexGap, byTime)
}

// applyRest applies the entries that the state lacks, and returns the last index.
func applyRest(p Parts) (end uint64, err error) {
	s, _, err := readDiskState(p, p.Log, 0)
	if err != nil {
		return 0, err
	}
	end = max(s.Last, s.Snapshot, s.Applied)
	for index := max(s.Snapshot, s.Applied) + 1; index <= end; index++ {
		l := new(raft.Log)
		if err := p.Log.GetLog(index, l); err != nil {
			return 0, fmt.Errorf("read entry %d: %w", index, err)
		}
		if l.Type == raft.LogCommand {
			p.StateMachine.Apply(l)
		}
	}
	return end, nil
}

// newClusterEntry returns an entry that sets the new cluster id and removes all other members.
func newClusterEntry(
	o RecoverOptions, state StateMachine, cluster string, s *successor, end uint64,
) (entry []byte, err error) {
	init := &command.InitCluster{ClusterId: cluster, Replaces: replacedClusters(state, cluster, s)}
	commands := []*command.Command{{Op: &command.Command_InitCluster{InitCluster: init}}}
	if o.Shard != nil {
		init.RestoredMs, init.EndIndex = o.Shard.RestoredMs, end
		commands = append(commands, o.Shard.More(cluster)...)
	}
	commands = append(commands, o.Commands...)
	for _, m := range state.Members() {
		if m.GetNodeId() == o.NodeID {
			continue
		}
		removal := &command.RemoveMember{NodeId: m.GetNodeId()}
		commands = append(commands, &command.Command{Op: &command.Command_RemoveMember{RemoveMember: removal}})
	}
	level, _ := state.Level()
	for _, c := range commands {
		encoded, err := command.Encode(c, level)
		if err != nil {
			return nil, fmt.Errorf("encode the last entry: %w", err)
		}
		entry = command.AppendCommand(entry, encoded)
	}
	return entry, nil
}

// replacedClusters returns the clusters that the new one replaces, newest first. If this node's
// cluster was replaced before, that includes its successor.
func replacedClusters(state StateMachine, cluster string, s *successor) []string {
	var all []string
	if s != nil {
		all = append(all, s.Lineage...)
	}
	all = append(all, state.ClusterID())
	all = append(all, state.Replaces()...)
	var unique []string
	for _, id := range all {
		if id != cluster && !slices.Contains(unique, id) { // an interrupted recovery may have added it
			unique = append(unique, id)
		}
	}
	return unique[:min(len(unique), contract.MaxLineage-1)]
}

// takeSnapshot takes a snapshot of the state.
func takeSnapshot(p Parts, c raft.Configuration) error {
	index, term := p.StateMachine.Applied()
	taken, err := p.StateMachine.Snapshot()
	if err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	defer taken.Release()
	return persistSnapshot(taken, p.Snapshots, configurationSpan{From: 1, To: index, Configuration: c}, term)
}

// persistSnapshot stores a snapshot with the index span.To and with the span's configuration.
func persistSnapshot(taken raft.FSMSnapshot, store raft.SnapshotStore, span configurationSpan, term uint64) error {
	_, trans := raft.NewInmemTransport("") // some snapshot stores need one to encode addresses
	defer trans.Close()
	sink, err := store.Create(raft.SnapshotVersionMax, span.To, term, span.Configuration, span.From, trans)
	if err != nil {
		return fmt.Errorf("make a snapshot: %w", err)
	}
	if err := taken.Persist(sink); err != nil {
		return errors.Join(fmt.Errorf("write the snapshot: %w", err), sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return fmt.Errorf("write the snapshot: %w", err)
	}
	return nil
}

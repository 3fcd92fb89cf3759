package cluster

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/internal/loghold"
	"github.com/snipdb/snipdb/storage/diskspace"
)

// This file connects package loghold to the group.

// LogHold returns the hold through which this node's backups keep the log from being truncated.
func (g *Group) LogHold() loghold.ForBackups { return g.snapshots.hold }

func (g *Group) newLogHold() *loghold.Hold {
	hold := loghold.New(loghold.Options{
		Log:           g.entries,
		ForArchiver:   g.o.HoldForArchiver,
		ForMembers:    g.o.HoldForMembers,
		Members:       g.logReaders,
		DatabaseBytes: g.databaseBytes,
		SpareBytes:    g.spareLogBytes,
		Logger:        g.log,
	})
	hold.NoteArchive(g.identity.record().Archive)
	return hold
}

// RecordArchive saves what this node knows of the log archive in its identity file. After a restart, the node can then
// report a gap in the archive even if the backup store is unreachable.
func (g *Group) RecordArchive() error {
	if g.LogHold().Positions().Archive == g.identity.record().Archive {
		return nil
	}
	return g.identity.update(func(r *identityRecord) { r.Archive = g.LogHold().Positions().Archive })
}

// logReaders asks the other members for their applied indexes, and for the log positions that their backups need.
func (g *Group) logReaders(ctx context.Context) (members []loghold.Member) {
	isSelf := func(s raft.Server) bool { return string(s.ID) == g.replica.id }
	others := slices.DeleteFunc(slices.Clone(g.replica.servers()), isSelf)
	responses := g.roster.progress(ctx, others)
	for _, s := range others {
		response := responses[s.ID]
		members = append(members, loghold.Member{Positions: response.Readers, Applied: response.Applied})
	}
	return members
}

// databaseBytes returns the size of the state, or 0 if it is unknown.
func (g *Group) databaseBytes() (bytes uint64) {
	if g.parts.Storage != nil {
		_, bytes, _ = g.parts.Storage()
	}
	return bytes
}

// spareLogBytes implements loghold.Options.SpareBytes.
func (g *Group) spareLogBytes() int64 {
	if g.parts.LogDiskFree == nil {
		return g.gate.Spare()
	}
	// The log has a disk of its own. The gate and its settings are for the data disk.
	const unknown = 1 << 60
	free, total, err := g.parts.LogDiskFree()
	if err != nil {
		return unknown
	}
	return int64(free) - int64(diskspace.DefaultThreshold(total, 0))
}

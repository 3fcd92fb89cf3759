package cluster

import (
	"context"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/admission"
	"github.com/snipdb/snipdb/cluster/internal/loghold"
)

// This file connects package loghold to the group.

// LogHold returns what keeps the log for its readers. It is for the node's own backups.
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

// RecordArchive makes the node remember across a restart what it knows of the archive, so that it can name a gap
// without the store.
func (g *Group) RecordArchive() error {
	if g.LogHold().Positions().Archive == g.identity.record().Archive {
		return nil
	}
	return g.identity.update(func(r *identityRecord) { r.Archive = g.LogHold().Positions().Archive })
}

// logReaders asks the other members how far they are.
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

// databaseBytes returns 0 if the size is unknown.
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
	return int64(free) - int64(admission.Options{}.Mark(total))
}

package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/probe"
	"github.com/snipdb/snipdb/fsm/backup"
)

// Summarize returns a summary of a store, which is the same on all nodes that share it.
func Summarize(ctx context.Context, url string) (string, error) {
	store, err := backup.Open(ctx, url, 0, time.Now)
	if err != nil {
		return "", err
	}
	all, err := store.Names(ctx, "")
	if err != nil {
		return "", err
	}
	if len(all) == 0 {
		return probe.NoBackup, nil
	}
	last := slices.MaxFunc(all, func(a, b backup.Entry) int { return strings.Compare(a.ID, b.ID) })
	return fmt.Sprintf("backup %s and %d older", last.ID, len(all)-1), nil
}

// Newest returns when a cluster's newest backup in a store was taken, and where its archived log ends. Both are zero if
// there is none.
func Newest(ctx context.Context, url, cluster string) (taken, until time.Time, err error) {
	archive, err := readArchive(ctx, url, cluster)
	if err != nil || len(archive.backups) == 0 {
		return taken, until, err
	}
	newest, _ := withLog(archive.backups[0], archive.log)
	until, _ = newest.Until()
	return newest.Taken, until, nil
}

// storedArchive is what a store has of one cluster or shard.
type storedArchive struct {
	store   *backup.Store
	backups []backup.Entry // newest first
	log     []backup.Part
}

// readArchive lists a cluster's backups and, if there are any, its archived log.
func readArchive(ctx context.Context, url, cluster string) (a storedArchive, err error) {
	a.store, err = backup.Open(ctx, url, 0, time.Now)
	if err != nil || cluster == "" {
		return a, err
	}
	a.backups, err = a.store.Names(ctx, cluster)
	if err != nil || len(a.backups) == 0 {
		return a, err
	}
	a.log, err = a.store.Log(ctx, cluster)
	return a, err
}

// lastArchived returns the last entry of an archived log, or 0 if it is empty.
func lastArchived(log []backup.Part) (last uint64) {
	for _, p := range log {
		last = max(last, p.Last)
	}
	return last
}

// newestUsable returns the newest backup from which the cluster can be restored. a.backups must not be empty. With
// several shards, a backup is usable only once the archived log has reached its index, because each shard must replay
// its log up to a common point in time.
func (a storedArchive) newestUsable(ctx context.Context) backup.Entry {
	newest := a.backups[0]
	archived := lastArchived(a.log)
	reached := slices.IndexFunc(a.backups, func(e backup.Entry) bool { return e.Index <= archived })
	if reached <= 0 {
		return newest
	}
	// Only the manifest says whether the cluster has several shards. If the manifest can't be read, assume that it has,
	// so that the alert about a gap isn't cleared too early.
	found, err := a.store.Find(ctx, backup.Target{Cluster: newest.ClusterID, ID: newest.ID})
	if err == nil && found.Shard == "" {
		return newest
	}
	return a.backups[reached]
}

// FindDamage returns an error if files of a cluster's newest backup are missing from a store. It returns nil for a
// store that can't be read, because Summarize reports that.
func FindDamage(ctx context.Context, url, cluster string) error {
	store, err := backup.Open(ctx, url, 0, time.Now)
	if err == nil && cluster != "" {
		err = store.CheckNewest(ctx, cluster)
	}
	if errors.Is(err, backup.ErrDamaged) {
		return err
	}
	return nil
}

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
	newest, _, err := readNewest(ctx, url, cluster)
	until, _ = newest.Until()
	return newest.Taken, until, err
}

// readNewest returns a cluster's newest backup without its files, or zero values if there is none. c says how far the
// cluster can be restored.
func readNewest(ctx context.Context, url, cluster string) (newest backup.Backup, c coverage, err error) {
	store, err := backup.Open(ctx, url, 0, time.Now)
	if err != nil || cluster == "" {
		return newest, c, err
	}
	all, err := store.Names(ctx, cluster)
	if err != nil || len(all) == 0 {
		return newest, c, err
	}
	log, err := store.Log(ctx, cluster)
	if err != nil {
		return newest, c, err
	}
	newest, _ = withLog(all[0], log)
	_, c = withLog(newestUsable(ctx, store, all, log), log)
	return newest, c, nil
}

// newestUsable returns the newest of a cluster's backups, given newest first, from which it can be restored. A shard's
// backup counts only once the archive has reached it, because all shards need their logs for a common point in time.
func newestUsable(ctx context.Context, store *backup.Store, all []backup.Entry, log []backup.Part) backup.Entry {
	var archived uint64
	for _, p := range log {
		archived = max(archived, p.Last)
	}
	reached := slices.IndexFunc(all, func(e backup.Entry) bool { return e.Index <= archived })
	if reached <= 0 {
		return all[0]
	}
	// Only the manifest says whether the cluster has shards. FindDamage reports one that can't be read.
	newest, err := store.Find(ctx, backup.Target{Cluster: all[0].ClusterID, ID: all[0].ID})
	if err != nil || newest.Shard == "" {
		return all[0]
	}
	return all[reached]
}

// FindDamage returns an error only if a cluster's newest backup in a store lacks files. Summarize reports a store that
// can't be read.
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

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
	store, err := backup.Open(ctx, url, 0, time.Now)
	if err != nil || cluster == "" {
		return taken, until, err
	}
	all, err := store.Names(ctx, cluster)
	if err != nil || len(all) == 0 {
		return taken, until, err
	}
	log, err := store.Log(ctx, cluster)
	if err != nil {
		return taken, until, err
	}
	newest := backup.Backup{Manifest: backup.Manifest{Taken: all[0].Taken, Index: all[0].Index}}
	newest.Log, _ = backup.After(log, newest.Index)
	until, _ = newest.Until()
	return newest.Taken, until, nil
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

package httpapi

import (
	"net/http"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func getBackup(c *call) (*reply, error) {
	return &reply{status: http.StatusOK, body: c.s.admin.Backup()}, nil
}

// startBackup starts a task on a backup store, in the background.
func startBackup(c *call) (*reply, error) {
	in := wire.BackupInput{Action: wire.BackupCreate}
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	// Pruning has no default: keeping only the last few would delete the schedule's daily and weekly backups.
	if in.To == "" && in.Action != wire.BackupPrune {
		store, err := c.defaultStore()
		if err != nil {
			return nil, err
		}
		in.To = store
	}
	if err := checkBackup(in); err != nil {
		return nil, err
	}
	task, started := c.s.admin.StartBackup(in)
	status := http.StatusOK // one is running already
	if started {
		status = http.StatusAccepted
	}
	return &reply{status: status, body: task}, nil
}

// defaultStore returns the store for a request that names none.
func (c *call) defaultStore() (string, error) {
	store := c.s.admin.Scheduled()
	if store == "" {
		return "", apierr.Field("to", "is missing, and the settings of node %s have no backup section. "+
			"Give the URL of the store, such as file:///mnt/backups", c.s.admin.Identity().NodeID)
	}
	return store, nil
}

func checkBackup(in wire.BackupInput) error {
	if err := checkStoreURL("to", in.To); err != nil {
		return err
	}
	switch in.Action {
	case wire.BackupCreate, wire.BackupList, wire.BackupVerify, wire.BackupLog:
	case wire.BackupPrune:
		if in.Keep < 0 || in.Keep == 0 && in.Cluster == "" {
			return apierr.Field("keep", "must be at least 1, or 0 with the id of a cluster that is gone")
		}
	default:
		return apierr.Field("action", "must be create, list, verify, prune or log")
	}
	if in.MiBPerSecond < 0 || in.MiBPerSecond > maxVerifyMiB {
		return apierr.Field("mib_per_second", "must be from 0 (no limit) to %d", maxVerifyMiB)
	}
	return nil
}

// checkStoreURL checks that a field names a backup store.
func checkStoreURL(field, url string) error {
	scheme, _, _ := strings.Cut(url, "://")
	if !slices.Contains([]string{"file", "s3", "gs", "azblob"}, scheme) {
		return apierr.Field(field,
			"must be the URL of a folder or bucket, such as file:///mnt/backups, s3://bucket/folder, "+
				"gs://… or azblob://…")
	}
	return nil
}

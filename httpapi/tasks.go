package httpapi

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file has the handlers of the tasks that a node runs in the background, one of each kind at a time.

// startReply answers a request to start a task. If one was running already, the reply describes that one.
func startReply(task any, started bool) *reply {
	if started {
		return &reply{status: http.StatusAccepted, body: task}
	}
	return &reply{status: http.StatusOK, body: task}
}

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
		in.To = c.s.admin.Scheduled()
		if in.To == "" {
			return nil, apierr.Field("to", "is missing, and the settings of node %s have no backup section. "+
				"Give the URL of the store, such as file:///mnt/backups", c.s.admin.Identity().NodeID)
		}
	}
	if err := checkBackup(in); err != nil {
		return nil, err
	}
	return startReply(c.s.admin.StartBackup(in)), nil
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

// maxPurgeStores limits the backup stores that a request for a purge names.
const maxPurgeStores = 16

func getPurge(c *call) (*reply, error) {
	return &reply{status: http.StatusOK, body: c.s.admin.Purge()}, nil
}

// startPurge removes deleted data from the files of all nodes, in the background.
func startPurge(c *call) (*reply, error) {
	var in wire.PurgeInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	if len(in.Backups) > maxPurgeStores {
		return nil, apierr.Field("backups", "must have at most %d URLs", maxPurgeStores)
	}
	for i, url := range in.Backups {
		if err := checkStoreURL(fmt.Sprintf("backups[%d]", i), url); err != nil {
			return nil, err
		}
	}
	return startReply(c.s.admin.StartPurge(in)), nil
}

func getIDIndexCheck(c *call) (*reply, error) {
	return &reply{status: http.StatusOK, body: c.s.admin.IDIndexCheck()}, nil
}

// startIDIndexCheck compares the documents of all shards with the id index, in the background.
func startIDIndexCheck(c *call) (*reply, error) {
	var in wire.IDIndexInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	return startReply(c.s.admin.StartIDIndexCheck(in.Repair)), nil
}

// The rate at which a verification reads, in MiB per second.
const (
	defaultVerifyMiB = 64
	maxVerifyMiB     = 100_000
)

// startVerification checks every row of this node's state, in the background.
func startVerification(c *call) (*reply, error) {
	v, started, err := c.s.admin.StartVerification(int64(c.query.verifyMiB) << 20)
	v.Node = c.s.backend.NodeID()
	return startReply(v, started), err
}

func getVerification(c *call) (*reply, error) {
	v := c.s.admin.Verification()
	v.Node = c.s.backend.NodeID()
	return &reply{status: http.StatusOK, body: v}, nil
}

func stopVerification(c *call) (*reply, error) {
	c.s.admin.StopVerification()
	return getVerification(c)
}

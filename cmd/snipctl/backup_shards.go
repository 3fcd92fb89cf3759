package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// backUpShards runs a task in all shards, and joins the results.
func (a *app) backUpShards(
	ctx context.Context, cl *client.Client, status *wire.Status, in wire.BackupInput,
) (*wire.BackupTask, error) {
	endpoints, err := a.backupEndpoints(ctx, cl, status)
	if err != nil {
		return nil, err
	}
	switch in.Action {
	case wire.BackupVerify:
		return a.verifyShards(ctx, cl, endpoints, in)
	case wire.BackupCreate:
		return a.createShards(ctx, cl, endpoints, in)
	}
	return a.runOnEach(ctx, cl, endpoints, in)
}

// createShards backs up all shards. One request does that, unless some nodes run a release in which a node backs up
// only its own shard.
func (a *app) createShards(
	ctx context.Context, cl *client.Client, endpoints []string, in wire.BackupInput,
) (*wire.BackupTask, error) {
	first, err := a.runBackupTask(ctx, cl, endpoints[0], in)
	if err != nil || first.Status == wire.BackupFailed {
		return first, err
	}
	coversAllShards := len(first.Backups) > 1 || len(endpoints) == 1
	if coversAllShards {
		return first, nil
	}
	task, err := a.runOnEach(ctx, cl, endpoints[1:], in)
	if err != nil || task.Status == wire.BackupFailed {
		return task, err
	}
	// The shards' backups were taken at different times. Archiving each log up to now gives them a common point in time
	// to restore to.
	copied := first.CopiedBytes + task.CopiedBytes
	in.Action = wire.BackupLog
	task, err = a.runOnEach(ctx, cl, endpoints, in)
	if task != nil { // report it as the one backup that the user has asked for
		task.Action = wire.BackupCreate
		task.CopiedBytes = copied
	}
	return task, err
}

// backupEndpoints returns the address of the node of each shard that makes its backups.
func (a *app) backupEndpoints(ctx context.Context, cl *client.Client, status *wire.Status) (all []string, err error) {
	for _, shard := range status.Shards {
		if shard.State == wire.ShardDrained {
			continue
		}
		endpoint := ""
		// A status names the backup node of the responding node's own shard only, so ask a node of each.
		for _, n := range shard.Nodes {
			if !n.Reachable { // the client would retry it until its timeout
				continue
			}
			own, _, err := cl.Status(ctx, client.OnEndpoint(n.HTTPAddr))
			if err != nil {
				continue
			}
			endpoint = backupEndpoint(a.statusNearLeader(ctx, own))
			if endpoint != "" {
				break
			}
		}
		if endpoint == "" {
			err := fmt.Errorf("no node of shard %s can make or read backups now", shard.Name)
			return nil, &exitError{exitUnavailable, err}
		}
		all = append(all, endpoint)
	}
	return all, nil
}

// runOnEach runs a task on several nodes concurrently, and merges the results.
func (a *app) runOnEach(
	ctx context.Context, cl *client.Client, endpoints []string, in wire.BackupInput,
) (*wire.BackupTask, error) {
	tasks := make([]*wire.BackupTask, len(endpoints))
	errs := make([]error, len(endpoints))
	var wait sync.WaitGroup
	for i, endpoint := range endpoints {
		wait.Go(func() { tasks[i], errs[i] = a.runBackupTask(ctx, cl, endpoint, in) })
	}
	wait.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return joinTasks(tasks), nil
}

// joinTasks adds up the results of tasks. If any have failed, the sum has the node and the error of the first of them.
func joinTasks(tasks []*wire.BackupTask) *wire.BackupTask {
	all := *tasks[0]
	for _, one := range tasks[1:] {
		all.DoneBytes += one.DoneBytes
		all.CopiedBytes += one.CopiedBytes
		all.Backups = append(all.Backups, one.Backups...)
		if one.Status == wire.BackupFailed && all.Status != wire.BackupFailed {
			all.Node = one.Node
			all.Status = one.Status
			all.Error = one.Error
		}
	}
	return &all
}

// verifyShards has one node read the whole store. The others restore only the newest backup of their shard.
func (a *app) verifyShards(
	ctx context.Context, cl *client.Client, endpoints []string, in wire.BackupInput,
) (*wire.BackupTask, error) {
	task, err := a.runBackupTask(ctx, cl, endpoints[0], in)
	if err != nil || task.Status == wire.BackupFailed {
		return task, err
	}
	if in.Backup != "" { // the user has named one backup, and that is checked
		return task, nil
	}
	list, err := a.runBackupTask(ctx, cl, endpoints[0], wire.BackupInput{Action: wire.BackupList, To: in.To})
	if err != nil {
		return nil, err
	}
	tasks := []*wire.BackupTask{task}
	for _, endpoint := range endpoints[1:] {
		own, _, err := cl.Identity(ctx, endpoint)
		if err != nil {
			return nil, err
		}
		in.Backup = newestOf(list.Backups, own.ClusterID)
		if in.Backup == "" {
			return nil, fmt.Errorf("the store has no backup of the shard of node %s", own.NodeID)
		}
		task, err := a.runBackupTask(ctx, cl, endpoint, in)
		if err != nil {
			return nil, err
		}
		tasks = append(tasks, task)
	}
	return joinTasks(tasks), nil
}

// newestOf returns the id of a cluster's newest complete backup. If none is complete, it returns the id of the newest
// backup, or "" if there is none. backups must be sorted newest first, as in a listing.
func newestOf(backups []wire.Backup, cluster string) (id string) {
	for _, b := range backups {
		if b.ClusterID != cluster {
			continue
		}
		if b.Incomplete == "" {
			return b.ID
		}
		id = cmp.Or(id, b.ID)
	}
	return id
}

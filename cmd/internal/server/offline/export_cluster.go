package offline

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/cmd/internal/server/node"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/client"
)

// pastCluster is a cluster that was restored into a temporary folder, with one node for each shard. The nodes run in
// this process, on loopback ports of their own, so they never meet the cluster that made the backups.
//
// Reading the restored states directly would need no nodes. But at any point in time, documents may be on their way
// between shards, or in a transaction that is half finished, and only running shards settle that.
type pastCluster struct {
	nodeFlags
	dir      string
	messages io.Writer
	shards   []string // the restored ones; the default shard is first

	// running is cancelled when a node fails, or when stop is called. Both fields are nil before start.
	running context.Context
	stop    context.CancelCauseFunc
	nodes   sync.WaitGroup
}

// restore restores all shards to one point in time.
func (p *pastCluster) restore(ctx context.Context, from string, target backup.Target) error {
	store, err := backup.Open(ctx, from, 0, time.Now)
	if err != nil {
		return err
	}
	store = store.Confirming()
	if target.Index != 0 {
		found, err := store.Find(ctx, target)
		if err != nil {
			return err
		}
		if len(found.Shards) > 1 {
			return errors.New("each shard has its own indexes, so name a time with --to-time instead of --to-index")
		}
	}
	first := restoreFlags{from: from, target: target}
	found, err := first.find(ctx, store)
	if err != nil {
		return err
	}
	if found.Shard != "" && found.Shard != shards.Default {
		return fmt.Errorf("backup %s is of shard %s: in --cluster or --backup, name the shard %s",
			found.ID, found.Shard, shards.Default)
	}
	// find may have filled in a time. Reset it, so that restoreNode can choose an earlier time if a shard has joined
	// since the backup.
	first.target = target
	if err := p.restoreShard(ctx, shards.Default, &first); err != nil {
		return err
	}
	// Take the list of other shards from the restored catalog. The backup's manifest would lack any shard that has
	// joined after the backup was taken.
	restored, err := openStopped(p.dataDir(shards.Default), p.storageSettings(io.Discard), quiet(p.messages))
	if err != nil {
		return err
	}
	const anyTime = 1
	others := shards.Awaited(shards.RecoveryCommands(restored.fsm.Catalog(), "", anyTime))
	if err := restored.close(); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(others)) {
		f := restoreFlags{from: from, target: backup.Target{Cluster: others[name], Time: first.target.Time}}
		if err := p.restoreShard(ctx, name, &f); err != nil {
			return fmt.Errorf("shard %s: %w", name, err)
		}
	}
	return nil
}

func (p *pastCluster) restoreShard(ctx context.Context, shard string, f *restoreFlags) error {
	f.dataDir = p.dataDir(shard)
	f.nodeID = pastNodeID(len(p.shards))
	f.forExport = true
	f.nodeFlags = p.nodeFlags
	p.shards = append(p.shards, shard)
	// Discard the restore's instructions for starting the node, which don't apply to an export.
	return restoreNode(ctx, f, io.Discard, p.messages)
}

func (p *pastCluster) dataDir(shard string) string { return filepath.Join(p.dir, "shard-"+shard) }

func pastNodeID(i int) string { return fmt.Sprint("export-", i+1) }

// start starts the nodes, and returns a client for them. They may not be ready yet.
func (p *pastCluster) start(ctx context.Context) (*client.Client, error) {
	p.running, p.stop = context.WithCancelCause(ctx)
	// With a new root token, the export needs none of the tokens in the restored data. The token also keeps the
	// machine's other users out of the API.
	token := rand.Text() + rand.Text()
	tokenFile := filepath.Join(p.dir, "token")
	if err := os.WriteFile(tokenFile, []byte(token), 0o600); err != nil {
		return nil, err
	}
	// Each node gets the whole memory limit, because each measures the memory of the whole process. The restore has
	// already printed any warnings about the settings.
	limit := p.storageSettings(io.Discard).MemoryLimit
	var url string // of the default shard
	for i, shard := range p.shards {
		args := []string{
			"--node-id", pastNodeID(i), "--shard", shard, "--data-dir", p.dataDir(shard),
			"--root-token-file", tokenFile,
			"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--log-level", "error",
			// Use few resources, because a real node may run on this machine too. An export needs no caches, and writes
			// almost nothing.
			"--profile", "small", "--vector-memory", "64MiB", "--disk-low-bytes", "16MiB",
			"--memory-limit", limit.String(),
			"--drain-time", "10ms", // the only client is done when the node stops
		}
		if url != "" {
			args = append(args, "--join", url)
		}
		started, err := p.startNode(args)
		if err != nil {
			return nil, fmt.Errorf("start the restored shard %s: %w", shard, err)
		}
		url = cmp.Or(url, started)
	}
	return client.New([]string{url}, client.Options{Token: token})
}

// startNode runs a node with these flags of serve, and returns its URL.
func (p *pastCluster) startNode(args []string) (url string, err error) {
	config := new(node.Config)
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	config.Register(flags)
	if err := flags.Parse(args); err != nil {
		return "", err
	}
	// The environment is left out, because it may have the settings of a real node.
	if err := config.Load(flags, "", nil); err != nil {
		return "", err
	}
	started := make(chan struct{})
	options := node.Options{Log: p.messages, Started: func(func() error) { close(started) }}
	p.nodes.Go(func() { p.stop(node.Run(p.running, config, options)) })
	select {
	case <-started:
		return config.HTTPAdvertise, nil
	case <-p.running.Done():
		return "", context.Cause(p.running)
	case <-time.After(readyTimeout):
		return "", fmt.Errorf("it has not started within %v", readyTimeout)
	}
}

// close stops the nodes, and deletes the folder.
func (p *pastCluster) close() error {
	if p.stop != nil {
		p.stop(nil)
	}
	p.nodes.Wait()
	return os.RemoveAll(p.dir)
}

// Package probe runs the probes of a node's report, and has their names. Package node defines the probes, and package
// doctor compares their results.
package probe

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// The names of the probes. They are part of the API.
const (
	RaftPort     = "raft port"
	APIAddress   = "api address"
	BackupStore  = "backup store"
	BackupFiles  = "backup files"
	BackupLog    = "backup log"
	DataFiles    = "data files"
	Folder       = "folder"
	Authority    = "ca"
	Setting      = "setting"
	SettingsFile = "settings file"
	NextStart    = "next start"
	ModelServer  = "model server"
	Vectors      = "stored vectors"
	Token        = "token" // observed by package httpapi, which sees the requests
)

// NoBackup is the value of BackupStore for an empty store.
const NoBackup = "no backup"

// The subjects of the settings by which the age of backups is judged.
const (
	BackupEvery    = "backup.every"
	BackupLogEvery = "backup.log_every"
)

const (
	// Timeout limits a probe.
	Timeout = 3 * time.Second
	// maxRunning bounds the probes of one name. A system call on a dead network share never returns, so each report
	// would leave another thread behind.
	maxRunning = 256
)

// Probe looks at one thing, and changes nothing. Name, Subject and Peer are as in wire.Observation.
type Probe struct {
	Name, Subject, Peer string
	// Run returns a value that all nodes should have in common, or "". Neither result may have a secret.
	Run func(ctx context.Context) (value string, err error)
}

// Nodes returns the nodes that must reach each other: those of the status's own shard, and of all others that aren't
// drained.
func Nodes(s *wire.Status) []wire.NodeStatus {
	nodes := slices.Clone(s.Nodes)
	for _, shard := range s.Shards {
		if shard.Name != s.Shard && shard.State != wire.ShardDrained {
			nodes = append(nodes, shard.Nodes...)
		}
	}
	return nodes
}

// Runner runs probes. Its zero value is ready for use, from any goroutine.
type Runner struct {
	slots sync.Map // a semaphore, chan struct{}, for each name
}

// Run runs probes concurrently, and returns their results in order, within Timeout.
func (r *Runner) Run(ctx context.Context, probes []Probe) []wire.Observation {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	all := make([]wire.Observation, len(probes))
	var wait sync.WaitGroup
	for i, p := range probes {
		wait.Go(func() {
			value, err := r.await(ctx, p)
			all[i] = wire.Observation{Name: p.Name, Subject: p.Subject, Peer: p.Peer, Value: value}
			switch {
			case err != nil && ctx.Err() != nil:
				all[i].Error = fmt.Sprintf("no response within %v", Timeout)
				all[i].TimedOut = true
			case err != nil:
				all[i].Error = err.Error()
			}
		})
	}
	wait.Wait()
	return all
}

// await returns when the context ends, even if the probe doesn't. The probe then keeps its slot.
func (r *Runner) await(ctx context.Context, p Probe) (string, error) {
	stored, _ := r.slots.LoadOrStore(p.Name, make(chan struct{}, maxRunning))
	slots := stored.(chan struct{})
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return "", ctx.Err()
	}
	var value string
	var err error
	done := make(chan struct{})
	go func() {
		value, err = p.Run(ctx)
		<-slots
		close(done)
	}()
	select {
	case <-done:
		return value, err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

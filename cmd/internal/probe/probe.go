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
	RateLimit    = "model rate limit"
	Vectors      = "stored vectors"
	Access       = "authentication"
	LocalUsers   = "local users"
	Token        = "token" // observed by package httpapi, which sees the requests
)

// NoBackup is the value of BackupStore for an empty store.
const NoBackup = "no backup"

// These are the subjects of the Setting probes that report the backup schedule. Doctor needs the schedule to judge
// whether a backup is overdue.
const (
	BackupEvery    = "backup.every"
	BackupLogEvery = "backup.log_every"
)

const (
	// Timeout limits a probe.
	Timeout = 3 * time.Second
	// maxRunning limits how many probes with the same name may run at once. A system call on a dead network share never
	// returns, so without a limit each report would leave another blocked thread behind.
	maxRunning = 256
)

// Probe looks at one thing, and changes nothing. Name, Subject and Peer are as in wire.Observation.
type Probe struct {
	Name, Subject, Peer string
	// Run returns a value that should be the same on all nodes, or "". Neither the value nor the error may contain a
	// secret.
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

// await runs a probe and waits for its result. It returns when the context ends, even if the probe is still running.
// Such a probe counts against maxRunning until it ends.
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

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/snipdb/snipdb/cmd/internal/probe"
	"github.com/snipdb/snipdb/cmd/internal/server/backups"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// reporter says what this node sees, for snipctl doctor. It runs probes only on request.
type reporter struct {
	s        *server
	identify func(ctx context.Context, base string) (wire.Identity, error)
	runner   probe.Runner
}

// Report runs all probes, unless the argument `only` selects probes by name. If store is set, it is probed instead of
// the configured backup store.
func (r *reporter) Report(ctx context.Context, only, store string) (*wire.Report, error) {
	status, err := r.s.shards.Status(ctx, r.s.group.Status)
	if err != nil {
		return nil, err
	}
	store = cmp.Or(store, r.s.backups.Scheduled())
	probes := r.probes(status, store)
	probes = slices.DeleteFunc(probes, func(p probe.Probe) bool { return only != "" && p.Name != only })
	report := &wire.Report{Node: r.s.config.NodeID}
	var wait sync.WaitGroup
	if only == "" && store != "" {
		wait.Go(func() { report.BackupTaken, report.BackupUntil = r.newestBackup(ctx, store) })
	}
	report.Observations = r.runner.Run(ctx, probes)
	wait.Wait()
	return report, nil
}

// probes returns all probes that apply to this node.
func (r *reporter) probes(status *wire.Status, store string) []probe.Probe {
	return slices.Concat(
		r.peerProbes(status),
		r.storeProbes(store),
		r.folderProbes(),
		r.modelProbes(),
		r.s.authorityProbes(),
		r.s.config.accessProbes(r.s.hasTokens),
		r.s.config.userProbes(),
		r.s.config.probes(),
	)
}

// newestBackup returns when this shard's newest backup was taken and where its archived log ends, or nil. A failure
// isn't reported, because even a healthy store may need more than probe.Timeout to list a day's log.
func (r *reporter) newestBackup(ctx context.Context, store string) (taken, until *wire.Time) {
	cluster := r.s.fsm.ClusterID()
	var from, to time.Time // may be read only if the probe has ended
	read := check(probe.BackupStore, "", func(ctx context.Context) (err error) {
		from, to, err = backups.Newest(ctx, store, cluster)
		return err
	})
	if result := r.runner.Run(ctx, []probe.Probe{read}); result[0].Error != "" || from.IsZero() {
		return nil, nil
	}
	return &wire.Time{Time: from}, &wire.Time{Time: to}
}

// check returns a probe that only succeeds or fails, and has no value to compare between nodes.
func check(name, subject string, f func(context.Context) error) probe.Probe {
	run := func(ctx context.Context) (string, error) { return "", f(ctx) }
	return probe.Probe{Name: name, Subject: subject, Run: run}
}

// peerProbes connect to both addresses of every other node, in all shards.
func (r *reporter) peerProbes(status *wire.Status) (probes []probe.Probe) {
	for _, n := range probe.Nodes(status) {
		add := func(p probe.Probe) {
			p.Peer = n.ID
			if n.ID != r.s.config.NodeID && p.Subject != "" {
				probes = append(probes, p)
			}
		}
		add(check(probe.RaftPort, n.RaftAddr, func(ctx context.Context) error {
			return r.s.ping(ctx, n.RaftAddr, n.ID)
		}))
		if hasPublishedPort(n) {
			continue
		}
		add(check(probe.APIAddress, n.HTTPAddr, func(ctx context.Context) error {
			id, err := r.identify(ctx, n.HTTPAddr)
			if err == nil && id.NodeID != n.ID {
				return fmt.Errorf("the node at this address is %s", id.NodeID)
			}
			return err
		}))
	}
	return probes
}

// hasPublishedPort reports whether a node advertises a loopback address for its API, but not for Raft, as under Docker
// Compose. Such an API address works only on the containers' host, so snipctl can check it, but other nodes can't.
func hasPublishedPort(n wire.NodeStatus) bool {
	api, err := url.Parse(n.HTTPAddr)
	raftHost, _, _ := net.SplitHostPort(n.RaftAddr)
	return err == nil && isLoopback(api.Hostname()) && !isLoopback(raftHost)
}

func (r *reporter) storeProbes(store string) []probe.Probe {
	if store == "" {
		return nil
	}
	run := func(ctx context.Context) (string, error) { return backups.Summarize(ctx, store) }
	cluster := r.s.fsm.ClusterID()
	findDamage := func(ctx context.Context) error { return backups.FindDamage(ctx, store, cluster) }
	probes := []probe.Probe{{Name: probe.BackupStore, Run: run}, checkStore(probe.BackupFiles, findDamage)}
	if r.s.backups.Scheduled() != "" {
		probes = append(probes, checkStore(probe.BackupLog, r.s.backups.FindGap))
	}
	return probes
}

// checkStore returns a probe that cancels find before probe.Timeout is reached. Even a healthy store may be slow to
// list, which must not be reported as a timeout.
func checkStore(name string, find func(context.Context) error) probe.Probe {
	return check(name, "", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, probe.Timeout*2/3)
		defer cancel()
		return find(ctx)
	})
}

// folderProbes check that the node's files still exist, and that it can create files in its folders. Such faults would
// otherwise go unnoticed for a while. Open files keep working after they are deleted, or after their folder is moved or
// made read-only. And a node writes to the backup folder only while it is the backup node.
func (r *reporter) folderProbes() []probe.Probe {
	dir := r.s.dir
	probes := []probe.Probe{check(probe.Folder, "data directory", func(context.Context) error {
		return checkWritable(dir.Path(), dir.Node(), dir.Log(), dir.State(), dir.Snapshots())
	})}
	probes = append(probes, check(probe.DataFiles, "", func(context.Context) error { return dir.CheckOpenFiles() }))
	if store, err := url.Parse(r.s.backups.Scheduled()); err == nil && store.Scheme == "file" {
		probes = append(probes, check(probe.Folder, "backups", func(context.Context) error {
			// Check the closest folder that exists, because a backup creates the missing ones below it.
			return checkWritable(nearestExisting(filepath.Join(store.Path, "data")))
		}))
	}
	return probes
}

func checkWritable(folders ...string) error {
	for _, folder := range folders {
		if err := unix.Access(folder, unix.W_OK|unix.X_OK); err != nil {
			return fmt.Errorf("can't write to %s: %w", folder, err)
		}
	}
	return nil
}

// nearestExisting returns path if it exists, and otherwise its closest ancestor that does. path must be absolute.
func nearestExisting(path string) string {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nearestExisting(filepath.Dir(path))
	}
	return path
}

// modelProbes send short texts to each model server. Otherwise a wrong API key on a follower might go unnoticed until
// that node becomes the leader.
func (r *reporter) modelProbes() (probes []probe.Probe) {
	config := r.s.config
	for _, name := range slices.Sorted(maps.Keys(config.Embedders)) {
		if !config.Embedders[name].isLocal() {
			probes = append(probes, check(probe.ModelServer, "embedder "+name, func(ctx context.Context) error {
				return r.s.embedders.Probe(ctx, name)
			}))
			probes = append(probes, check(probe.RateLimit, "embedder "+name, func(context.Context) error {
				return r.s.embedders.LastingLimit(name)
			}))
			probes = append(probes, r.vectorsProbe(name))
		}
	}
	if config.Reranker.isRemote() {
		probes = append(probes, check(probe.ModelServer, "reranker", func(ctx context.Context) error {
			_, err := r.s.reranker.Score(ctx, "test", []string{"test"})
			return err
		}))
	}
	return probes
}

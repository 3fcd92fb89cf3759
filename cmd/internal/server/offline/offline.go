// Package offline has the commands that work on the data directory of a stopped node: inspect, inspect-log, recover
// and restore. Each has a file of its name. restore_shards.go picks the point in time to which all shards are restored,
// restore_archive.go reads the archived log and says what a restore leaves out, restore_progress.go shows its steps,
// and replay.go has `inspect --replay`, which rebuilds the state from snapshot and log to compare it with the node's.
//
// export.go restores the backups into a temporary cluster (export_cluster.go), and exports a collection from it.
// tokens.go keeps revoked tokens revoked after a restore, and lists those that work.
// settings.go finds the node's memory limit and budgets, with which all commands open storage.
package offline

import (
	"errors"
	"io"
	"log/slog"

	"github.com/snipdb/snipdb/cluster"
	"github.com/snipdb/snipdb/cluster/raftlog"
	"github.com/snipdb/snipdb/cmd/internal/server/datadir"
	"github.com/snipdb/snipdb/cmd/internal/server/node"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/snapshot"
)

// stoppedNode is a stopped node, opened by an offline command.
type stoppedNode struct {
	dir       *datadir.Dir
	store     *node.OfflineStore
	snapshots *snapshot.Store
	fsm       *fsm.FSM
	log       raftlog.Store
}

// openStopped opens a stopped node in the same order as serve.
func openStopped(path string, config *node.Config, logger *slog.Logger) (_ *stoppedNode, err error) {
	dir, err := datadir.OpenExisting(path)
	if err != nil {
		return nil, err
	}
	return openParts(dir, config, logger)
}

// openParts opens the parts of a data directory, and takes ownership of the directory.
func openParts(dir *datadir.Dir, config *node.Config, logger *slog.Logger) (_ *stoppedNode, err error) {
	n := &stoppedNode{dir: dir}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.close())
		}
	}()
	if n.store, err = config.OpenOffline(n.dir.State(), logger); err != nil {
		return n, n.dir.ExplainDamage(err)
	}
	if n.snapshots, err = snapshot.NewStore(n.dir.Snapshots(), snapshot.Options{Logger: logger}); err != nil {
		return n, err
	}
	if n.fsm, err = fsm.New(n.store.Store, n.snapshots, fsm.Options{Logger: logger}); err != nil {
		return n, err
	}
	n.log, err = n.dir.OpenLog()
	return n, err
}

func (n *stoppedNode) parts() cluster.Parts {
	return cluster.Parts{StateMachine: n.fsm, Snapshots: n.snapshots, Log: n.log}
}

// close closes what was opened.
func (n *stoppedNode) close() error {
	var errs []error
	if n.log != nil {
		errs = append(errs, n.log.Close())
	}
	if n.fsm != nil {
		n.fsm.Close()
	}
	if n.store != nil {
		errs = append(errs, n.store.Close())
	}
	if n.dir != nil {
		errs = append(errs, n.dir.Close())
	}
	return errors.Join(errs...)
}

// quiet returns a logger for offline commands, which shows only warnings and errors.
func quiet(w io.Writer) *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/internal/bootstrap"
	"github.com/snipdb/snipdb/cluster/internal/loghold"
	"github.com/snipdb/snipdb/cluster/internal/statecheck"
	"github.com/snipdb/snipdb/storage/atomicfile"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// The files of the data directory that this package owns.
const (
	identityFile   = "identity.json"
	votesFile      = "vote.db"
	identityFormat = 1
)

// identityRecord is identity.json.
type identityRecord struct {
	Format    int    `json:"format"`
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id,omitempty"`
	// Bootstrapping is true from when this node agrees to bootstrap the cluster until the first entry is applied.
	// Meanwhile the Raft state may be empty. At any other time, an empty Raft state means that the state was lost,
	// and that the node must not vote. The stored name of the field is "founder".
	Bootstrapping bool `json:"founder,omitempty"`
	// Pending are the voters with which this node bootstraps Raft, if it bootstraps the cluster. It is
	// set and cleared with Bootstrapping.
	Pending []bootstrap.Server `json:"pending,omitempty"`
	// LogLost means that this node lost its log and hasn't joined again since. It has no vote.
	LogLost bool `json:"log_lost,omitempty"`
	// Diverged means that this node's state differs from the majority's. Only Recover clears it.
	Diverged *statecheck.Divergence `json:"diverged,omitempty"`
	// Successor is the cluster that replaced this node's. Only Recover clears it.
	Successor *successor `json:"successor,omitempty"`
	// Recovering is the new cluster of a recovery that hasn't finished. The recovery must be
	// repeated before the node may start.
	Recovering string `json:"recovering,omitempty"`
	// RecoveredAt is when a recovery or restore created this node's cluster from another cluster's data, by this
	// node's clock.
	RecoveredAt time.Time `json:"recovered_at,omitzero"`
	// FormerMembers are the members of the cluster from which that recovery or restore has made this one.
	FormerMembers []formerMember `json:"former_members,omitempty"`
	// BackedUp is the index of the last backup that was made from this directory: see backupNode.
	BackedUp        uint64 `json:"backed_up,omitempty"`
	loghold.Archive        // see RecordArchive
}

// identity is the identity file. A directory belongs to one node id forever, and to one cluster id
// until it is recovered (invariant M1).
type identity struct {
	dir string

	writing sync.Mutex // serializes updates
	// mu guards rec. It isn't held while the file is written, because every request reads the cluster's id.
	mu  sync.Mutex
	rec identityRecord
}

// openIdentity reads or creates the identity. It refuses the directory of another node.
func openIdentity(dir, nodeID string) (*identity, error) {
	id := &identity{dir: dir}
	return id, id.load(nodeID)
}

func (id *identity) load(nodeID string) error {
	for _, name := range []string{identityFile, configurationFile} {
		err := os.Remove(filepath.Join(id.dir, name+".tmp")) // a crash may have left it
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("cluster: clean %s: %w", id.dir, err)
		}
	}
	rec, err := readIdentity(id.dir)
	if errors.Is(err, fs.ErrNotExist) {
		id.rec = identityRecord{Format: identityFormat, NodeID: nodeID}
		return id.write(id.rec)
	}
	if err != nil {
		return err
	}
	id.rec = rec
	if id.rec.NodeID != nodeID {
		return fmt.Errorf("cluster: the data directory %s belongs to node %q, not to %q: start with "+
			"--node-id %s, or give this node a directory of its own. If you no longer need that node's data, "+
			"as after a first trial, empty the whole directory of --data-dir",
			id.dir, id.rec.NodeID, nodeID, id.rec.NodeID)
	}
	return nil
}

func readIdentity(dir string) (rec identityRecord, err error) {
	path := filepath.Join(dir, identityFile)
	raw, err := os.ReadFile(path)
	if err != nil {
		return rec, fmt.Errorf("cluster: read identity: %w", err)
	}
	if err := json.Unmarshal(raw, &rec); err != nil {
		return rec, fmt.Errorf("cluster: read identity %s: %w: restore the file, or empty the data directory "+
			"and let the node join again", path, err)
	}
	if rec.Format != identityFormat {
		return rec, fmt.Errorf("cluster: read identity %s: format %d, this release knows %d: use the release "+
			"that wrote it, or empty the data directory and let the node join again", path, rec.Format, identityFormat)
	}
	return rec, nil
}

// NoteLostLog records that a node's directory has no log. Call it before a new log is created,
// because later starts would find that one. A node that belongs to a cluster has lost what it had
// acknowledged, even if it still has a snapshot. dataDir is Options.DataDir. For a new node,
// NoteLostLog does nothing.
func NoteLostLog(dataDir, nodeID string) error {
	if _, err := os.Stat(filepath.Join(dataDir, identityFile)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	id, err := openIdentity(dataDir, nodeID)
	if err != nil {
		return err
	}
	if rec := id.record(); rec.ClusterID == "" || rec.Bootstrapping || rec.LogLost {
		return nil
	}
	return id.update(func(r *identityRecord) { r.LogLost = true })
}

// write replaces the file and makes it durable.
func (id *identity) write(rec identityRecord) error {
	raw, err := json.MarshalIndent(rec, "", "  ")
	if err != nil {
		return fmt.Errorf("cluster: encode identity: %w", err)
	}
	err = atomicfile.Write(filepath.Join(id.dir, identityFile), bytes.NewReader(append(raw, '\n')), atomicfile.Options{
		Mode: 0o600,
		BeforeRename: func() error {
			failpoint.Hit(failpoint.IdentityBeforeRename)
			return nil
		},
		AfterRename: func() { failpoint.Hit(failpoint.IdentityAfterRename) },
	})
	if err != nil {
		return fmt.Errorf("cluster: write identity: %w", err)
	}
	return nil
}

func (id *identity) record() identityRecord {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.rec
}

func (id *identity) clusterID() string { return id.record().ClusterID }

// update writes the changed record to disk, and then makes it visible. Only a recovery may change
// the cluster id.
func (id *identity) update(change func(*identityRecord)) error {
	id.writing.Lock()
	defer id.writing.Unlock()
	old := id.record()
	next := old
	change(&next)
	if old.ClusterID != "" && next.ClusterID != old.ClusterID && next.ClusterID != old.Recovering {
		return fmt.Errorf("cluster: this node belongs to cluster %s and can't join %s: empty its data "+
			"directory first", old.ClusterID, next.ClusterID)
	}
	if err := id.write(next); err != nil {
		return err
	}
	id.mu.Lock()
	defer id.mu.Unlock()
	id.rec = next
	return nil
}

// pin makes this node a member of the cluster for good.
func (id *identity) pin(clusterID string, bootstrapping bool) error {
	if id.clusterID() == clusterID {
		return nil
	}
	return id.update(func(r *identityRecord) { r.ClusterID, r.Bootstrapping = clusterID, bootstrapping })
}

// checkState compares the cluster id with that of the state.
func (id *identity) checkState(cluster string) error {
	own := id.clusterID()
	if own == "" && cluster != "" { // the identity file was lost
		return id.pin(cluster, false)
	}
	if cluster == "" || cluster == own {
		return nil
	}
	return fmt.Errorf("cluster: the state in %s belongs to cluster %s, the identity file to cluster %s: "+
		"the directory was mixed from two nodes; restore it from one of them, or empty it and let the node join again",
		id.dir, cluster, own)
}

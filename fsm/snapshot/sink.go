package snapshot

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/storage/failpoint"
)

// Sink makes one snapshot: either from a checkpoint directory of this node (Adopt) or from
// another node's stream (Write). Close makes it visible, and Cancel removes it.
type Sink struct {
	store *Store
	tmp   string

	mu   sync.Mutex
	meta metaFile
	recv *receiver // nil until Write is called
	full bool      // db/ is complete
	over bool      // closed or cancelled
}

var _ raft.SnapshotSink = (*Sink)(nil)

// errSink means that the program uses a sink incorrectly.
var errSink = errors.New("the sink was already used or closed")

// ID implements raft.SnapshotSink.
func (s *Sink) ID() string { return s.meta.Raft.ID }

// Adopt makes a checkpoint directory the content of the snapshot by renaming it. It must be on
// the same file system; see Store.Scratch. After an error the directory still belongs to the
// caller.
func (s *Sink) Adopt(checkpoint, clusterID string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over || s.full || s.recv != nil {
		return fmt.Errorf("snapshot: adopt %s: %w", checkpoint, errSink)
	}
	files, err := listFiles(checkpoint)
	if err != nil {
		return err
	}
	s.meta.ClusterID = clusterID
	s.meta.Files = files
	if err := s.measure(); err != nil {
		return err
	}
	// RocksDB doesn't promise to sync every file.
	if err := syncFiles(checkpoint, files); err != nil {
		return err
	}
	failpoint.Hit(failpoint.PersistBeforeRename)
	if err := os.Rename(checkpoint, filepath.Join(s.tmp, dbName)); err != nil {
		return fmt.Errorf("snapshot: adopt %s: %w", checkpoint, err)
	}
	failpoint.Hit(failpoint.PersistAfterRename)
	s.full = true
	return nil
}

// measure sets the size of the stream.
func (s *Sink) measure() error {
	size, err := s.meta.header().streamSize()
	if err != nil {
		return fmt.Errorf("snapshot: measure %s: %w", s.ID(), err)
	}
	s.meta.Raft.Size = size
	return nil
}

// Write implements io.Writer. It receives the next piece of a stream; see format.go.
func (s *Sink) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over || s.full {
		return 0, fmt.Errorf("snapshot: write %s: %w", s.ID(), errSink)
	}
	if s.recv == nil {
		db := filepath.Join(s.tmp, dbName)
		if err := os.Mkdir(db, dirMode); err != nil {
			return 0, fmt.Errorf("snapshot: write %s: %w", s.ID(), err)
		}
		recv, err := newReceiver(db, s.accept)
		if err != nil {
			return 0, err
		}
		s.recv = recv
	}
	return s.recv.Write(p)
}

// accept checks a stream's header before the first file is created.
func (s *Sink) accept(h *header) error {
	if h.index != s.meta.Raft.Index || h.term != s.meta.Raft.Term {
		return fmt.Errorf("the stream has index %d and term %d instead of %d and %d: %w",
			h.index, h.term, s.meta.Raft.Index, s.meta.Raft.Term, ErrCorrupt)
	}
	if err := s.store.checkCluster(h.clusterID); err != nil {
		return err
	}
	if err := s.store.checkSpace(h); err != nil {
		return err
	}
	s.meta.ClusterID = h.clusterID
	s.meta.Files = h.files
	return s.measure()
}

// checkSpace returns ErrSpace if the files of a stream don't fit.
func (s *Store) checkSpace(h *header) error {
	total, err := h.total()
	if err != nil {
		return err
	}
	free, err := s.free(s.dir)
	if err == nil && uint64(total)+reserveBytes > free && s.o.MakeRoom != nil {
		if err = s.o.MakeRoom(); err == nil {
			free, err = s.free(s.dir)
		}
	}
	if err != nil {
		return err
	}
	if uint64(total)+reserveBytes > free {
		return fmt.Errorf("it needs %d bytes and a reserve of %d, but only %d are free in %s: %w",
			total, reserveBytes, free, s.dir, ErrSpace)
	}
	return nil
}

// Close implements raft.SnapshotSink. It syncs the snapshot, makes it visible and removes older
// ones. After an error nothing of the snapshot is left. Further calls return nil.
//
// Invariant P1: a visible snapshot is complete and durable. Only the rename at the end makes it
// visible.
func (s *Sink) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over {
		return nil
	}
	s.over = true
	if s.recv != nil {
		defer s.store.received.Add(1)
	}
	if err := s.publish(); err != nil {
		return errors.Join(err, os.RemoveAll(s.tmp))
	}
	return nil
}

func (s *Sink) publish() error {
	if s.recv != nil {
		if err := s.recv.finish(); err != nil {
			return err
		}
		s.full = true
	}
	if !s.full {
		return fmt.Errorf("snapshot: close %s: nothing was written: %w", s.ID(), ErrCorrupt)
	}
	raw, err := encodeMeta(s.meta)
	if err != nil {
		return fmt.Errorf("snapshot: encode %s: %w", metaName, err)
	}
	path := filepath.Join(s.tmp, metaName)
	if err := os.WriteFile(path, raw, fileMode); err != nil {
		return fmt.Errorf("snapshot: write %s: %w", metaName, err)
	}
	err = errors.Join(syncPath(path), syncPath(s.tmp), failpoint.Error(failpoint.PublishBeforeRename))
	if err != nil {
		return err
	}
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	if err := s.outdated(); err != nil {
		return err
	}
	if err := os.Rename(s.tmp, filepath.Join(s.store.dir, s.ID())); err != nil {
		return fmt.Errorf("snapshot: publish %s: %w", s.ID(), err)
	}
	failpoint.Hit(failpoint.PublishAfterRename)
	if err := syncPath(s.store.dir); err != nil {
		// A power loss may undo the rename. Remove the snapshot, so that Raft keeps its log and the
		// old snapshot.
		return errors.Join(err, os.RemoveAll(filepath.Join(s.store.dir, s.ID())))
	}
	s.store.log.Debug("snapshot stored", "id", s.ID(), "index", s.meta.Raft.Index, "term", s.meta.Raft.Term,
		"files", len(s.meta.Files), "bytes", s.meta.Raft.Size, "received", s.recv != nil)
	s.store.reap(s.ID())
	return nil
}

// outdated refuses a snapshot of this node if a newer one was received meanwhile. Raft would
// use the older index (takeSnapshot sets lastSnapshot unconditionally), and the log would end
// before the state. The caller holds the store's lock.
func (s *Sink) outdated() error {
	if s.recv != nil {
		return nil
	}
	metas, err := s.store.metas()
	if err != nil {
		return err
	}
	for _, m := range metas {
		if m.Raft.Index > s.meta.Raft.Index {
			return fmt.Errorf("snapshot: publish %s: %w: %s is there", s.ID(), ErrOutdated, m.Raft.ID)
		}
	}
	return nil
}

// Cancel implements raft.SnapshotSink. After Close it does nothing.
func (s *Sink) Cancel() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over {
		return nil
	}
	s.over = true
	if s.recv != nil {
		s.recv.cancel()
	}
	if err := os.RemoveAll(s.tmp); err != nil {
		return fmt.Errorf("snapshot: cancel %s: %w", s.ID(), err)
	}
	return nil
}

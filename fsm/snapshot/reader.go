package snapshot

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/storage/failpoint"
)

// Reader is an open snapshot: a stream of exactly Meta.Size bytes (see format.go). A restore on the
// same node doesn't read it but links its files (Materialize).
type Reader struct {
	store *Store
	meta  *metaFile
	dir   string // of the files

	from       *io.PipeReader
	to         *io.PipeWriter
	start, end sync.Once
	sent       chan struct{} // closed when no file is open any more
}

// newReader returns a reader of a snapshot. The caller must pin the snapshot, so that it isn't removed meanwhile.
func newReader(s *Store, m *metaFile) *Reader {
	r := &Reader{store: s, meta: m, dir: filepath.Join(s.dir, m.Raft.ID, dbName), sent: make(chan struct{})}
	r.from, r.to = io.Pipe()
	return r
}

// SnapshotIndex returns the index of the snapshot. Package cluster uses it through an
// interface, because it must not import this package.
func (r *Reader) SnapshotIndex() uint64 { return r.meta.Raft.Index }

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (int, error) {
	r.start.Do(func() {
		go func() {
			defer close(r.sent)
			_ = r.to.CloseWithError(r.send())
		}()
	})
	return r.from.Read(p)
}

// send writes the stream.
func (r *Reader) send() error {
	head, err := r.meta.header().encode()
	if err == nil {
		_, err = r.to.Write(head)
	}
	for _, f := range r.meta.Files {
		if err == nil {
			err = r.sendFile(f)
		}
	}
	if err != nil {
		return fmt.Errorf("snapshot: read: %w", err)
	}
	return nil
}

func (r *Reader) sendFile(f File) error {
	file, err := os.Open(filepath.Join(r.dir, f.Name))
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	sum := crc32.New(castagnoli)
	if _, err := io.CopyN(io.MultiWriter(r.to, sum), file, f.Size); err != nil {
		return fmt.Errorf("file %s: %w", f.Name, noEOF(err))
	}
	_, err = r.to.Write(binary.LittleEndian.AppendUint32(nil, sum.Sum32()))
	return err
}

// noEOF is for a file that became shorter: its end isn't that of the stream.
func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// Close releases the snapshot. Further calls do nothing.
func (r *Reader) Close() error {
	r.end.Do(func() {
		_ = r.from.Close()
		r.start.Do(func() { close(r.sent) })
		<-r.sent
		r.store.unpin(r.meta.Raft.ID)
	})
	return nil
}

// linkInto fills an existing, empty directory.
func (r *Reader) linkInto(dir string) error {
	for _, f := range r.meta.Files {
		if err := linkOrCopy(r.dir, dir, f); err != nil {
			return err
		}
		if err := failpoint.Error(failpoint.RestoreMiddle); err != nil {
			return err
		}
	}
	return syncPath(dir)
}

// Materialize rebuilds a snapshot's checkpoint in dir, an existing, empty directory. src is the
// argument of FSM.Restore, which raft opened in this package's store. Unless clusterID is "", a
// snapshot of another cluster is refused with ErrCluster. After an error the caller removes dir.
func Materialize(src io.ReadCloser, dir, clusterID string) (Meta, error) {
	r, ok := unwrap(src).(*Reader)
	if !ok {
		return Meta{}, fmt.Errorf("snapshot: restore: a %T is not from this store", src)
	}
	if clusterID != "" && r.meta.ClusterID != clusterID {
		return Meta{}, fmt.Errorf("snapshot: restore: cluster %q, this node is in %q: %w",
			r.meta.ClusterID, clusterID, ErrCluster)
	}
	return r.meta.public(), r.linkInto(dir)
}

// unwrap removes the wrappers in which hashicorp/raft counts bytes.
func unwrap(rc io.ReadCloser) io.ReadCloser {
	for {
		w, ok := rc.(raft.ReadCloserWrapper)
		if !ok {
			return rc
		}
		rc = w.WrappedReadCloser()
	}
}

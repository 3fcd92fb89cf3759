package snapshot

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/storage/failpoint"
)

// Names inside the store's directory.
const (
	metaName  = "meta.json"
	dbName    = "db"
	tmpSuffix = ".tmp"
)

// reserveBytes is the disk space that a received snapshot must leave free for the Raft log
// and RocksDB.
const reserveBytes = 64 << 20

// idPattern is `<term>-<index>-<ms>`.
var idPattern = regexp.MustCompile(`^(\d{1,20})-(\d{1,20})-(\d{1,20})$`)

// temporaryPattern matches what a store is still writing or deleting: a scratch directory, or a snapshot by its id.
// RocksDB adds a second suffix while it writes a checkpoint. A store leaves other people's files alone.
var temporaryPattern = regexp.MustCompile(`^(checkpoint-\d+(\.tmp)?|\d+-\d+-\d+(\.old)?)\.tmp$`)

// Options configures a Store.
type Options struct {
	// Logger; nil discards.
	Logger *slog.Logger
	// Now is the clock for the names and ages of snapshots; nil means time.Now.
	Now func() time.Time
	// MakeRoom, if not nil, is called to delete unneeded files before a snapshot is refused for lack of disk space.
	MakeRoom func() error
}

// Meta describes a snapshot.
type Meta struct {
	ID          string
	Index, Term uint64
	ClusterID   string
	Taken       time.Time
	// Size is the length of the stream, and Files the number of files.
	Size  int64
	Files int
}

// Store is a raft.SnapshotStore of checkpoint directories. It keeps one
// snapshot, the newest. Its methods may be called from any goroutine.
type Store struct {
	dir     string
	o       Options
	log     *slog.Logger
	cluster atomic.Pointer[string]
	// received counts the snapshots that have arrived from other nodes.
	received atomic.Uint64
	free     func(dir string) (uint64, error) // freeBytes, but in tests

	// mu guards the directory's visible entries and the fields below. It is held only for
	// directory operations, never while files are read or written.
	mu sync.Mutex
	// pins counts the open readers of each snapshot. Invariant P5: a pinned
	// directory is not removed.
	pins map[string]int
	// scratch is the last number used for a checkpoint's directory.
	scratch uint64
}

// metaFile is the content of meta.json, inside an envelope.
type metaFile struct {
	Format    int               `json:"format"`
	ClusterID string            `json:"cluster_id"`
	Raft      raft.SnapshotMeta `json:"raft"`
	Files     []File            `json:"files"`
}

// envelope is meta.json. The checksum (CRC-32C) covers the bytes of Meta as they are in the file,
// so that a release with other fields in raft.SnapshotMeta can check it too.
type envelope struct {
	Checksum uint32          `json:"crc32c"`
	Meta     json.RawMessage `json:"meta"`
}

var _ raft.SnapshotStore = (*Store)(nil)

// NewStore opens the store in dir, which it creates if necessary. It removes what a crash left
// half-done.
func NewStore(dir string, o Options) (*Store, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if err := os.MkdirAll(dir, dirMode); err != nil {
		return nil, fmt.Errorf("snapshot: create %s: %w", dir, err)
	}
	s := &Store{
		dir:  dir,
		o:    o,
		log:  cmp.Or(o.Logger, slog.New(slog.DiscardHandler)).With("component", "snapshot"),
		free: freeBytes,
		pins: map[string]int{},
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("snapshot: open %s: %w", dir, err)
	}
	for _, e := range entries {
		if temporaryPattern.MatchString(e.Name()) {
			if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
				return nil, fmt.Errorf("snapshot: remove incomplete %s: %w", e.Name(), err)
			}
			s.log.Info("removed an incomplete snapshot", "name", e.Name())
		}
	}
	metas, err := s.metas()
	if err != nil {
		return nil, err
	}
	if len(metas) > 0 {
		s.reap(metas[0].Raft.ID)
	}
	return s, nil
}

// Dir returns the store's directory.
func (s *Store) Dir() string { return s.dir }

// SetClusterID sets the node's cluster. From then on streams of other clusters are refused. Before,
// any is accepted: a new node learns its cluster from the first snapshot or log entry.
func (s *Store) SetClusterID(id string) {
	if id != "" {
		s.cluster.Store(&id)
	}
}

// ClusterID returns the node's cluster, or "" if it isn't known yet.
func (s *Store) ClusterID() string {
	if id := s.cluster.Load(); id != nil {
		return *id
	}
	return ""
}

// checkCluster returns ErrCluster if the id is another cluster's.
func (s *Store) checkCluster(id string) error {
	if mine := s.ClusterID(); mine != "" && mine != id {
		return fmt.Errorf("cluster %q, this node is in %q: %w", id, mine, ErrCluster)
	}
	return nil
}

// Scratch returns a new name inside the store for a checkpoint that Adopt will rename. It doesn't
// create the directory, because RocksDB does. NewStore removes what a crash leaves.
func (s *Store) Scratch() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.ensureDir() // the error can be ignored: the caller's checkpoint then fails too
	for {
		s.scratch++
		dir := filepath.Join(s.dir, "checkpoint-"+strconv.FormatUint(s.scratch, 10)+tmpSuffix)
		if _, err := os.Lstat(dir); err != nil {
			return dir
		}
	}
}

// ensureDir creates the store's directory again if somebody has removed it.
func (s *Store) ensureDir() error {
	err := os.Mkdir(s.dir, dirMode)
	if errors.Is(err, os.ErrExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("snapshot: create %s: %w", s.dir, err)
	}
	return syncPath(filepath.Dir(s.dir))
}

// Create implements raft.SnapshotStore. The snapshot becomes visible when the sink is closed.
func (s *Store) Create(
	version raft.SnapshotVersion, index, term uint64,
	configuration raft.Configuration, configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	if version != raft.SnapshotVersionMax {
		return nil, fmt.Errorf("snapshot: create: snapshot version %d is not supported", version)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.ensureDir(); err != nil {
		return nil, err
	}
	ms := s.o.Now().UnixMilli()
	var id, tmp string
	for ; ; ms++ { // there may be another snapshot of this index and millisecond
		id = fmt.Sprintf("%d-%d-%d", term, index, ms)
		tmp = filepath.Join(s.dir, id+tmpSuffix)
		if _, err := os.Lstat(filepath.Join(s.dir, id)); err == nil {
			continue
		}
		err := os.Mkdir(tmp, dirMode)
		if err == nil {
			break
		}
		if !errors.Is(err, os.ErrExist) {
			return nil, fmt.Errorf("snapshot: create %s: %w", id, err)
		}
	}
	return &Sink{
		store: s,
		tmp:   tmp,
		meta: metaFile{
			Format: formatVersion,
			Raft: raft.SnapshotMeta{
				Version:            version,
				ID:                 id,
				Index:              index,
				Term:               term,
				Configuration:      configuration,
				ConfigurationIndex: configurationIndex,
			},
		},
	}, nil
}

// Import makes a checkpoint directory a snapshot without a configuration, for a restore from a
// backup, and opens it. The directory must be from Scratch.
func (s *Store) Import(checkpoint, clusterID string, index, term uint64) (io.ReadCloser, error) {
	sink, err := s.Create(raft.SnapshotVersionMax, index, term, raft.Configuration{}, 0, nil)
	if err != nil {
		return nil, err
	}
	if err := sink.(*Sink).Adopt(checkpoint, clusterID); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return nil, err
	}
	_, reader, err := s.Open(sink.ID())
	return reader, err
}

// List implements raft.SnapshotStore: newest first. A snapshot that was partly deleted counts as deleted. One that
// can't be read for another reason is an error (invariant P7).
func (s *Store) List() ([]*raft.SnapshotMeta, error) {
	metas, err := s.metas()
	// A new snapshot may have replaced the old one during the listing, so that both were missed. List again under the
	// lock.
	if err == nil && len(metas) == 0 {
		s.mu.Lock()
		metas, err = s.metas()
		s.mu.Unlock()
	}
	if err != nil {
		return nil, err
	}
	list := make([]*raft.SnapshotMeta, len(metas))
	for i := range metas {
		list[i] = &metas[i].Raft
	}
	return list, nil
}

// Newest returns the newest snapshot's meta; false if there is none.
func (s *Store) Newest() (Meta, bool, error) {
	metas, err := s.metas()
	if err != nil || len(metas) == 0 {
		return Meta{}, false, err
	}
	return metas[0].public(), true, nil
}

// Open implements raft.SnapshotStore. The reader is a *Reader; it pins the
// snapshot until it is closed.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m, err := s.readMeta(id)
	if err != nil {
		return nil, nil, err
	}
	s.pins[id]++
	return &m.Raft, newReader(s, m), nil
}

// unpin removes a reader's pin.
func (s *Store) unpin(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pins[id]--
	if s.pins[id] > 0 {
		return
	}
	delete(s.pins, id)
	metas, err := s.metas()
	if err != nil || len(metas) == 0 || metas[0].Raft.ID == id {
		return
	}
	s.reap(metas[0].Raft.ID)
}

// reap removes all snapshots except the newest, keep and those with readers. keep was just made
// and is about to be opened. The caller holds mu. Errors are only logged, because the next
// snapshot tries again.
func (s *Store) reap(keep string) {
	ids, errIDs := s.ids() // including incomplete ones
	metas, errMetas := s.metas()
	if err := errors.Join(errIDs, errMetas); err != nil {
		s.log.Warn("can't remove old snapshots", "error", err)
		return
	}
	for _, id := range ids {
		newest := len(metas) > 0 && id == metas[0].Raft.ID
		if newest || id == keep || s.pins[id] > 0 {
			continue
		}
		// Rename it first, so that a crash can't leave a visible snapshot with some of its files.
		gone := filepath.Join(s.dir, id+".old"+tmpSuffix)
		err := os.Rename(filepath.Join(s.dir, id), gone)
		failpoint.Hit(failpoint.ReapMiddle)
		if err == nil {
			err = os.RemoveAll(gone)
		}
		if err != nil {
			s.log.Warn("can't remove an old snapshot", "id", id, "error", err)
		}
	}
}

// ids returns the ids of the snapshots in the store's directory, except those that are still being written. If the
// directory was removed, the list is empty.
func (s *Store) ids() (ids []string, err error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("snapshot: list %s: %w", s.dir, err)
	}
	for _, e := range entries {
		if e.IsDir() && idPattern.MatchString(e.Name()) {
			ids = append(ids, e.Name())
		}
	}
	return ids, nil
}

// metas reads all complete snapshots, newest first.
func (s *Store) metas() ([]metaFile, error) {
	ids, err := s.ids()
	if err != nil {
		return nil, err
	}
	var metas []metaFile
	for _, id := range ids {
		m, err := s.readMeta(id)
		if errors.Is(err, ErrNotFound) || errors.Is(err, errIncomplete) {
			continue
		}
		if err != nil {
			return nil, err
		}
		metas = append(metas, *m)
	}
	slices.SortFunc(metas, func(a, b metaFile) int { return compareIDs(b.Raft.ID, a.Raft.ID) })
	return metas, nil
}

// compareIDs orders ids by term, index and time, as numbers.
func compareIDs(a, b string) int {
	x, y := idPattern.FindStringSubmatch(a), idPattern.FindStringSubmatch(b)
	return slices.CompareFunc(x[1:], y[1:], func(a, b string) int {
		m, _ := strconv.ParseUint(a, 10, 64)
		n, _ := strconv.ParseUint(b, 10, 64)
		return cmp.Compare(m, n)
	})
}

// readMeta reads and checks one meta.json, and checks that the files that it names are there.
func (s *Store) readMeta(id string) (*metaFile, error) {
	if !idPattern.MatchString(id) {
		return nil, fmt.Errorf("snapshot: open %q: %w", id, ErrNotFound)
	}
	raw, err := os.ReadFile(filepath.Join(s.dir, id, metaName))
	if errors.Is(err, os.ErrNotExist) {
		if _, derr := os.Lstat(filepath.Join(s.dir, id)); derr != nil {
			return nil, fmt.Errorf("snapshot: open %s: %w", id, ErrNotFound)
		}
		err = fmt.Errorf("%w: %s is missing", errIncomplete, metaName)
	}
	if err != nil {
		return nil, fmt.Errorf("snapshot: open %s: %w", id, err)
	}
	m, err := decodeMeta(raw)
	if err != nil || m.Raft.ID != id {
		return nil, fmt.Errorf("snapshot: %s of %s in %s: %w; move the snapshot away, and if the node doesn't start "+
			"then, start it with an empty data directory to join again",
			metaName, id, s.dir, errors.Join(err, ErrCorrupt))
	}
	if err := checkFiles(filepath.Join(s.dir, id, dbName), m.Files); err != nil {
		return nil, fmt.Errorf("snapshot: open %s: %w", id, err)
	}
	return m, nil
}

func decodeMeta(raw []byte) (*metaFile, error) {
	var e envelope
	if err := json.Unmarshal(raw, &e); err != nil {
		return nil, err
	}
	if got := crc32.Checksum(e.Meta, castagnoli); got != e.Checksum {
		return nil, fmt.Errorf("checksum %08x, written %08x", got, e.Checksum)
	}
	var m metaFile
	if err := json.Unmarshal(e.Meta, &m); err != nil {
		return nil, err
	}
	if m.Format != formatVersion {
		return nil, fmt.Errorf("format version %d, this release reads %d", m.Format, formatVersion)
	}
	return &m, nil
}

func encodeMeta(m metaFile) ([]byte, error) {
	raw, err := json.Marshal(m)
	if err != nil {
		return nil, err
	}
	return json.Marshal(envelope{Checksum: crc32.Checksum(raw, castagnoli), Meta: raw})
}

func (m *metaFile) header() *header {
	return &header{clusterID: m.ClusterID, index: m.Raft.Index, term: m.Raft.Term, files: m.Files}
}

func (m *metaFile) public() Meta {
	ms, _ := strconv.ParseInt(idPattern.FindStringSubmatch(m.Raft.ID)[3], 10, 64)
	return Meta{
		ID:        m.Raft.ID,
		Index:     m.Raft.Index,
		Term:      m.Raft.Term,
		ClusterID: m.ClusterID,
		Taken:     time.UnixMilli(ms),
		Size:      m.Raft.Size,
		Files:     len(m.Files),
	}
}

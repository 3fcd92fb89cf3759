package raftlog

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// These benchmarks compare Log with the log store of hashicorp/raft-boltdb. Both sync each write before it returns, so
// the leader's deferred sync (StoreLogsAsync) plays no part. The stores take turns in each iteration, so that other
// load on the machine affects both alike.

const (
	// By default, a node takes a snapshot after 128 MiB of new log, and then deletes all but the last 64 MiB.
	snapshotBytes = 128 << 20
	trailingBytes = 64 << 20

	// fillEntryBytes is the size of the entries that fill a log outside of the measurement.
	fillEntryBytes = 64 << 10
)

// BenchmarkLogStoresAppend measures one synced append. A leader appends one entry at a time, which holds all commands
// that were waiting. A follower that catches up gets up to 16 entries at once.
func BenchmarkLogStoresAppend(b *testing.B) {
	const appendsPerTurn = 50
	for _, batch := range []struct{ entries, kib int }{{1, 1}, {1, 64}, {1, 1024}, {16, 1}, {16, 64}} {
		b.Run(fmt.Sprintf("%dx%dKiB", batch.entries, batch.kib), func(b *testing.B) {
			data := randomBytes(batch.kib << 10)
			compareStores(b, func(s *benchStore) time.Duration {
				if s.bytes >= trailingBytes+snapshotBytes {
					s.deletePrefix(b)
				}
				start := time.Now()
				for range appendsPerTurn {
					s.append(b, batch.entries, data)
				}
				return time.Since(start) / appendsPerTurn
			})
		})
	}
}

// BenchmarkLogStoresDeletePrefix measures the deletion that follows a snapshot.
func BenchmarkLogStoresDeletePrefix(b *testing.B) {
	for _, kib := range []int{1, 64} {
		b.Run(fmt.Sprintf("%dKiB", kib), func(b *testing.B) {
			compareStores(b, func(s *benchStore) time.Duration {
				s.fill(b, kib<<10)
				return s.deletePrefix(b)
			})
		})
	}
}

// compareStores runs measure on both stores in each iteration, and reports the mean times and their ratio.
func compareStores(b *testing.B, measure func(*benchStore) time.Duration) {
	ours, bolt := openStores(b)
	// Start as a node does after its first snapshot. bbolt then has free pages, and doesn't have to grow its file.
	for _, s := range []*benchStore{ours, bolt} {
		s.fill(b, fillEntryBytes)
		s.deletePrefix(b)
	}
	var oursTime, boltTime time.Duration
	for b.Loop() {
		oursTime += measure(ours)
		boltTime += measure(bolt)
	}
	b.ReportMetric(0, "ns/op") // it would be the sum of both stores
	b.ReportMetric(float64(oursTime.Microseconds())/float64(b.N), "snipdb-µs")
	b.ReportMetric(float64(boltTime.Microseconds())/float64(b.N), "boltdb-µs")
	b.ReportMetric(float64(boltTime)/float64(oursTime), "boltdb/snipdb")
}

// openStores opens an empty log of each kind in the same directory.
func openStores(b *testing.B) (ours, bolt *benchStore) {
	dir := b.TempDir()
	var fs unix.Statfs_t
	must(b, unix.Statfs(dir, &fs))
	if fs.Type == unix.TMPFS_MAGIC {
		b.Skipf("%s is in memory, where a sync costs nothing: set TMPDIR to a directory on a disk", dir)
	}

	files, err := OpenFiles(filepath.Join(dir, "log"), FilesOptions{})
	must(b, err)
	log, err := Open(files, Options{Fatal: failNow(b)})
	must(b, err)
	b.Cleanup(func() { must(b, log.Close()) })

	// With its defaults, bbolt would write its list of free pages in each commit, which is slow after a deletion.
	db, err := raftboltdb.New(raftboltdb.Options{
		Path:        filepath.Join(dir, "log.bolt"),
		BoltOptions: &bbolt.Options{NoFreelistSync: true, FreelistType: bbolt.FreelistMapType},
	})
	must(b, err)
	b.Cleanup(func() { must(b, db.Close()) })
	return &benchStore{store: log, first: 1}, &benchStore{store: db, first: 1}
}

// benchStore is a log store that knows the sizes of its entries.
type benchStore struct {
	store raft.LogStore
	first uint64 // the index of sizes[0]
	sizes []int
	bytes int // the sum of sizes
}

// append stores count entries with the given data in one call.
func (s *benchStore) append(b *testing.B, count int, data []byte) {
	entries := make([]*raft.Log, count)
	for i := range entries {
		index := s.first + uint64(len(s.sizes))
		entries[i] = &raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: data, AppendedAt: time.Now()}
		s.sizes = append(s.sizes, len(data))
		s.bytes += len(data)
	}
	must(b, s.store.StoreLogs(entries))
}

// fill appends entries until a snapshot would be due.
func (s *benchStore) fill(b *testing.B, entryBytes int) {
	const batchBytes = 1 << 20
	data := randomBytes(entryBytes)
	for s.bytes < trailingBytes+snapshotBytes {
		s.append(b, batchBytes/entryBytes, data)
	}
}

// deletePrefix deletes all but the trailing entries, and returns how long that took.
func (s *benchStore) deletePrefix(b *testing.B) time.Duration {
	from := s.first
	for s.bytes > trailingBytes {
		s.bytes -= s.sizes[0]
		s.sizes = s.sizes[1:]
		s.first++
	}
	start := time.Now()
	must(b, s.store.DeleteRange(from, s.first-1))
	elapsed := time.Since(start)

	first, err := s.store.FirstIndex()
	must(b, err)
	if first != s.first {
		b.Fatalf("the log begins at %d; want %d", first, s.first)
	}
	return elapsed
}

func randomBytes(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

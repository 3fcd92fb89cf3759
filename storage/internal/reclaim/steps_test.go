package reclaim_test

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/internal/reclaim"
	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// wasteful is a store whose last level has 16 MiB of documents, in files of 256 KiB.
type wasteful struct {
	*storage.Store
	t    *testing.T
	db   *DB
	coll *snippet.Collection
	docs []*snippet.Document
	// snapshot is a checkpoint that keeps replaced files on the disk, as the Raft snapshot does.
	snapshot string
}

func newWasteful(t *testing.T, disk string) *wasteful {
	o := small()
	o.Overrides = map[string]string{
		"target_file_size_base": "256KiB", "max_bytes_for_level_base": "512KiB",
		"compression": "none", "bottommost_compression": "none",
	}
	store := openStore(t, filepath.Join(disk, "state"), o)
	w := &wasteful{Store: store, t: t, snapshot: filepath.Join(disk, "snapshot")}
	db := liveDB(t, w.Store)
	db.StopCompacting()
	db.SetLeastWaste(mib)
	w.db = db
	commit(t, db, func(b *storage.Batch) { w.coll = newCollection(t, b, "c") })
	w.add("d", 1024, 16*kib)
	return w
}

// add stores documents with that many bytes of metadata each, and compacts them into the last level.
func (w *wasteful) add(prefix string, documents, bytes int) {
	random := rand.NewChaCha8([32]byte{})
	commit(w.t, w.db, func(b *storage.Batch) {
		for i := range documents {
			noise := make([]byte, bytes/2)
			_, _ = random.Read(noise)
			w.coll.LastOrdinal++
			d := &snippet.Document{ID: fmt.Sprintf("%s%05d", prefix, i), Ordinal: w.coll.LastOrdinal}
			d.Metadata = []byte(`{"noise":"` + hex.EncodeToString(noise) + `"}`)
			must(w.t, b.PutDocument(w.coll.ID, d, nil))
			w.docs = append(w.docs, d)
		}
		w.coll.Documents += uint64(documents)
		must(w.t, b.PutCollection(w.coll))
	})
	must(w.t, w.db.Flush())
	for cf := range rocks.FamilyCount {
		must(w.t, w.db.rocks.CompactFamily(cf, 0))
	}
	must(w.t, w.db.rocks.CompactFamily(rocks.Docs, 1)) // a flushed file has moved down without being cut
	eventually(w.t, "RocksDB rests", func() bool { return w.db.rocks.Property("num-running-compactions") == 0 })
}

func (w *wasteful) deleteIf(condition func(i int) bool) {
	commit(w.t, w.db, func(b *storage.Batch) {
		for i, d := range w.docs {
			if condition(i) {
				must(w.t, b.DeleteDocument(w.coll.ID, d))
				w.coll.Documents--
			}
		}
		must(w.t, b.PutCollection(w.coll))
	})
}

// takeSnapshot replaces the snapshot, and gives the compactions their room, as a node does after each round.
func (w *wasteful) takeSnapshot() {
	must(w.t, os.RemoveAll(w.snapshot))
	must(w.t, w.db.Checkpoint(w.snapshot))
	w.db.shared.SetRoom(uint64(max(w.db.LeftBytes()-w.db.EmergencyFloor(), 0)))
}

// makeLow sets the threshold so high that compactions have that much room above the emergency floor.
func (w *wasteful) makeLow(room int64) {
	if w.db.Threshold == 0 {
		w.takeSnapshot() // the flush changes the free space
	}
	w.db.Threshold = 2 * (w.db.LeftBytes() - room)
	w.takeSnapshot()
}

// checkUsualCompactions checks that a round has left nothing of its settings behind.
func (w *wasteful) checkUsualCompactions() {
	w.t.Helper()
	for cf := range rocks.FamilyCount {
		off := rocksOption(w.t, w.db, cf, "disable_auto_compactions")
		step := rocksOption(w.t, w.db, cf, "max_compaction_bytes")
		if off != "false" || step != fmt.Sprint(reclaim.UsualStepFiles*256*kib) || w.db.shared.IsRoomSuspended() {
			w.t.Errorf("%s: compactions off: %s, steps of %s bytes, no limit on the room: %v",
				rocks.FamilyName(cf), off, step, w.db.shared.IsRoomSuspended())
		}
	}
}

func TestRoundsFreeMoreThanTheirRoom(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	w := newWasteful(t, smallDisk(t, 128*mib))
	full := w.db.rocks.FileBytes(rocks.Docs)
	// The tombstones stay in level 0 until the first round. The next test has RocksDB move them first.
	must(t, w.db.SetAutoCompactions(false))
	w.deleteIf(func(i int) bool { return i%2 == 0 })
	w.makeLow(2 * mib)
	for round := 1; w.db.rocks.FileBytes(rocks.Docs) > full*6/10; round++ {
		if _, err := w.Reclaim(t.Context(), 0, true); round == 10 {
			t.Fatalf("%d of %d bytes are left: %v", w.db.rocks.FileBytes(rocks.Docs), full, err)
		}
		if step := w.db.LargestStep(rocks.Docs); step > 2*mib {
			t.Fatalf("round %d has left a step of %d bytes, which is more than the room", round, step)
		}
		w.checkUsualCompactions()
		w.takeSnapshot()
	}
	// The rest of the waste goes with the next round, and then there is no reason for another.
	_, err := w.Reclaim(t.Context(), 0, true)
	must(t, err)
	if again, err := w.Reclaim(t.Context(), 0, true); again || err != nil {
		t.Errorf("with nothing to free: %v, %v", again, err)
	}
}

// RocksDB's own compactions cut the files of tombstones for steps of the usual size, which a round can't divide.
func TestStepsThatRocksDBHasCutNeedOnlyTheSpaceThatIsAskedFor(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	w := newWasteful(t, smallDisk(t, 128*mib))
	full := w.db.rocks.FileBytes(rocks.Docs)
	must(t, w.db.SetAutoCompactions(false))
	w.deleteIf(func(i int) bool { return i%2 == 0 })
	w.makeLow(mib)
	must(t, w.db.SetAutoCompactions(true))
	eventually(t, "the tombstones have left level 0", func() bool {
		return w.db.LargestStep(rocks.Docs) < int64(full/2)
	})
	w.takeSnapshot()
	w.makeLow(-mib) // with any room, a step might end before the free space is checked
	if _, err := w.Reclaim(t.Context(), 0, true); !errors.Is(err, reclaim.ErrNoRoom) {
		t.Fatalf("without room: %v", err)
	}
	room := int64(w.db.MissingBytes.Load()) - mib
	if output := int64(reclaim.UsualStepFiles * 256 * kib / 2); room < output {
		t.Fatalf("the round asks for a room of %d bytes, but a step writes %d", room, output)
	}
	w.makeLow(room)
	for round := 1; w.db.rocks.FileBytes(rocks.Docs) > full*6/10; round++ {
		if _, err := w.Reclaim(t.Context(), 0, true); err != nil || round == 10 {
			t.Fatalf("round %d: %d of %d bytes are left: %v", round, w.db.rocks.FileBytes(rocks.Docs), full, err)
		}
		w.checkUsualCompactions()
		w.takeSnapshot()
	}
}

func TestARoundWithoutRoomSaysWhatIsMissing(t *testing.T) {
	testenv.Long(t)
	w := newWasteful(t, smallDisk(t, 128*mib))
	w.makeLow(-mib)
	w.deleteIf(func(i int) bool { return i%2 == 0 })
	w.takeSnapshot()
	_, err := w.Reclaim(t.Context(), 0, true)
	stats, _ := w.Stats()
	if !errors.Is(err, reclaim.ErrNoRoom) || !strings.Contains(err.Error(), "MiB more") || stats.MissingBytes == 0 {
		t.Fatalf("%v, and %d bytes are missing", err, stats.MissingBytes)
	}
	w.makeLow(int64(stats.MissingBytes) - mib)
	_, err = w.Reclaim(t.Context(), 0, true)
	if stats, _ = w.Stats(); err != nil || stats.MissingBytes != 0 {
		t.Errorf("with that much more space: %v, and %d bytes are missing", err, stats.MissingBytes)
	}
}

func TestRocksDBGetsItsCompactionsBack(t *testing.T) {
	w := newWasteful(t, t.TempDir())
	failure := errors.New("any failure")
	for name, compact := range map[string]func(cancel func()) error{
		"an error":       func(func()) error { return failure },
		"a cancellation": func(cancel func()) error { cancel(); return failure },
		"the opening of a snapshot's database": func(func()) error {
			other, err := storage.Open(t.TempDir(), small(), &storage.Shared{Shared: w.db.shared})
			must(t, err)
			if w.db.shared.IsRoomSuspended() {
				t.Error("the compactions of another database have no limit")
			}
			return errors.Join(other.Close(), failure)
		},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		err := w.db.CompactAlone(ctx, func() error {
			if rocksOption(t, w.db, rocks.Docs, "disable_auto_compactions") != "true" || !w.db.shared.IsRoomSuspended() {
				t.Errorf("before %s, RocksDB has its compactions or their limit", name)
			}
			return w.db.WithStepsOf(rocks.Docs, kib, func() error { return compact(cancel) })
		}, func() bool { return false })
		cancel()
		if !errors.Is(err, failure) {
			t.Errorf("%s: %v", name, err)
		}
		w.checkUsualCompactions()
	}
}

func TestAFewLargeDocumentsCountByTheirBytes(t *testing.T) {
	w := newWasteful(t, smallDisk(t, 128*mib))
	w.add("note", 60_000, 2)
	w.makeLow(32 * mib)
	outlook, err := w.ReclaimOutlook()
	if err != nil || outlook.Waste != 0 {
		t.Errorf("without deletions: %+v, %v", outlook, err)
	}
	w.deleteIf(func(i int) bool { return i < 512 }) // less than 1 % of the rows
	outlook, err = w.ReclaimOutlook()
	if err != nil || outlook.Waste < 6*mib || outlook.Waste > 10*mib {
		t.Errorf("after deleting 8 MiB: %+v, %v", outlook, err)
	}
}

func TestWasteIsSampledThroughoutAFile(t *testing.T) {
	w := newWasteful(t, smallDisk(t, 128*mib))
	must(t, w.db.rocks.SetOption(rocks.Docs, "target_file_size_base", "67108864"))
	must(t, w.db.rocks.SetOption(rocks.Docs, "max_compaction_bytes", "1073741824"))
	w.add("note", 60_000, 2) // merges all documents into one file
	w.makeLow(32 * mib)
	w.deleteIf(func(i int) bool { return i < 8 })
	outlook, err := w.ReclaimOutlook()
	if err != nil || outlook.Due {
		t.Errorf("after deleting the first 128 KiB: %+v, %v", outlook, err)
	}
	w.deleteIf(func(i int) bool { return i >= 256 && i < 768 })
	outlook, err = w.ReclaimOutlook()
	if err != nil || !outlook.Due || outlook.Waste < 6*mib || outlook.Waste > 10*mib {
		t.Errorf("after deleting 8 MiB in the middle: %+v, %v", outlook, err)
	}
}

func TestASampleHitsALargeRowAmongSmallOnes(t *testing.T) {
	testenv.Long(t)
	w := newWasteful(t, smallDisk(t, 256*mib))
	must(t, w.db.rocks.SetOption(rocks.Docs, "target_file_size_base", "67108864"))
	must(t, w.db.rocks.SetOption(rocks.Docs, "max_compaction_bytes", "1073741824"))
	for group := range 8 {
		w.add(fmt.Sprint("e", group, "-large"), 1, 900*kib)
		w.add(fmt.Sprint("e", group, "-small"), 10, 16*kib)
	}
	w.makeLow(32 * mib)
	w.deleteIf(func(i int) bool { return strings.Contains(w.docs[i].ID, "large") })
	if outlook, err := w.ReclaimOutlook(); err != nil || outlook.Waste < 4*mib {
		t.Errorf("after deleting 7 MiB: %+v, %v", outlook, err)
	}
}

func TestAPurgeWithoutRoomGetsAnOrdinaryCompaction(t *testing.T) {
	w := newWasteful(t, smallDisk(t, 128*mib))
	w.add("note", 60_000, 2)
	w.deleteIf(func(i int) bool { return i < 1024 })
	full := w.db.rocks.FileBytes(rocks.Docs)
	if again, err := w.Reclaim(t.Context(), 0, false); again || err != nil {
		t.Fatalf("so few rows are compacted on a roomy disk: %v, %v", again, err)
	}
	if err := w.db.CheckRoom(gib); err == nil || !strings.Contains(err.Error(), "purge again") {
		t.Fatalf("the purge: %v", err)
	}
	for _, want := range []bool{true, false} {
		if again, err := w.Reclaim(t.Context(), 0, false); again != want || err != nil {
			t.Errorf("%v, %v, want %v", again, err, want)
		}
	}
	if left := w.db.rocks.FileBytes(rocks.Docs); left > full-15*mib {
		t.Errorf("%d of %d bytes are left", left, full)
	}
}

// RocksDB leaves the output of a cancelled step on the disk, where it would take the room of all later families.
func TestACancelledCompactionGivesItsRoomBack(t *testing.T) {
	testenv.Long(t)
	w := newWasteful(t, smallDisk(t, 256*mib))
	must(t, w.db.rocks.SetOption(rocks.Docs, "max_compaction_bytes", "1073741824"))
	w.add("e", 3072, 16*kib) // so that the only step lasts long enough to be cancelled
	before := w.db.LeftBytes()
	err := w.db.CompactAbove(t.Context(), before-2*mib, func() (err error) {
		for err == nil { // on a busy machine, the step may end before the disk is checked
			err = w.db.rocks.CompactFamily(rocks.Docs, 1)
		}
		return err
	})
	if !errors.Is(err, reclaim.ErrNoRoom) {
		t.Fatalf("the compaction wasn't cancelled: %v", err)
	}
	if lost := before - w.db.LeftBytes(); lost > mib {
		t.Errorf("the cancelled compaction keeps %d bytes", lost)
	}
}

// A round of tombstones that reaches its floor cancels all manual compactions, so no other may run beside it.
func TestManualCompactionsTakeTurns(t *testing.T) {
	w := newWasteful(t, t.TempDir())
	w.deleteIf(func(i int) bool { return i%2 == 0 })
	for name, compact := range map[string]func(context.Context) error{
		"Reclaim": func(ctx context.Context) error {
			_, err := w.Reclaim(ctx, 0, false)
			return err
		},
		"a purge": func(ctx context.Context) error {
			return w.db.WithRoom(ctx, func() error { return w.db.rocks.CompactFamily(rocks.Docs, 1) })
		},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		full := w.db.rocks.FileBytes(rocks.Docs)
		err := w.db.InTurn(t.Context(), func() error { return compact(ctx) })
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || w.db.rocks.FileBytes(rocks.Docs) < full {
			t.Errorf("%s hasn't waited for its turn: %v", name, err)
		}
	}
}

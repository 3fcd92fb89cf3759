package reclaim_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/snipdb/snipdb/storage/internal/reclaim"
	"github.com/snipdb/snipdb/storage/internal/rocks"
)

// newSampled returns a store with many short rows, whose threshold is so high that its waste is sampled.
func newSampled(t *testing.T) *wasteful {
	w := newWasteful(t, t.TempDir())
	w.add("note", 60_000, 2)
	w.db.Threshold = 1 << 50
	return w
}

// readByOutlook returns how many bytes the process reads from files during an estimate of the waste.
func (w *wasteful) readByOutlook() int64 {
	read := func() (bytes int64) {
		counters, err := os.ReadFile("/proc/self/io")
		if err != nil {
			w.t.Skipf("this kernel doesn't count what a process reads: %v", err)
		}
		_, err = fmt.Sscanf(string(counters), "rchar: %d", &bytes)
		must(w.t, err)
		return bytes
	}
	before := read()
	_, err := w.ReclaimOutlook()
	must(w.t, err)
	return read() - before
}

func TestASampleReadsNoBlockForEachRow(t *testing.T) {
	w := newSampled(t)
	const most = 8 * reclaim.SampleCount * reclaim.SampleBytes
	if read := w.readByOutlook(); read > most {
		t.Errorf("the sample has read %d bytes, want at most %d", read, most)
	}
}

func TestAnIdleDatabaseIsNotSampledAgain(t *testing.T) {
	w := newSampled(t)
	eventually(t, "an estimate that reads no sample", func() bool {
		putSystem(t, w.db, "clock", "now") // as the ticks of an idle node do
		return w.readByOutlook() < reclaim.SampleBytes
	})
	w.deleteIf(func(i int) bool { return i < 512 })
	if outlook, err := w.ReclaimOutlook(); err != nil || outlook.Waste < 6*mib {
		t.Errorf("after deleting 8 MiB: %+v, %v", outlook, err)
	}
	must(t, w.db.rocks.CompactFamily(rocks.Docs, 0))
	if outlook, err := w.ReclaimOutlook(); err != nil || outlook.Waste > 2*mib {
		t.Errorf("after a compaction: %+v, %v", outlook, err)
	}
}

func TestRowsBetweenRunsOfTombstonesAreNoWaste(t *testing.T) {
	w := newSampled(t)
	const first = 1024 // of the short rows
	w.deleteIf(func(i int) bool { return i >= first && (i-first)%2000 < 1200 })
	var sum, files float64
	for _, f := range w.db.rocks.Files() {
		if rocks.FamilyOf(&f) == rocks.Docs && f.Level == reclaim.LastLevel && f.Entries > 2000 {
			sum += w.db.rocks.DeadShare(&f, f.SmallestKey, reclaim.SampleBytes)
			files++
		}
	}
	if files == 0 || sum/files < 0.45 || sum/files > 0.75 {
		t.Errorf("%.0f files have %.2f of waste, want about 0.6", files, sum/files)
	}
}

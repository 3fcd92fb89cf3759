package reclaim

import (
	"bytes"
	"math/big"
	"slices"

	"github.com/snipdb/snipdb/storage/internal/rocks"
)

// This file estimates how many bytes of the files are waste: rows that have been deleted or replaced. Neither of its
// two estimates needs a record of deletions, so they also work after a restart, and for range deletions.

const (
	// An estimate reads sampleCount samples of sampleBytes each.
	sampleBytes = 128 * kib
	sampleCount = 32
	// bisectedKeyBytes is how many bytes of a key the search for a sample's position considers.
	bisectedKeyBytes = 96
)

// waste is an estimate, in bytes.
type waste struct {
	total uint64
	// byFamily may add up to less than total, which extrapolates to the families that weren't counted.
	byFamily [rocks.FamilyCount]uint64
}

// waste counts rows, which costs next to nothing but misses a few large rows among many small ones. So on a disk that
// is close to its threshold, it also reads a sample of the files.
func (r *Reclaimer) waste() (waste, error) {
	w, err := r.countedWaste()
	if err != nil {
		return waste{}, err
	}
	if !r.isNearlyLow() {
		return w, nil
	}
	var sum uint64
	for cf, sampled := range r.currentSample().byFamily {
		w.byFamily[cf] = max(w.byFamily[cf], sampled)
		sum += w.byFamily[cf]
	}
	w.total = max(w.total, sum)
	return w, nil
}

// wasteSample is a result of sampledWaste, and the state of the column families for which it holds.
type wasteSample struct {
	state    [rocks.FamilyCount]familyState
	byFamily [rocks.FamilyCount]uint64
}

// familyState changes whenever the waste of a column family may have changed.
type familyState struct {
	// version changes with each flush and compaction.
	version uint64
	// writes counts the entries of the memtable.
	writes uint64
}

// currentSample returns the last sample, or takes a new one if the database has changed. So an idle node reads nothing.
func (r *Reclaimer) currentSample() *wasteSample {
	var state [rocks.FamilyCount]familyState
	for cf := range rocks.FamilyCount {
		writes := "num-entries-active-mem-table"
		if cf == rocks.Meta { // even an idle node replaces its position and its clock, which are tiny
			writes = "num-deletes-active-mem-table"
		}
		version := r.db.FamilyProperty(cf, "current-super-version-number")
		state[cf] = familyState{version, r.db.FamilyProperty(cf, writes)}
	}
	sample := r.lastSample.Load()
	if sample == nil || sample.state != state {
		sample = &wasteSample{state, r.sampledWaste()}
		r.lastSample.Store(sample)
	}
	return sample
}

// countedWaste compares the number of rows that RocksDB has of documents, texts and vectors with the number that the
// collections count. The other column families are assumed to have the same share of waste.
func (r *Reclaimer) countedWaste() (w waste, err error) {
	colls, err := r.Collections()
	if err != nil {
		return waste{}, err
	}
	alive := map[int]uint64{rocks.Docs: 0, rocks.Text: 0, rocks.Vectors: 0}
	for _, c := range colls {
		alive[rocks.Docs] += c.Documents
		alive[rocks.Text] += c.Snippets
		alive[rocks.Vectors] += c.Embedded + c.Next.Embedded + min(c.Retired.Below, c.Snippets)
	}
	var countedWaste, countedBytes uint64
	for cf, alive := range alive {
		bytes := r.db.FileBytes(cf)
		// RocksDB knows the garbage in blob files. For the other bytes, all rows are assumed to be equally large.
		known := min(bytes, r.db.FamilyProperty(cf, "live-blob-file-garbage-size"))
		w.byFamily[cf] = known
		if rows := r.db.Rows(cf); rows > alive {
			w.byFamily[cf] += uint64(float64(bytes-known) * float64(rows-alive) / float64(rows))
		}
		countedWaste += w.byFamily[cf]
		countedBytes += bytes
	}
	w.total = uint64(float64(r.db.AllFileBytes()) * float64(countedWaste) / float64(max(countedBytes, 1)))
	return w, nil
}

// sampledWaste looks some rows of the table files up in the database, and so finds the dead ones. It uses systematic
// sampling by bytes. It leaves out the vectors, whose rows are equally large.
func (r *Reclaimer) sampledWaste() (byFamily [rocks.FamilyCount]uint64) {
	files := slices.DeleteFunc(r.db.Files(), func(f rocks.File) bool {
		return rocks.FamilyOf(&f) == rocks.Vectors
	})
	var total, end int64
	for _, f := range files {
		total += f.Size
	}
	// Lay the files end to end, and take a sample in the middle of each interval.
	interval := total/sampleCount + 1
	position := interval / 2
	for _, f := range files {
		start := end
		end += f.Size
		for ; position < end; position += interval {
			from := r.keyAt(&f, float64(position-start)/float64(f.Size))
			byFamily[rocks.FamilyOf(&f)] += uint64(r.db.DeadShare(&f, from, sampleBytes) * float64(interval))
		}
	}
	return byFamily
}

// keyAt returns a key that lies about that share of the bytes into a table file's range. RocksDB can only say how many
// bytes lie before a key, so this bisects the keys as if they were numbers.
func (r *Reclaimer) keyAt(f *rocks.File, share float64) []byte {
	bytesBefore := func(key []byte) uint64 {
		if bytes.Compare(key, f.SmallestKey) <= 0 {
			return 0
		}
		span := []rocks.Range{{Start: f.SmallestKey, Limit: key}}
		sizes, err := r.db.Sizes(rocks.FamilyOf(f), span)
		if err != nil {
			return 0
		}
		return sizes[0]
	}
	numberOf := func(key []byte) *big.Int {
		padded := make([]byte, bisectedKeyBytes)
		copy(padded, key)
		return new(big.Int).SetBytes(padded)
	}
	keyOf := func(number *big.Int) []byte { return number.FillBytes(make([]byte, bisectedKeyBytes)) }

	lo, hi := numberOf(f.SmallestKey), numberOf(f.LargestKey)
	below, above := uint64(0), bytesBefore(f.LargestKey)
	target := uint64(share * float64(above))
	found := f.SmallestKey
	for above-below > sampleBytes {
		middle := new(big.Int).Add(lo, hi)
		middle.Rsh(middle, 1)
		if middle.Cmp(lo) == 0 { // a single row is larger than a sample
			break
		}
		// A compaction may change the sizes meanwhile, so they are kept within the bounds.
		key := keyOf(middle)
		if before := min(max(bytesBefore(key), below), above); before <= target {
			lo, below, found = middle, before, key
		} else {
			hi, above = middle, before
		}
	}
	return found
}

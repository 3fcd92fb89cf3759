package textindex

import (
	"context"
	"encoding/binary"
	"iter"
	"math"

	"github.com/snipdb/snipdb/storage/search/text"
)

// tombstoneRun is a range of snippet numbers, [from, to), that one commit has deleted. position is the commit's Raft
// index. The snippets of a document usually have consecutive numbers, so tombstones are run-length encoded.
//
// Each run is one row. The key ends with the run's first number, and the value is the position in 8 bytes. If the run
// has more than one number, a ninth byte holds the run's length.
type tombstoneRun struct{ from, to, position uint64 }

const maxTombstoneRun = math.MaxUint8

func (x *Index) putTombstones(rows Rows, run tombstoneRun) {
	row := binary.BigEndian.AppendUint64(make([]byte, 0, 9), run.position)
	if length := run.to - run.from; length > 1 {
		row = append(row, byte(length))
	}
	rows.Put(x.tombstoneKey(nil, run.from), nil, row)
}

// writeTombstones adds the tombstones of the removed texts to the commit.
func (c *commit) writeTombstones() {
	for rest := c.Removed; len(rest) > 0; {
		length := consecutive(rest[:min(maxTombstoneRun, len(rest))])
		run := tombstoneRun{from: rest[0].Number, to: rest[0].Number + uint64(length), position: c.at}
		for _, x := range c.of(rest[0].Collection) {
			x.putTombstones(c.rows, run)
		}
		rest = rest[length:]
	}
}

// consecutive returns how many of the first texts have consecutive numbers in one collection.
func consecutive(texts []Text) int {
	for i := range texts {
		if texts[i].Collection != texts[0].Collection || texts[i].Number != texts[0].Number+uint64(i) {
			return i
		}
	}
	return len(texts)
}

// tombstoneRuns yields the stored runs that overlap [from, to). If an error ends the loop, the error is
// stored in *failed.
func (x *Index) tombstoneRuns(r Reader, from, to uint64, failed *error) iter.Seq[tombstoneRun] {
	return func(yield func(tombstoneRun) bool) {
		lo := x.tombstoneKey(nil, from-min(from, maxTombstoneRun)) // a run may begin before the range
		for key, row := range r.All(context.Background(), lo, x.tombstoneKey(nil, to), failed) {
			length := uint64(1)
			if len(row) == 9 && row[8] > 1 {
				length = uint64(row[8])
			} else if len(row) != 8 {
				*failed = damaged("textindex: the tombstone %x is malformed", key)
				return
			}
			first := binary.BigEndian.Uint64(key[len(key)-8:])
			run := tombstoneRun{from: first, to: first + length, position: binary.BigEndian.Uint64(row)}
			if run.to > from && !yield(run) {
				return
			}
		}
	}
}

// loadTombstones adds all stored tombstones to a set.
func (x *Index) loadTombstones(r Reader, set *text.Tombstones) (err error) {
	for run := range x.tombstoneRuns(r, 0, math.MaxUint64, &err) {
		for number := run.from; number < run.to; number++ {
			set.Mark(number, run.position)
		}
	}
	return err
}

// dropTombstones deletes the stored tombstones in a segment's range that were written up to the Raft index at.
func (x *Index) dropTombstones(r Reader, rows Rows, s *Segment, at uint64) (err error) {
	for run := range x.tombstoneRuns(r, s.From, s.To, &err) {
		if run.position > at {
			continue
		}
		// A run may reach into the neighbouring segments, which still need their part of it.
		if run.from < s.From {
			x.putTombstones(rows, tombstoneRun{from: run.from, to: s.From, position: run.position})
		} else {
			rows.Delete(x.tombstoneKey(nil, run.from))
		}
		if run.to > s.To {
			x.putTombstones(rows, tombstoneRun{from: s.To, to: run.to, position: run.position})
		}
	}
	return err
}

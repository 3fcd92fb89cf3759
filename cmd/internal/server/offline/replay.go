package offline

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/server/datadir"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/snapshot"
	"github.com/snipdb/snipdb/storage"
)

// shownDifferences is how many different rows are listed. All are counted.
const shownDifferences = 10

// replay is the output of `snipdb inspect --replay`. It compares the node's state with the one that
// its snapshot and log produce.
type replay struct {
	// Index is the last entry replayed.
	Index uint64 `json:"index"`
	// Snapshot is the index of the snapshot that the replay started from, or 0, and Entries the
	// number of entries applied after it.
	Snapshot uint64 `json:"snapshot_index"`
	Entries  uint64 `json:"entries"`
	Rows     uint64 `json:"rows"`
	// Digest is the SHA-256 of all resulting rows. It is the same on all nodes at the same index.
	Digest string `json:"digest"`
	// Problems are inconsistencies within the node's own state: rows that don't match the state
	// hash, and documents that don't match their lists and counters.
	Problems []string `json:"problems,omitempty"`
	// Compared is true if the node's own state has the same index. Then Differences lists rows that
	// differ.
	Compared    bool     `json:"compared"`
	Different   uint64   `json:"different_rows"`
	Differences []string `json:"differences,omitempty"`
	// Impossible says why nothing could be replayed.
	Impossible string `json:"impossible,omitempty"`
}

// replay rebuilds the state of a stopped node in a temporary directory and compares the two. It
// replays the log up to index `to`; 0 means the state's own index.
func (r *Report) replay(dir *datadir.Dir, db *storage.DB, to uint64, warnings io.Writer) (err error) {
	own := r.Applied
	if !r.Restore {
		// Entries between the state and a newer snapshot have no effect.
		own = max(own, r.Snapshot)
	}
	to = cmp.Or(to, own)
	r.Replay = &replay{Index: to}
	if err := r.Replay.verify(db); err != nil {
		return err
	}
	scratch, err := os.MkdirTemp("", "snipdb-replay-")
	if err != nil {
		return fmt.Errorf("replay: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(scratch)) }()
	config := nodeFlags{}.storageSettings(io.Discard) // openState has shown the warnings
	config.Profile = string(storage.Small)            // save memory, because the node's own state is open too
	store, err := config.OpenOffline(filepath.Join(scratch, "state"), quiet(warnings))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	switch err := r.rebuild(dir, store.Store, warnings); {
	case errors.Is(err, fsm.ErrNotRebuildable):
		r.Replay.Impossible = err.Error()
		return nil
	case err != nil:
		return err
	}
	view, err := store.View()
	if err != nil {
		return err
	}
	defer view.Close()
	if r.Replay.Digest, r.Replay.Rows, err = digest(view); err != nil || to != own {
		return err
	}
	mine, err := db.View()
	if err != nil {
		return err
	}
	defer mine.Close()
	r.Replay.Compared = true
	return r.Replay.compare(mine, view)
}

// verify reads the node's whole state and computes its hash again.
func (r *replay) verify(db *storage.DB) error {
	view, err := db.View()
	if err != nil {
		return err
	}
	defer view.Close()
	v, err := view.Verify(context.Background(), storage.VerifyOptions{})
	if err != nil {
		return err
	}
	r.Problems = v.Problems
	return nil
}

// rebuild fills the store from the node's newest snapshot and its log.
func (r *Report) rebuild(dir *datadir.Dir, store *storage.Store, warnings io.Writer) (err error) {
	snapshots, err := snapshot.NewStore(dir.Snapshots(), snapshot.Options{Logger: quiet(warnings)})
	if err != nil {
		return err
	}
	log, err := dir.OpenLog()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	machine, err := fsm.New(store, snapshots, fsm.Options{Logger: quiet(warnings), Fatal: func(error) {}})
	if err != nil {
		return err
	}
	defer machine.Close()
	r.Replay.Snapshot, r.Replay.Entries, err = machine.Rebuild(log, r.Replay.Index)
	return err
}

// stateRow is one row of a dump. It is valid until the next one.
type stateRow struct{ family, key, value []byte }

// compareKey compares rows in the order of a dump.
func (a stateRow) compareKey(b stateRow) int {
	families := storage.Families()
	c := slices.Index(families, string(a.family)) - slices.Index(families, string(b.family))
	return cmp.Or(c, bytes.Compare(a.key, b.key))
}

func (a stateRow) String() string {
	words, err := storage.DescribeKey(string(a.family), a.key)
	if err != nil {
		words = err.Error()
	}
	return fmt.Sprintf("%s: %s", a.family, words)
}

var errStopDump = errors.New("stop the dump")

// rows returns all rows of the replicated state. Call failed after the last one.
func rows(v *storage.View) (all iter.Seq[stateRow], failed func() error) {
	var err error
	all = func(yield func(stateRow) bool) {
		err = v.Dump(context.Background(), func(family, key, value []byte) error {
			if !yield(stateRow{family, key, value}) {
				return errStopDump
			}
			return nil
		})
	}
	return all, func() error {
		if errors.Is(err, errStopDump) {
			return nil
		}
		return err
	}
}

// digest returns the SHA-256 of all rows, with the length before each part, and their number.
func digest(v *storage.View) (string, uint64, error) {
	sum, count := sha256.New(), uint64(0)
	all, failed := rows(v)
	for r := range all {
		count++
		for _, part := range [][]byte{r.family, r.key, r.value} {
			_ = binary.Write(sum, binary.BigEndian, uint32(len(part)))
			_, _ = sum.Write(part)
		}
	}
	return hex.EncodeToString(sum.Sum(nil)), count, failed()
}

// compare reads both states in parallel, because neither may fit into memory.
func (r *replay) compare(mine, rebuilt *storage.View) error {
	seqA, failedA := rows(mine)
	seqB, failedB := rows(rebuilt)
	nextA, stopA := iter.Pull(seqA)
	defer stopA()
	nextB, stopB := iter.Pull(seqB)
	defer stopB()
	a, okA := nextA()
	b, okB := nextB()
	for okA || okB {
		order := 0
		switch {
		case !okA:
			order = 1
		case !okB:
			order = -1
		default:
			order = a.compareKey(b)
		}
		switch {
		case order < 0:
			r.differ("only the node has %s", a)
		case order > 0:
			r.differ("the node lacks %s", b)
		case !bytes.Equal(a.value, b.value):
			r.differ("another value in %s", a)
		}
		if order <= 0 {
			a, okA = nextA()
		}
		if order >= 0 {
			b, okB = nextB()
		}
	}
	return errors.Join(failedA(), failedB())
}

func (r *replay) differ(format string, row stateRow) {
	r.Different++
	if len(r.Differences) < shownDifferences {
		r.Differences = append(r.Differences, fmt.Sprintf(format, row))
	}
}

// verdict describes the result.
func (r *replay) verdict() string {
	result := fmt.Sprintf("%d rows from the snapshot of index %d and %d entries up to %d, digest %.16s",
		r.Rows, r.Snapshot, r.Entries, r.Index, r.Digest)
	switch {
	case r.Impossible != "":
		result = "not possible: " + r.Impossible
	case r.Different > 0:
		result = fmt.Sprintf("DIFFERENT in %d rows: %s", r.Different, result)
	case r.Compared:
		result = "the same: " + result
	}
	if len(r.Problems) > 0 {
		result += "; and the state is inconsistent: " + strings.Join(r.Problems, "; ")
	}
	return result
}

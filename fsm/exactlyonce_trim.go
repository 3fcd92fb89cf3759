package fsm

import (
	"bytes"
	"context"
	"crypto/sha256"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
)

// A stored result copies the ids, titles and metadata of its documents, so writes that add no data can fill a disk.
// This file finds the results that the leader trims with the command of a purge. See "Trimming" in DESIGN.md.

// These constants aren't part of the format, because the command names its rows.
const (
	// largeResultBytes is the saving above which a result is large, and worth trimming.
	largeResultBytes = 1 << 10
	// The items of a batch keep the names of their documents until those take keptNameBytes. A replay takes the others
	// from the request. Only remember and forget need stored ones, because their retries send other operations. Their
	// batches begin with the documents that the call names.
	keptNameBytes = 1 << 10
	// trimPageBytes ends a page of results. It is several times what one entry can store, so that trimming keeps up
	// with writers although its commands take turns with theirs.
	trimPageBytes = 16 << 20
	// A run ends at maxRunBytes, or at a small limit divided by runsPerLimit. Runs are trimmed whole, so up to one run
	// less is spared than the limit allows.
	maxRunBytes  = 1 << 20
	runsPerLimit = 16
)

// trimmer has two cursors in the queue of stored results. It is no part of the state: after a restart it reads the
// queue once, and so finds its place again.
type trimmer struct {
	mu sync.Mutex // guards trimPosition
	trimPosition
}

type trimPosition struct {
	// No result up to trimmed is large. The large ones after that, up to counted, are in runs.
	trimmed, counted []byte
	runs             []resultRun // oldest first
	bytes            uint64      // the sum of runs
	// move is the last slot migration that had ended when the cursors began.
	move uint64
}

// resultRun stands for consecutive large results. A list of the results themselves could have a million entries.
type resultRun struct {
	last  []byte // the cursor of the newest
	bytes uint64 // what trimming them saves
}

// largeResult is a result that is worth trimming.
type largeResult struct {
	cursor []byte
	saving uint64
	trim   *command.PurgedResult
}

// resultPage describes consecutive stored results.
type resultPage struct {
	large []largeResult
	// beforeLarge is the cursor before the first large result, or end if there is none.
	beforeLarge []byte
	end         []byte // the cursor of the last result
	more        bool   // the page is full
}

// ResultBytes returns the size of the stored results in RocksDB, including what awaits compaction. It is 0 once the
// store is closed.
func (f *FSM) ResultBytes() uint64 {
	stats, _ := f.store.RocksDBStats()
	family := stats.Families["idempotency"]
	return family.LiveSSTBytes + family.MemtableBytes
}

// ResultsToTrim does one step of keeping the stored results below limit bytes. While they take more, it returns
// commands that trim the large ones, oldest first, and spares the newest up to half the limit. The leader proposes the
// command, if there is one, and calls again at once if more is set. A command that wasn't applied is returned again.
//
// Errors: those of View and of storage.
func (f *FSM) ResultsToTrim(ctx context.Context, limit uint64) (_ *command.Command, more bool, err error) {
	// RocksDB's figure only starts the work. It can't tell when to stop, because it falls only with later compactions.
	if f.ResultBytes() <= limit {
		return nil, false, nil
	}
	t := &f.trimmer
	t.mu.Lock()
	defer t.mu.Unlock()
	// Keys that have moved here keep their expiry, so they may have entered the queue behind the cursors.
	if move, settled := f.SettledMove(); settled && move != t.move {
		t.trimPosition = trimPosition{move: move}
	}
	v, err := f.View(ctx, 0)
	if err != nil {
		return nil, false, err
	}
	defer v.Close()
	if due := t.lastDue(limit / 2); due != nil {
		trim, err := t.trimUpTo(ctx, v, due)
		return trim, err == nil, err
	}
	more, err = t.count(ctx, v, min(maxRunBytes, limit/runsPerLimit))
	return nil, more, err
}

// lastDue returns the cursor up to which results must be trimmed to leave at most spared bytes, or nil.
func (t *trimPosition) lastDue(spared uint64) (cursor []byte) {
	left := t.bytes
	for i := 0; left > spared; i++ {
		cursor = t.runs[i].last
		left -= t.runs[i].bytes
	}
	return cursor
}

// count adds the large results of the next page to the runs. more says that another step may find work.
func (t *trimPosition) count(ctx context.Context, v *View, runBytes uint64) (more bool, err error) {
	page, err := v.resultPage(ctx, t.counted, nil)
	if err != nil {
		return false, err
	}
	for _, r := range page.large {
		if n := len(t.runs); n == 0 || t.runs[n-1].bytes+r.saving > runBytes {
			t.runs = append(t.runs, resultRun{})
		}
		run := &t.runs[len(t.runs)-1]
		run.last = r.cursor
		run.bytes += r.saving
		t.bytes += r.saving
	}
	t.counted = page.end
	return page.more || len(page.large) > 0, nil
}

// trimUpTo returns the command for the next page of the results up to due, or nil if none of them is large. The cursor
// passes a result only after it was seen to be small, so the outcome of the command doesn't matter.
func (t *trimPosition) trimUpTo(ctx context.Context, v *View, due []byte) (*command.Command, error) {
	page, err := v.resultPage(ctx, t.trimmed, due)
	if err != nil {
		return nil, err
	}
	t.trimmed = page.beforeLarge
	if len(page.large) == 0 && !page.more {
		t.trimmed = due // its result may have expired
	}
	for len(t.runs) > 0 && bytes.Compare(t.runs[0].last, t.trimmed) <= 0 {
		t.bytes -= t.runs[0].bytes
		t.runs = t.runs[1:]
	}
	if len(page.large) == 0 {
		return nil, nil
	}
	purge := &command.Purge{}
	for _, r := range page.large {
		purge.Results = append(purge.Results, r.trim)
	}
	return &command.Command{Op: &command.Command_Purge{Purge: purge}}, nil
}

// resultPage reads the stored results after one cursor, up to another unless that is nil. It holds one row at a time.
func (v *View) resultPage(ctx context.Context, after, upTo []byte) (page resultPage, err error) {
	type key struct {
		cursor []byte
		hash   [sha256.Size]byte
	}
	var keys []key
	err = v.EachIdempotency(ctx, after, func(cursor []byte, hash [sha256.Size]byte, _ int64, _ uint64) bool {
		if upTo != nil && bytes.Compare(cursor, upTo) > 0 {
			return false
		}
		keys = append(keys, key{cursor, hash})
		return len(keys) < maxPurgedRows
	})
	if err != nil {
		return page, err
	}
	page = resultPage{beforeLarge: after, end: after, more: len(keys) == maxPurgedRows}
	size := 0
	for _, k := range keys {
		if size >= trimPageBytes {
			page.more = true
			break
		}
		row, err := v.Idempotency(k.hash)
		if err != nil {
			return page, err
		}
		size += len(row)
		saving, keep, err := trimSaving(row)
		if err != nil {
			return page, err
		}
		if saving > largeResultBytes {
			rowHash := sha256.Sum256(row)
			trim := &command.PurgedResult{KeyHash: k.hash[:], RowHash: rowHash[:], Keep: keep}
			page.large = append(page.large, largeResult{k.cursor, uint64(saving), trim})
		}
		if len(page.large) == 0 {
			page.beforeLarge = k.cursor
		}
		page.end = k.cursor
	}
	return page, nil
}

// trimSaving returns how many bytes trimming would take from an idempotency row, and the value of PurgedResult.Keep
// that trims it. The saving of a row that is too short to be large is 0.
func trimSaving(row []byte) (saving int, keep []byte, err error) {
	if len(row) <= largeResultBytes {
		return 0, nil, nil
	}
	_, r, err := decodeRow(row)
	// Refusals and redirects copy no document, and a retry needs what a purge would take from them.
	if err != nil || !r.GetOutcome().Applied() {
		return 0, nil, err
	}
	before := proto.Size(r)
	named := 0
	for _, part := range withItems(r) {
		stays := byte(keepNames)
		if named >= keptNameBytes {
			stays = keepNothing
		}
		named += nameBytes(part.GetDocument())
		purgeResult(part, stays)
		keep = append(keep, stays)
	}
	return before - proto.Size(r), keep, nil
}

// nameBytes returns the size of the fields that keepNames leaves of a document, and keepNothing doesn't.
func nameBytes(d *command.ResultDocument) int {
	return len(d.GetCollection()) + len(d.GetId()) + len(d.GetOwner().GetType()) + len(d.GetOwner().GetId())
}

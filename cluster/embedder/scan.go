package embedder

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// maxScan limits how many new texts one poll scans in all collections together, and how many old ones.
	maxScan = 10_000
	// scanBatch is how many texts are read at a time, and minScan how many a collection may scan in any poll.
	scanBatch, minScan = 256, 16
	// recent is how many of the latest texts count as new at the first poll. Otherwise the first texts of an import
	// would be embedded last.
	recent = 1000
)

// scanCursor records how far a collection has been scanned for texts without a vector. New texts are scanned upwards
// from the snippet number next, and older texts downwards from the number old.
type scanCursor struct {
	next, old uint64
	// first is the collection's NextSnippet at the first poll, and unfound an upper bound for the texts that are left to
	// find below it. At 0 the scan of old texts ends, so a short backlog doesn't cost a scan of the whole collection.
	first, unfound uint64

	// name is that of the collection.
	name     string
	embedder string
	// settled is false as long as the embedder is only a guess, so that no batch has been started for it.
	settled bool
	// model is the embedder with the settings that the collection gets; nil if the embedder has no former settings.
	model *model
	// coll is the collection at the last poll; nil while its texts can't be embedded.
	coll     *snippet.Collection
	lastPoll uint64 // the last poll that saw the collection
	// dropping means that old vectors are being removed. The scan begins after that.
	dropping bool
	// deleted means that the collection, or this generation of its vectors, is gone.
	deleted bool
	// waiting means that the cursor is for a generation that doesn't serve yet.
	waiting bool
	// blank has the snippet numbers of the empty texts that recordBlank has yet to record. Embedders.mu guards it.
	blank []uint64
	// closings is the last seen value of NextGeneration.Closings, which counts the attempts to switch. closingUntil is
	// when the latest attempt ends. closing is true if that attempt was in progress at the last poll.
	closings     uint64
	closingUntil time.Time
	closing      bool

	others otherShards

	// checked is how far the collection has been scanned for outdated vectors (compose.go), and recorded the latest
	// CheckedBelow that this term has read at its start or proposed.
	checked, recorded uint64
	// outdated is a second cursor, under which the backlog queues the texts with outdated vectors (compose.go), so that
	// they get batches of their own. It is nil until such a text is found. Its replaces field is true, and its scan
	// fields are unused.
	outdated *scanCursor
	// firstOutdated is the number of the first such text, if outdated isn't nil.
	firstOutdated uint64
	replaces      bool
}

// read returns the texts in a span that need embedding: usually the texts without a vector, but the texts with an
// outdated vector if cur.replaces is set.
func (cur *scanCursor) read(ctx context.Context, state State, s span) ([]snippet.NumberedText, error) {
	if cur.replaces {
		return readOutdated(ctx, state, cur.coll.ID, s)
	}
	return state.WithoutVector(ctx, cur.coll, s.from, s.to)
}

// forget makes the backlog drop the cursor's texts.
func (cur *scanCursor) forget() {
	cur.deleted = true
	cur.coll = nil
	if cur.outdated != nil {
		cur.outdated.forget()
	}
}

func newScanCursor(c *snippet.Collection) *scanCursor {
	start := c.NextSnippet - min(recent, c.NextSnippet)
	if c.IsWaiting() {
		// Treat all existing texts as old. No write waits for them, and new texts must not queue behind them.
		start = c.NextSnippet
	}
	return &scanCursor{
		waiting: c.IsWaiting(), closings: c.Next.Closings,
		next: start, old: start, first: c.NextSnippet, unfound: c.Unembedded(),
		name: c.Name, embedder: c.Embedder, dropping: c.StaleBelow > 0,
		checked: c.CheckedBelow, recorded: c.CheckedBelow,
	}
}

// scan adds texts without a vector to the backlogs. more says that another scan could go on at once.
func (t *term) scan(ctx context.Context, state State, cursors []*scanCursor) (more bool, err error) {
	cursors = slices.DeleteFunc(cursors, func(cur *scanCursor) bool { return !t.scansNew(cur) && !t.scansOld(cur) })
	for _, cur := range cursors {
		share := uint64(max(maxScan/len(cursors), minScan))
		q := t.backlogs[cur.embedder]
		for end := min(cur.next+share, cur.coll.NextSnippet); cur.next < end && t.scansNew(cur); {
			s := span{cur.next, min(cur.next+scanBatch, end)}
			texts, err := t.find(ctx, state, cur, s)
			if err != nil {
				return false, err
			}
			q.addNew(cur, texts, t.models[cur.embedder].Batch)
			cur.next = s.to
		}
		for end := cur.old - min(share, cur.old); cur.old > end && t.scansOld(cur); {
			s := span{cur.old - min(scanBatch, cur.old-end), cur.old}
			texts, err := t.find(ctx, state, cur, s)
			if err != nil {
				return false, err
			}
			q.addOld(cur, cur.coll, texts)
			cur.old = s.from
		}
		more = more || t.scansNew(cur) || t.scansOld(cur)
	}
	return more, nil
}

// scansNew reports whether a collection has new texts left to scan, and the backlog has room for them.
func (t *term) scansNew(cur *scanCursor) bool {
	return cur.next < cur.coll.NextSnippet && t.backlogs[cur.embedder].bytes() < maxBacklogBytes
}

// scansOld is scansNew for the texts from before the term.
func (t *term) scansOld(cur *scanCursor) bool {
	return cur.old > 0 && cur.unfound > 0 && t.backlogs[cur.embedder].bytes() < maxBacklogBytes/2
}

// find returns the texts in a span that are to be embedded.
func (t *term) find(ctx context.Context, state State, cur *scanCursor, s span) ([]snippet.NumberedText, error) {
	found, err := cur.read(ctx, state, s)
	for i := range found {
		if found[i].Number < cur.first && cur.unfound > 0 {
			cur.unfound--
		}
	}
	var blank []uint64
	texts := slices.DeleteFunc(found, func(text snippet.NumberedText) bool {
		isBlank := strings.TrimSpace(text.Content) == "" // servers reject empty texts
		if isBlank {
			blank = append(blank, text.Number)
		}
		return isBlank
	})
	if c := cur.coll; len(blank) > 0 {
		t.met.text(cur.embedder, "refused", len(blank))
		t.note(c.VectorSpace(), func(p *progress) { p.Refused += uint64(len(blank)) })
		if cur.waiting {
			t.recordBlank(cur, c, blank)
		}
	}
	return texts, err
}

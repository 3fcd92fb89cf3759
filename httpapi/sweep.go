package httpapi

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A sweep is an update or deletion by filter that spans several requests. Each request handles up to
// snippet.MaxOwnerDelete documents, and the client repeats it until none are left. Documents are scanned in the order
// of their update time, and each request resumes at the previous one's cursor; a document that changes meanwhile
// moves to the end. Before a resumed sweep finishes, it makes a second pass from the beginning, because a slow clock
// may have given a document an update time before the cursor.

// sweeps caches the cursors of unfinished sweeps. A sweep whose cursor is lost starts over, which only takes longer.
type sweeps struct {
	mu      sync.Mutex
	cursors []sweepCursor // the newest last
}

// sweepCursor is where a sweep resumes.
type sweepCursor struct {
	sweep      sweepID
	cursor     string
	secondPass bool // the sweep is in its second pass
	at         time.Time
}

type sweepID [sha256.Size]byte

const (
	// maxSweeps is how many sweeps a node remembers.
	maxSweeps = 100
	// sweepTTL is how long a cursor is kept. A later request counts as a new sweep.
	sweepTTL = time.Minute
)

// take returns where a sweep resumes. The cursor is "" for a new sweep.
func (s *sweeps) take(sweep sweepID, now time.Time) sweepCursor {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cursors = slices.DeleteFunc(s.cursors, func(e sweepCursor) bool { return now.Sub(e.at) > sweepTTL })
	for _, e := range s.cursors {
		if e.sweep == sweep {
			return e
		}
	}
	return sweepCursor{sweep: sweep}
}

// put stores where a sweep resumes, or forgets the sweep if the cursor is "".
func (s *sweeps) put(end sweepCursor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cursors = slices.DeleteFunc(s.cursors, func(e sweepCursor) bool { return e.sweep == end.sweep })
	if end.cursor == "" {
		return
	}
	if len(s.cursors) == maxSweeps {
		s.cursors = s.cursors[1:]
	}
	s.cursors = append(s.cursors, end)
}

// sweepPage holds the documents that one request of a sweep has found.
type sweepPage struct {
	documents []*command.FoundDocument
	more      bool // there may be others
	end       sweepCursor
}

// findDocuments finds up to snippet.MaxOwnerDelete documents to change. If needs is not nil, only documents for which
// it returns true count. The scan runs here because in the state machine it would block all other writes. It stops
// after half of the request's remaining time, which leaves the rest for the change.
func (c *call) findDocuments(query snippet.ListQuery, needs func(*snippet.Document) bool) (*sweepPage, error) {
	v, _, err := c.s.backend.View(c.ctx(), contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return nil, err
	}
	defer v.Close()
	found := &sweepPage{}
	coll, err := v.Collection(c.collection)
	if err != nil || coll == nil { // the state machine refuses the write, or replays an earlier result
		return found, err
	}
	// Identical requests belong to the same sweep.
	sweep := sha256.Sum256(fmt.Appendf(nil, "%d %q %x", coll.ID, query.Owner, c.requestHash()))
	found.end = c.s.sweeps.take(sweep, time.Now())
	query.Order, query.Cursor = snippet.ByUpdated, found.end.cursor
	resumed := query.Cursor != "" && !found.end.secondPass
	until := c.halfTime()
	for {
		query.Limit = snippet.MaxOwnerDelete - len(found.documents)
		page, err := documents(c.ctx(), v, coll, query)
		if err != nil {
			return nil, err
		}
		for i := range page.Documents {
			if d := &page.Documents[i]; needs == nil || needs(d) {
				found.documents = append(found.documents, &command.FoundDocument{Id: d.ID, Revision: d.Revision})
			}
		}
		query.Cursor = page.NextCursor
		if query.Cursor == "" && resumed && len(found.documents) == 0 {
			resumed, found.end.secondPass = false, true // start the second pass
			continue
		}
		found.end.cursor, found.more = query.Cursor, query.Cursor != "" || resumed
		if query.Cursor == "" || len(found.documents) == snippet.MaxOwnerDelete || time.Now().After(until) {
			return found, nil
		}
	}
}

// halfTime returns the time halfway between now and the request's deadline.
func (c *call) halfTime() time.Time {
	deadline, _ := c.ctx().Deadline()
	return deadline.Add(-time.Until(deadline) / 2)
}

// advanceSweep stores the sweep's cursor after the change. If the change skipped some of the documents, or its result
// is a replay of an earlier request, the cursor stays where it was.
func (c *call) advanceSweep(found *sweepPage, result *command.Result) {
	if int(result.GetUpdated()) == len(found.documents) && !result.GetReplayed() {
		found.end.at = time.Now()
		c.s.sweeps.put(found.end)
	}
}

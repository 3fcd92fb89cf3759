package textindex

import (
	"math/rand/v2"
	"sort"
	"sync"
	"time"
	"unsafe"

	"github.com/snipdb/snipdb/storage/text"
)

// To invert a text is to add it to the posting list of each of its terms. While nobody searches an index, commits only
// tokenize their texts and queue them in a backlog, which the next search or flush inverts. That is cheaper, because
// the posting lists then stay in the CPU's caches, and the texts that were deleted meanwhile are skipped.
//
// Invariant W5: a search inverts the backlogs before it compares Swaps. Whoever skips a deleted text counts a swap
// first. So a search whose view is old enough to have that text starts again with a newer view.

// recentSearchTime is how long after a search the commits keep an index ready for the next one.
const recentSearchTime = 5 * time.Second

// delta has the texts that are in no segment: the inverted ones, followed by the backlog.
type delta struct {
	*text.Delta
	// inverting is held while the backlog is inverted. It is taken before mu, and commits never wait for it.
	inverting sync.Mutex

	mu sync.Mutex
	// backlog is sorted by number. A text leaves it only after it is inverted.
	backlog []queuedText
	// backlogBytes is the memory that the backlog takes now, and expectedBytes what it will take when it is inverted.
	backlogBytes, expectedBytes int
	// sample is an index of some random texts of the backlog, or nil. See estimateBytes.
	sample *text.Delta
	// burstEnd is when the delta must be flushed. It is zero until the delta has its usual size.
	burstEnd time.Time
}

// queuedText is a text in the backlog.
type queuedText struct {
	number uint64
	owner  uint32
	tokens text.Tokens
	bytes  int // the memory of the tokens
}

func newDelta(first uint64) *delta { return &delta{Delta: text.NewDelta(first)} }

// add adds a text, and returns by how many bytes the delta grew. With eager, it inverts the text at once, unless
// earlier texts are still queued.
func (d *delta) add(t queuedText, eager bool) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if eager && len(d.backlog) == 0 {
		return addMeasured(d.Delta, t)
	}
	before := d.reservedBytes()
	d.backlog = append(d.backlog, t)
	d.backlogBytes += t.bytes + int(unsafe.Sizeof(t))
	d.expectedBytes += d.estimateBytes(t)
	return d.reservedBytes() - before
}

// addMeasured inverts a text, and returns by how many bytes the index grew.
func addMeasured(index *text.Delta, t queuedText) int {
	before := index.Bytes()
	index.Add(t.number, t.owner, t.tokens)
	return index.Bytes() - before
}

// One in sampleInterval texts is sampled, and at least one for about every sampleIntervalBytes of long texts.
const (
	sampleInterval      = 16
	sampleIntervalBytes = 128 << 10
)

// estimateBytes returns a text's contribution to expectedBytes. The length of a text says little about that: a list of
// unique ids takes ten times the memory of prose. So a random sample is inverted, and each of its texts stands for
// those that were passed over. The sum tends to be too high, because a sample has more new terms per text than the
// whole. The caller holds mu.
func (d *delta) estimateBytes(t queuedText) int {
	interval := min(sampleIntervalBytes/(t.bytes+1)+1, sampleInterval)
	if rand.IntN(interval) != 0 {
		return 0
	}
	if d.sample == nil {
		d.sample = text.NewDelta(0)
	}
	bytes := addMeasured(d.sample, queuedText{number: uint64(d.sample.Snippets()), tokens: t.tokens})
	d.backlogBytes += bytes
	return interval * bytes
}

// reservedBytes returns the memory that the backlog needs before or after it is inverted. The caller holds mu.
func (d *delta) reservedBytes() int { return max(d.backlogBytes, d.expectedBytes) }

// Bytes returns the approximate memory of the delta, including what its backlog will take.
func (d *delta) Bytes() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.Delta.Bytes() + d.reservedBytes()
}

// Snippets returns how many numbers the delta covers, including those of its backlog.
func (d *delta) Snippets() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n := len(d.backlog); n > 0 {
		return int(d.backlog[n-1].number + 1 - d.First)
	}
	return d.Delta.Snippets()
}

// queued returns a text of the backlog, or nil. The caller holds mu.
func (d *delta) queued(number uint64) *queuedText {
	i := sort.Search(len(d.backlog), func(i int) bool { return d.backlog[i].number >= number })
	if i == len(d.backlog) || d.backlog[i].number != number {
		return nil
	}
	return &d.backlog[i]
}

// length returns the number of a text's plain tokens, or 0 if the delta doesn't have the text.
func (d *delta) length(number uint64) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if t := d.queued(number); t != nil {
		return t.tokens.Count
	}
	return d.Signatures().Length(number)
}

// release gives up the memory that is reserved for the postings of a deleted text, and returns by how many bytes the
// delta shrank. Postings take about as much as tokens. The text's terms stay reserved, because other texts may have
// them.
func (d *delta) release(number uint64) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	before := d.reservedBytes()
	if t := d.queued(number); t != nil {
		d.expectedBytes -= t.bytes
	}
	return before - d.reservedBytes()
}

// invertBatch is how many texts are inverted before their tokens are freed.
const invertBatch = 256

// nextBatch removes the first done texts from the backlog, and returns some of the next. The caller holds inverting.
func (d *delta) nextBatch(done int) []queuedText {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.backlog[:done])
	d.backlog = d.backlog[done:]
	if len(d.backlog) == 0 {
		d.backlog = nil
		d.sample = nil
		d.backlogBytes = 0
		d.expectedBytes = 0
	}
	return d.backlog[:min(len(d.backlog), invertBatch)]
}

// invert empties the backlog of a delta. It skips the texts that are deleted at the Raft index at, which the database
// must have reached. Commits go on meanwhile, but they queue texts far more slowly than this inverts them.
func (w *Indexes) invert(d *delta, tombstones *text.Tombstones, at uint64) {
	d.inverting.Lock()
	defer d.inverting.Unlock()
	for batch := d.nextBatch(0); len(batch) > 0; batch = d.nextBatch(len(batch)) {
		for _, t := range batch {
			if tombstones.Has(t.number, at) {
				w.invalidateViewsBefore(at)
				t.tokens = text.Tokens{} // the delta must still cover the number
			}
			d.Add(t.number, t.owner, t.tokens)
		}
	}
}

// invalidateViewsBefore makes the searches start again that are beginning with a view from before the Raft index at
// (W5). One swap for each Raft index is enough. With a swap for each of many collections, searches would run out of
// tries.
func (w *Indexes) invalidateViewsBefore(at uint64) {
	if w.invalidatedBefore.Load() < at {
		w.swaps.Add(1) // first, because another goroutine that sees the new index relies on this swap
		w.invalidatedBefore.Store(at)
	}
}

// invertAll empties the backlogs of all indexes.
func (w *Indexes) invertAll() {
	at, release := w.db.Hold()
	release()
	for _, x := range w.all() {
		state := x.state.Load()
		for _, d := range state.deltas {
			w.invert(d, state.tombstones, at)
		}
	}
}

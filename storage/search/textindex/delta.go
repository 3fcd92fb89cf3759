package textindex

import (
	"math/rand/v2"
	"sort"
	"sync"
	"time"
	"unsafe"

	"github.com/snipdb/snipdb/storage/search/text"
)

// To invert a text is to add it to the posting list of each of its terms. While nobody searches an index, commits only
// tokenize their texts and queue them in a backlog, which the next search or flush inverts. Inverting in bulk is
// cheaper, because the posting lists stay in the CPU's caches, and texts that were deleted meanwhile are skipped.
//
// Invariant W5: a search inverts the backlogs before it checks whether Swaps has changed, and invert increments Swaps
// before it skips a deleted text. So if a search's view is old enough to contain the skipped text, the search sees the
// change and starts again with a newer view.

// recentSearchTime is how long after a search another search is expected. During that time, commits invert their texts
// at once. If the search read the segments, deltas are also flushed at their usual size.
const recentSearchTime = 5 * time.Second

// delta holds the texts that aren't in a segment yet: first the inverted texts, and then the backlog.
type delta struct {
	*text.Delta
	// inverting is held while the backlog is inverted. It is taken before mu, and commits never wait for it.
	inverting sync.Mutex

	mu sync.Mutex
	// backlog is sorted by snippet number. A text stays in the backlog until it has been inverted.
	backlog []queuedText
	// backlogBytes is the memory that the backlog takes now. expectedBytes estimates the memory that its texts will
	// take once they are inverted.
	backlogBytes, expectedBytes int
	// sample is an index of some random texts of the backlog, or nil. See estimateBytes.
	sample *text.Delta
	// burstEnd is the deadline for flushing a delta that keeps growing in a burst of writes. It is zero until the delta
	// reaches the size at which deltas are usually flushed.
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

// On average, estimateBytes samples one in sampleInterval texts. It samples long texts more often: about one text for
// every sampleIntervalBytes of tokens.
const (
	sampleInterval      = 16
	sampleIntervalBytes = 128 << 10
)

// maxSampleBytes is the size at which a sample starts over. That of long texts would otherwise grow as large as the
// index whose size it predicts.
const maxSampleBytes = 4 << 20

// estimateBytes returns how much a text adds to expectedBytes. Length is a poor predictor: once inverted, a list of
// unique ids takes ten times the memory of prose. So estimateBytes inverts a random sample. If one in n texts is
// sampled, a sampled text counts n times its measured size, and the other texts count 0. The sum tends to be too high,
// because a sample has more new terms per text than the whole backlog. The caller holds mu.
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
	if size := d.sample.Bytes(); size > maxSampleBytes {
		d.backlogBytes -= size
		d.sample = nil
	}
	return interval * bytes
}

// reservedBytes returns the larger of the backlog's sizes before and after inversion. The caller holds mu.
func (d *delta) reservedBytes() int { return max(d.backlogBytes, d.expectedBytes) }

// Bytes returns the approximate memory of the delta, including what its backlog will take.
func (d *delta) Bytes() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.Delta.Bytes() + d.reservedBytes()
}

// Snippets returns how many snippet numbers the delta covers, including its backlog.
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

// release reduces the memory that is reserved for the backlog when a queued text is deleted. It returns by how many
// bytes the delta shrank. It assumes that the text's postings would have taken as much memory as its tokens. The memory
// for the text's terms stays reserved, because other texts may have the same terms.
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

// nextBatch removes the previous batch, whose length is done, from the backlog. It returns the next batch of texts to
// invert. The caller holds d.inverting.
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

// invert inverts the texts in a delta's backlog until the backlog is empty. It skips texts that were deleted up to the
// Raft index at, which the database must have reached. Commits keep queueing texts meanwhile, but inverting is far
// faster, so the loop ends.
func (w *Indexes) invert(d *delta, tombstones *text.Tombstones, at uint64) {
	d.inverting.Lock()
	defer d.inverting.Unlock()
	for batch := d.nextBatch(0); len(batch) > 0; batch = d.nextBatch(len(batch)) {
		for _, t := range batch {
			if tombstones.Has(t.number, at) {
				w.invalidateViewsBefore(at)
				t.tokens = text.Tokens{} // add an empty text, because the delta must still cover this snippet number
			}
			d.Add(t.number, t.owner, t.tokens)
		}
	}
}

// invalidateViewsBefore increments Swaps, so that a search that is just beginning with a view older than the Raft index
// at starts again (W5). One increment per Raft index is enough. If each of many collections caused an increment,
// searches would run out of retries.
func (w *Indexes) invalidateViewsBefore(at uint64) {
	if w.invalidatedBefore.Load() < at {
		// This must precede the Store, because a goroutine that sees the stored value skips its own increment.
		w.swaps.Add(1)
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

package textindex

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/storage/search/text"
)

// vocabulary holds the words of an index. Queries use it to find word forms and to correct typos. After a
// start, it is loaded in the background from the segments' word lists. Otherwise it is loaded only when a
// search first needs it, so that writes to an index that nobody searches don't pay for its upkeep. Later
// searches only add the new terms of the deltas.
//
// Invariant W3: before a search uses the vocabulary, the vocabulary has the words of all segments and deltas that the
// search reads. So results don't depend on when the vocabulary was loaded.
type vocabulary struct {
	*text.Vocabulary
	// loading is a semaphore that a search holds while it reads a segment, so that others wait instead of reading it too.
	loading chan struct{}
	// used is the time of the last use, in Unix seconds.
	used atomic.Int64
	// base is nil until the first flush or merge with this vocabulary. Only the background goroutine uses it.
	base *vocabularyBase

	mu sync.Mutex
	// segments has the ids of the segments whose words were added.
	segments map[uint32]bool
	// deltas says how many terms of each delta were added, by the delta's first number.
	deltas map[uint64]int
}

// vocabularyBase is the size of a vocabulary at some time, with the numbers of snippets that its index had flushed and
// removed by then.
type vocabularyBase struct {
	bytes            int
	flushed, removed uint64
}

// When all vocabularies together take more than 1/vocabularyShare of Options.CacheBytes, those that no search has used
// for vocabularyIdleTime are dropped. The others stay whatever they take, because each search would load them again.
const (
	vocabularyShare    = 4
	vocabularyIdleTime = time.Minute
)

// pointReadBytes is how much is read from the disk to get a single text: one RocksDB block.
const pointReadBytes = 16 << 10

// vocabulary returns a vocabulary that includes all words of the searched owners in the given state of the index. The
// caller must have checked that this state matches the search's view (W2).
func (s *Search) vocabulary(ctx context.Context, state *indexState) (*text.Vocabulary, error) {
	v := s.indexes.vocabularyOf(s.x)
	if !v.hasSegments(state.segments) {
		// Loading the vocabulary takes longer as the collection grows. So a search within small owners leaves the load
		// to the background goroutine, and collects the words from the owners' texts instead.
		fewTexts := s.small() && s.Snippets*pointReadBytes < v.missingBytes(state.segments)
		if s.texts != nil && fewTexts && s.owners != nil && s.x.matchesTexts() {
			s.indexes.requestVocabulary(s.x)
			// If a text can't be read, fall back to the segments. They give the same result, and the search may never
			// need that text.
			if words, err := s.ownersVocabulary(ctx); err == nil {
				return words, nil
			}
		}
		if err := s.loadSegments(ctx, v, state.segments); err != nil {
			return nil, err
		}
	}
	for _, delta := range state.deltas {
		v.addDelta(delta.Delta)
	}
	return v.Vocabulary, nil
}

// ownersVocabulary collects the words of the searched owners from their texts, for this search alone.
func (s *Search) ownersVocabulary(ctx context.Context) (*text.Vocabulary, error) {
	analyzer, err := text.New(s.x.name)
	if err != nil {
		return nil, err
	}
	words := text.NewVocabulary(s.x.name)
	var buf []byte
	for _, o := range s.Known {
		for t := range s.texts.OwnedTexts(ctx, s.x.coll, o, &err) {
			var tokens text.Tokens
			buf, tokens = analyzer.AppendTokens(buf[:0], t.Title, t.Content)
			tokens.Each(func(token []byte, _ uint32) { words.Add(string(token)) })
		}
		if err != nil {
			return nil, err
		}
	}
	return words, nil
}

// vocabularyOf returns the vocabulary of an index, which may be new and empty.
func (w *Indexes) vocabularyOf(x *Index) *vocabulary {
	now := time.Now()
	v := x.vocabulary.Load()
	// Another search may install its own first, and a new one may be dropped before it is loaded again here.
	for ; v == nil; v = x.vocabulary.Load() {
		w.dropIdleVocabularies(now)
		fresh := &vocabulary{Vocabulary: text.NewVocabulary(x.name), loading: make(chan struct{}, 1),
			segments: map[uint32]bool{}, deltas: map[uint64]int{}}
		fresh.used.Store(now.Unix())
		x.vocabulary.CompareAndSwap(nil, fresh)
	}
	v.used.Store(now.Unix())
	return v
}

// LoadVocabularies loads the vocabularies of the indexes with segments in the background, until they reach their limit.
func (w *Indexes) LoadVocabularies() {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, c := range w.colls {
		if c.current != nil && len(c.current.state.Load().segments) > 0 {
			w.requestVocabulary(c.current)
		}
	}
}

// requestVocabulary queues a call of preloadVocabulary. If the queue is full, a later search repeats the request, or
// loads the vocabulary itself.
func (w *Indexes) requestVocabulary(x *Index) {
	trySend(w.vocabularyRequests, x)
}

// pollVocabularyRequests serves one waiting request, if there is any. Merges and rebuilds call it, because they can
// occupy the background goroutine for minutes, during which each search of a small owner would read all its texts.
func (w *Indexes) pollVocabularyRequests(ctx context.Context) {
	select {
	case x := <-w.vocabularyRequests:
		w.serveVocabularyRequest(ctx, x)
	default:
	}
}

func (w *Indexes) serveVocabularyRequest(ctx context.Context, x *Index) {
	// Pause after a failure, because each search of a small owner repeats the request. Repeated scans of a damaged
	// segment would hold up the rebuild that repairs the index.
	if x.preloadFailures.within(retryAfter) {
		return
	}
	if err := w.preloadVocabulary(ctx, x); err != nil && ctx.Err() == nil {
		x.preloadFailures.note()
		w.log.Error("can't load the words of a text index; a later search will try again", "err", err)
	}
}

// preloadVocabulary adds one segment to a vocabulary, and queues the next, so that flushes don't wait for all of them.
// It runs in the background goroutine, which alone changes the index's segments.
func (w *Indexes) preloadVocabulary(ctx context.Context, x *Index) error {
	view, err := w.db.View()
	if err != nil {
		return err
	}
	defer view.Close()
	w.mu.RLock()
	full := x.vocabulary.Load() == nil && w.vocabularyBytes() >= w.vocabularyLimit.Load()
	w.mu.RUnlock()
	if full || !slices.Contains(w.of(x.coll), x) {
		return nil
	}
	v := w.vocabularyOf(x)
	segments := x.state.Load().segments
	// Visit a segment even if a search has already loaded its words, because its word list may still have to
	// be written.
	next := slices.IndexFunc(segments, func(s *Segment) bool { return !s.preloaded || !v.hasSegments([]*Segment{s}) })
	if next < 0 {
		return nil
	}
	if err := w.backfillWordList(ctx, view, x, segments[next]); err != nil {
		return err
	}
	segments[next].preloaded = true
	if err := (&Search{r: view, x: x}).loadSegments(ctx, v, segments[next:next+1]); err != nil {
		return err
	}
	w.requestVocabulary(x)
	return nil
}

// loadSegments adds the words of the segments that the vocabulary doesn't have yet.
func (s *Search) loadSegments(ctx context.Context, v *vocabulary, segments []*Segment) error {
	select {
	case v.loading <- struct{}{}:
		defer func() { <-v.loading }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for i, segment := range segments {
		if v.hasSegments(segments[i : i+1]) {
			continue
		}
		if err := s.eachWord(ctx, segment, v.Add); err != nil {
			return err
		}
		v.markSegment(segment)
	}
	return nil
}

func (v *vocabulary) hasSegments(segments []*Segment) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return !slices.ContainsFunc(segments, func(s *Segment) bool { return !v.segments[s.Id] })
}

// missingBytes returns the size of the segments whose words the vocabulary lacks.
func (v *vocabulary) missingBytes(segments []*Segment) (sum int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, s := range segments {
		if !v.segments[s.Id] {
			sum += int64(s.Bytes)
		}
	}
	return sum
}

func (v *vocabulary) markSegment(segment *Segment) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.segments[segment.Id] = true
}

// addDelta adds the terms that a delta has got since the last call.
func (v *vocabulary) addDelta(delta *text.Delta) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.deltas[delta.First] = v.AddDelta(delta, v.deltas[delta.First])
}

// keepVocabularyOfFlush spares the next search from reading the segment that a delta has become.
func (x *Index) keepVocabularyOfFlush(delta *text.Delta, segment *Segment) {
	if v := x.vocabulary.Load(); v != nil {
		v.addDelta(delta)
		v.markSegment(segment)
	}
}

// keepVocabularyOfMerge spares the next search from reading the result of a merge.
func (x *Index) keepVocabularyOfMerge(merged []*Segment, segment *Segment) {
	if v := x.vocabulary.Load(); v != nil && v.hasSegments(merged) {
		v.markSegment(segment)
	}
}

// dropStaleVocabulary drops a vocabulary in which many words must be those of deleted snippets.
func (x *Index) dropStaleVocabulary(state *indexState) {
	const factor, least = 16, 1 << 20
	v := x.vocabulary.Load()
	if v == nil {
		return
	}
	indexBytes := 0
	for _, segment := range state.segments {
		indexBytes += int(segment.Bytes)
	}
	for _, delta := range state.deltas {
		indexBytes += delta.Bytes()
	}
	now := vocabularyBase{bytes: v.Bytes(), flushed: state.deltas[0].First, removed: x.removed.Load()}
	if v.base == nil && v.hasSegments(state.segments) {
		v.base = &now
	}
	// A word takes less than eight times as many bytes in the vocabulary as in a segment. So a vocabulary above this
	// bound consists mostly of words that the index no longer has.
	largerThanIndex := now.bytes > factor*indexBytes
	if now.bytes > least && (largerThanIndex || v.base.outgrownByTurnover(now)) {
		x.vocabulary.CompareAndSwap(v, nil)
	}
}

// outgrownByTurnover reports whether a vocabulary has doubled while new snippets have mostly replaced others. That
// happens if texts have ids or hashes, each of which is a new word.
func (base *vocabularyBase) outgrownByTurnover(now vocabularyBase) bool {
	if base == nil || now.bytes < 2*base.bytes {
		return false
	}
	return now.removed-base.removed > (now.flushed-base.flushed)/2
}

// dropIdleVocabularies drops the idle vocabularies if all together are above their limit. It visits every collection,
// so it does nothing if it has run in the same second.
func (w *Indexes) dropIdleVocabularies(now time.Time) {
	if w.vocabulariesChecked.Swap(now.Unix()) == now.Unix() {
		return
	}
	w.mu.RLock()
	defer w.mu.RUnlock()
	if w.vocabularyBytes() <= w.vocabularyLimit.Load() {
		return
	}
	for _, c := range w.colls {
		if c.current == nil {
			continue
		}
		if v := c.current.vocabulary.Load(); v != nil && v.used.Load() < now.Add(-vocabularyIdleTime).Unix() {
			c.current.vocabulary.CompareAndSwap(v, nil)
		}
	}
}

// vocabularyBytes returns the memory of all vocabularies. The caller holds w.mu.
func (w *Indexes) vocabularyBytes() (sum int64) {
	for _, c := range w.colls {
		if c.current == nil {
			continue
		}
		if v := c.current.vocabulary.Load(); v != nil {
			sum += int64(v.Bytes())
		}
	}
	return sum
}

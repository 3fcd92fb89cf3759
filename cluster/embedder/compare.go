package embedder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Several embedders may have the name and the dimension of a collection's model, and yet make different vectors: a
// fine-tuned model often keeps the name of its base. These candidates then embed one stored text, the sample, and the
// one that reproduces its vector serves the collection. Each node compares for itself, and keeps the result in memory.
//
// A candidate gets no text or query until all candidates before it have answered with another vector. Users choose an
// embedder also for where their texts may go, and an outage doesn't revoke that choice. If there is no sample, nobody
// can answer, and the first candidate with exactly the recorded name serves.

const (
	// sampleValidity is how long a node relies on a sample before it reads it again. The vectors may be replaced by
	// those of the collection's own embedder, and the collection's record doesn't always show that. The models are
	// called again only if the sample has changed.
	sampleValidity = time.Second
	// compareRetryPause is the least time until a candidate that has failed is called again.
	compareRetryPause = 3 * time.Second
	// maxCompareWait is the longest that a request waits for a comparison. It allows for one candidate that hangs.
	maxCompareWait = queryTimeout + time.Second
	// maxComparisons bounds Embedders.comparisons, because deleting a collection doesn't remove its entry.
	maxComparisons = 100_000
)

// comparison is what a node knows about the candidates of one generation of vectors.
type comparison struct {
	mu sync.Mutex
	// running is closed when the goroutine that runs compare ends. It is nil if there is none.
	running chan struct{}
	// The sample was last read at readAt, for this revision of the collection. readErr is why that failed, or nil.
	readAt   time.Time
	revision uint64
	readErr  error
	// digest identifies the sample, which isn't kept. answers has the candidates that were called for it, by name.
	digest  sampleDigest
	answers map[string]*answer
	// suspect is the candidate that was free to embed although an earlier sample had left a doubt, or "". It may have
	// made the present sample itself, so reproducing that proves nothing.
	suspect string
	// mayBeReplaced is set if all vectors may have been replaced since the last sample that could be read.
	mayBeReplaced bool
	// recorded is the name of the model that the collection has recorded for its vectors.
	recorded string
}

// answer is the outcome of a candidate's latest call for a sample.
type answer struct {
	// cosine compares the candidate's vector with the stored one, if known is true.
	cosine float64
	known  bool
	// calling is true during a call. err is the error of the last call that has failed, at failedAt.
	calling  bool
	err      error
	failedAt time.Time
}

// differs reports whether the candidate has answered, and with another vector than the stored one.
func (a *answer) differs() bool { return a.known && a.cosine < sameVectorCosine }

// choice says which embedder serves a collection.
type choice struct {
	embedder string
	// doubt is why the embedder may not have made the stored vectors, or "". Every owner may see it, so it doesn't
	// quote a model server, whose errors may quote the sample.
	doubt string
	// hold means that no text may be embedded yet, because another candidate may turn out to be the right one. If that
	// is due to a failure, err has it.
	hold bool
	err  error
	// due means that the comparison has to run, for the first time or again.
	due bool
}

// comparisonOf returns the comparison for a collection's vectors, which may not have run yet.
func (e *Embedders) comparisonOf(c *snippet.Collection) *comparison {
	e.comparisonsMu.Lock()
	defer e.comparisonsMu.Unlock()
	if k := e.comparisons[c.VectorSpace()]; k != nil {
		return k
	}
	if e.comparisons == nil || len(e.comparisons) >= maxComparisons {
		e.comparisons = map[uint32]*comparison{}
	}
	k := &comparison{}
	e.comparisons[c.VectorSpace()] = k
	return k
}

// expireComparison has the sample read again before the next vector is made or searched for.
func (e *Embedders) expireComparison(c *snippet.Collection) {
	e.comparisonsMu.Lock()
	k := e.comparisons[c.VectorSpace()]
	e.comparisonsMu.Unlock()
	if k != nil {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.readAt = time.Time{}
	}
}

// choose returns the best choice by what is known now. The candidates are in the order of preference.
func (k *comparison) choose(c *snippet.Collection, candidates []*model) choice {
	k.mu.Lock()
	defer k.mu.Unlock()
	chosen := k.judge(candidates)
	// New vectors come from the collection's own embedder, so once that is confirmed, it stays right.
	isFinal := chosen.embedder == c.Embedder && chosen.doubt == ""
	isExpired := c.Revision > k.revision || time.Since(k.readAt) > sampleValidity
	switch {
	case isFinal:
	case k.readErr != nil:
		chosen.doubt = "no stored vector could be read"
		chosen.hold = true
		chosen.err = k.readErr
		chosen.due = isExpired
	case isExpired:
		chosen.hold = true
		chosen.due = true
	}
	return chosen
}

// judge chooses by the candidates' answers. k.mu must be held.
func (k *comparison) judge(candidates []*model) choice {
	first := candidates[0].name
	if k.answers == nil {
		return choice{embedder: first, doubt: "they have not been compared yet", hold: true}
	}
	isExact := func(m *model) bool { return isExactModel(m.Model, k.recorded) }
	if k.digest == (sampleDigest{}) {
		exactOrFirst := candidates[max(0, slices.IndexFunc(candidates, isExact))]
		return choice{embedder: exactOrFirst.name, doubt: "no stored vector was found to compare them with"}
	}
	var best string // the closest candidate so far
	var bestCosine float64
	for _, m := range candidates {
		a := cmp.Or(k.answers[m.name], &answer{})
		if !a.known {
			// A candidate that is merely close may be a fine-tuned version of the silent one. The preferred candidate
			// embeds all the same once the silent one has failed, because that may be gone for good. It waits,
			// though, if only the silent one has the exact name.
			hasBetterName := isExact(m) && !isExact(candidates[0])
			return choice{
				embedder: cmp.Or(best, m.name),
				doubt:    fmt.Sprintf("%q has made no vector to compare", m.name),
				hold:     best != first || a.err == nil || hasBetterName,
				err:      a.err,
			}
		}
		// A later candidate must be closer by more than a rounding error.
		isCloser := a.cosine > bestCosine+(1-sameVectorCosine)
		if a.cosine >= sameModelCosine && isCloser {
			best = m.name
			bestCosine = a.cosine
		}
		if !a.differs() {
			break
		}
	}
	switch best {
	case "":
		return choice{embedder: first, doubt: "none of them reproduces a stored vector"}
	case k.suspect:
		return choice{embedder: best, doubt: "an earlier comparison couldn't tell which of them made the vectors"}
	}
	return choice{embedder: best}
}

// awaitComparison runs the comparison of a collection's candidates if it is due, and waits for it.
func (e *Embedders) awaitComparison(ctx context.Context, c *snippet.Collection, candidates []*model) {
	wait := maxCompareWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2) // the request needs time too
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	k := e.comparisonOf(c)
	// A second round is needed if the first one was already running, for an earlier revision.
	for range 2 {
		chosen := k.choose(c, candidates)
		if !chosen.due && !chosen.hold {
			return
		}
		if chosen.due {
			e.startComparison(c, candidates)
		}
		k.mu.Lock()
		running := k.running
		readFails := k.readErr != nil // so that a shard that hangs delays only the first requests
		k.mu.Unlock()
		if running == nil || readFails {
			return
		}
		select {
		case <-running:
		case <-ctx.Done():
			return
		}
	}
}

// startComparison runs compare in the background, unless it is running. No request's context applies to it, so it
// reads the same sample whichever owner has asked.
func (e *Embedders) startComparison(c *snippet.Collection, candidates []*model) {
	k := e.comparisonOf(c)
	k.mu.Lock()
	if k.running != nil {
		k.mu.Unlock()
		return
	}
	running := make(chan struct{})
	k.running = running
	k.mu.Unlock()
	finish := func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.running = nil
		close(running)
	}
	own := *c // the caller may change c
	started := e.spawn(func() {
		defer finish()
		e.compare(k, &own, candidates)
	})
	if !started {
		finish()
	}
}

// compare reads the sample, and calls the candidates that haven't answered for it yet. It stops at the first one that
// reproduces the vector or is silent.
func (e *Embedders) compare(k *comparison, c *snippet.Collection, candidates []*model) {
	remoteModel, _ := e.remoteModel(c)
	k.mu.Lock()
	k.recorded = cmp.Or(remoteModel, c.Model)
	k.mu.Unlock()
	sample, err := e.readSample(c)
	k.noteSample(c, candidates, sample, err)
	for _, m := range candidates {
		if sample == nil {
			break
		}
		e.ask(k, c, m, sample)
		if !k.differs(m) {
			break
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.readAt = time.Now()
	k.revision = c.Revision
}

// noteSample records the outcome of readSample. Another sample needs new answers, but inherits a doubt.
func (k *comparison) noteSample(c *snippet.Collection, candidates []*model, sample *embeddedText, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.readErr = err
	// A reembed that drops the vectors first keeps their space, and a follower may see nothing of it but the revision.
	k.mayBeReplaced = k.mayBeReplaced || k.readAt.IsZero() || c.Revision > k.revision
	if err != nil {
		return
	}
	digest := digestOf(sample)
	isNew := k.answers == nil || digest != k.digest
	switch last := k.judge(candidates); {
	case sample == nil || k.mayBeReplaced:
		k.suspect = ""
	case isNew && k.digest != (sampleDigest{}) && last.doubt != "" && !last.hold:
		k.suspect = last.embedder
	}
	k.mayBeReplaced = false
	if isNew {
		k.digest = digest
		k.answers = map[string]*answer{}
	}
}

// differs is answer.differs for a candidate that has been asked.
func (k *comparison) differs(m *model) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.answers[m.name].differs()
}

// ask has a candidate embed the sample, unless it has done so. It waits only for the first call, and only for
// queryTimeout. The call itself goes on, because the server may be loading its model.
func (e *Embedders) ask(k *comparison, c *snippet.Collection, m *model, sample *embeddedText) {
	k.mu.Lock()
	a, calledBefore := k.answers[m.name]
	if !calledBefore {
		a = &answer{}
		k.answers[m.name] = a
	}
	mustCall := !a.known && !a.calling && time.Since(a.failedAt) > compareRetryPause
	a.calling = a.calling || mustCall
	k.mu.Unlock()
	if !mustCall {
		return
	}
	ended, end := context.WithCancel(e.ctx)
	e.spawn(func() {
		defer end()
		cosine, err := e.cosineOf(c, m, sample)
		k.record(a, cosine, err)
	})
	if !calledBefore {
		contract.Pause(ended, queryTimeout)
	}
}

// record notes the end of a call.
func (k *comparison) record(a *answer, cosine float64, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil {
		*a = answer{err: err, failedAt: time.Now()}
		return
	}
	*a = answer{cosine: cosine, known: true}
}

// cosineOf embeds the sample as the leader would, and compares the result with the stored vector. Unlike Similarities,
// it doesn't also try the text without its prefix, because two candidates may differ in nothing else.
func (e *Embedders) cosineOf(c *snippet.Collection, candidate *model, sample *embeddedText) (float64, error) {
	ctx, cancel := context.WithTimeout(e.ctx, warmUpTimeout)
	defer cancel()
	m, err := e.forCollection(ctx, servedBy(c, candidate.name))
	if err != nil {
		return 0, err
	}
	// The slots keep many collections from flooding the server.
	if m.expressSlots.Acquire(ctx, "", 1) != nil {
		return 0, errors.New("it is busy")
	}
	defer m.expressSlots.Release("", 1)
	if err := m.batches.openError(); err != nil {
		return 0, err
	}
	text := snippet.NumberedText{Title: sample.title, Content: sample.content}
	input := cut(m.inputs([]snippet.NumberedText{text})[0].Content, m.MaxBytes)
	made, err := m.batch(ctx, bert.Foreground, []string{input})
	// The leader has truncated a refused text by halves too.
	for isRefused(err) && len(input) > minTruncatedBytes {
		input = cut(input, len(input)/2)
		made, err = m.batch(ctx, bert.Foreground, []string{input})
	}
	if err != nil || len(made[0]) != len(sample.vector) {
		return 0, err
	}
	return made[0].Cosine(sample.vector), nil
}

// doubtWarning returns a warning if it isn't certain which embedder has made a collection's vectors, or "". c names the
// embedder that has made a query's vector.
func (e *Embedders) doubtWarning(c *snippet.Collection) string {
	candidates := e.candidates(c)
	if !needComparison(c, candidates) {
		return ""
	}
	chosen := e.comparisonOf(c).choose(c, candidates)
	if chosen.embedder != c.Embedder { // the comparison has ended during the search
		chosen.doubt = fmt.Sprintf("%q is closer to them", chosen.embedder)
	}
	if chosen.doubt == "" {
		return ""
	}
	var names []string
	for _, m := range candidates {
		names = append(names, m.name)
	}
	slices.Sort(names)
	return fmt.Sprintf("the hits may be wrong, because the embedder %q may not have made the stored vectors: the "+
		"embedders %q all have the name of their model, and %s; if this lasts, restore the model that made them, or "+
		"POST …/reembed, or snipctl collection reembed", c.Embedder, names, chosen.doubt)
}

package embedder

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// maxRetryGroups bounds an owner's retry queue in a collection. While the queue is full, the owner's other texts
	// there wait.
	maxRetryGroups = 1000
	// maxRefusals and maxFailures are how often a single text may be refused, or fail in another way, before it is
	// truncated or given up. maxFailures is higher because a healthy server also fails now and then.
	maxRefusals, maxFailures = 2, 7
	// singleRetryPause is the base of the exponential backoff for a text that has failed in a call of its own.
	singleRetryPause = 125 * time.Millisecond
	// minTruncatedBytes is the length below which a text is not truncated further. A token has at least one byte, and
	// every model accepts that many tokens.
	minTruncatedBytes = 256
	// A text that was given up is tried again after firstRevisit, and then after pauses that grow fourfold, up to
	// longestRevisit. The server may have had a passing fault, or may have been given a higher limit.
	firstRevisit, longestRevisit = 5 * time.Second, 6 * time.Hour
	// revisitsBeforeTruncation is how many revisits a text must fail whole, unless the server says that it is too long.
	// A truncated text is never embedded again, so a passing fault must not cause that.
	revisitsBeforeTruncation = 2
	// maxGivenUp bounds the texts that wait for a revisit. Further ones wait for the next term.
	maxGivenUp = 50_000
)

// group identifies the texts of one call to the model. It holds only their snippet numbers. The texts are read from
// the state right before each call, so a text that was deleted meanwhile is never sent.
type group struct {
	numbers []uint64
	cursor  *scanCursor
	// owner is charged for the call in the fair queue. Other owners' texts may fill the rest of the batch.
	owner fair.Owner
	// The other fields are for retries.

	due   time.Time // not to be sent before
	fails int       // failures that were not the server's fault
	// successes is model.successes at the time of the last failure.
	successes uint64
	// limitedAt is when a call for the group first got status 429; zero if none did.
	limitedAt time.Time
	// slow means that the last call timed out.
	slow bool
	// bytes is the length to which the text is shortened; 0 for the model's limit.
	bytes int
	// givenUp is how often the text was given up. Such a group has one text.
	givenUp int
}

// retryLater queues groups for another call.
func (t *term) retryLater(groups ...group) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.retries = append(t.retries, groups...)
}

// read returns those texts of a group that still need a vector.
func (g *group) read(ctx context.Context, state State) (texts []snippet.NumberedText, err error) {
	for i := 0; i < len(g.numbers); {
		// Each run of consecutive numbers takes one read.
		from := g.numbers[i]
		to := from
		for i < len(g.numbers) && g.numbers[i] == to {
			to++
			i++
		}
		found, err := g.cursor.read(ctx, state, span{from, to})
		if err != nil {
			return nil, err
		}
		texts = append(texts, found...)
	}
	return texts, nil
}

// failed handles a call that returned no vectors. If the server is at fault, the group is retried as it is. If the
// texts are, the batch is bisected until the bad text is alone.
func (t *term) failed(b *batch, err error) {
	m := b.model
	g := b.group
	refused := isRefused(err)
	slow := isSlow(err)
	successes := m.successes.Load()
	othersSucceeded := successes != g.successes // since the group's last failure
	g.successes = successes
	g.slow = slow
	switch {
	case isLimited(err):
		t.rateLimited(b, g)
		return
	case slow && len(b.texts) > 1:
		t.retryLater(b.split(slow)...) // to get below the timeout
		return
	case g.fails == 0 && !refused:
		// Even a healthy server fails now and then, so the first failure casts no suspicion on the texts.
		g.fails = 1
		t.retryLater(g)
		return
	case refused && !m.probeAfterRefusal(t.ctx, len(b.texts)), !refused && !othersSucceeded && !m.probe(t.ctx):
		// Harmless texts fail too, so the server is broken, or the request is wrong.
		t.retryLater(g)
		return
	}
	// The server works for other texts, so one of these is at fault.
	m.batches.ignoreFailure(err)
	if len(b.texts) > 1 {
		t.retryLater(b.split(slow)...)
		return
	}
	t.singleFailed(b, g, err, refused || slow)
}

// rateLimited handles a call that got status 429. Rate limits are per minute, so a batch that is still refused after
// a whole minute may be above the limit by itself, and is halved.
func (t *term) rateLimited(b *batch, g group) {
	if g.limitedAt.IsZero() {
		g.limitedAt = time.Now()
	}
	if time.Since(g.limitedAt) > longestLimited && len(b.texts) > 1 {
		t.retryLater(b.split(false)...)
		return
	}
	t.retryLater(g)
}

// singleFailed handles a text that has failed in a call of its own while the server was healthy: it is retried, then
// truncated by halves if it is too long, and finally given up. sure means that the text was refused or timed out, so
// fewer retries are needed.
func (t *term) singleFailed(b *batch, g group, err error, sure bool) {
	attempts := maxFailures
	hasUsedUpAttempts := g.bytes > 0 || g.givenUp > 0 // at its full length
	if sure || hasUsedUpAttempts {
		attempts = maxRefusals
	}
	length := min(len(b.texts[0].Content), cmp.Or(g.bytes, b.MaxBytes))
	canBeTruncated := length > minTruncatedBytes
	hasWaited := g.givenUp >= revisitsBeforeTruncation
	isLastChance := canBeTruncated && g.bytes == 0 && hasWaited
	if isLastChance && isRefused(err) { // a server that refuses calls at random must not pass for one with a limit
		attempts = maxFailures
	}
	g.fails++
	switch {
	case g.fails < attempts:
		if !sure { // the cause may be a passing fault of the server, so back off
			g.due = time.Now().Add(singleRetryPause << g.fails)
		}
	case canBeTruncated && (isTooLong(err) || hasWaited && !isBusy(err)):
		// Not every server says that a text is too long. But a busy one fails long texts first, for any time.
		g.bytes = length / 2
		g.fails = 0
	default:
		t.giveUp(b, err, canBeTruncated && !hasWaited)
		return
	}
	t.retryLater(g)
}

// giveUp leaves a text without a vector, or with its outdated one, for now. canBeTruncated means that a revisit may
// try its beginning.
func (t *term) giveUp(b *batch, err error, canBeTruncated bool) {
	if b.coll.IsWaiting() && !canBeTruncated {
		// The stored refusal lets the switch go on, and the text is tried again after it.
		defer t.recordRefused(b.coll, numbersOf(b.texts))
	} else {
		defer t.revisitLater(b.group)
	}
	if b.group.givenUp > 0 {
		return // it has been counted and logged
	}
	document := b.texts[0].Document
	var first bool
	t.met.text(b.name, "refused", 1)
	t.note(b.coll.VectorSpace(), func(p *progress) {
		first = p.Error == ""
		p.Refused++
		p.Error = fmt.Sprintf("the embedder %q can't embed a snippet of document %s: %v",
			b.name, snippet.QuoteDocument(document), err)
	})
	if first {
		outcome := "gets no vector, because the model fails for its text"
		if b.group.cursor.replaces {
			outcome = "keeps the vector of its decomposed text"
		}
		t.log.Warn("a snippet "+outcome+"; more of them are only counted",
			"embedder", b.name, "collection", b.coll.Name, "document", snippet.DocumentID(document), "error", err)
	}
}

// revisitLater schedules another attempt for a text that was given up.
func (t *term) revisitLater(g group) {
	pause := min(firstRevisit<<min(2*g.givenUp, 16), longestRevisit)
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.givenUp) == 0 {
		time.AfterFunc(firstRevisit, t.revisit)
	}
	if len(t.givenUp) < maxGivenUp {
		t.givenUp = append(t.givenUp, group{
			numbers: g.numbers, cursor: g.cursor, owner: g.owner, slow: g.slow,
			due: time.Now().Add(pause), givenUp: g.givenUp + 1,
		})
	}
}

// revisit moves the texts that are due from t.givenUp to the retry queues. They can't wait in those queues,
// where they would hold up their owners' other texts. For the same reason, it moves only some at a time.
func (t *term) revisit() {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.givenUp = slices.DeleteFunc(t.givenUp, func(g group) bool {
		moves := !g.due.After(now) && len(t.retries) < maxRetryGroups/2
		if moves {
			t.retries = append(t.retries, g)
			t.pollAgain()
		}
		return moves
	})
	if len(t.givenUp) > 0 && t.ctx.Err() == nil {
		time.AfterFunc(firstRevisit, t.revisit)
	}
}

// only returns a copy of the batch with just one of its texts.
func (b *batch) only(number uint64) *batch {
	one := *b
	i := slices.IndexFunc(b.texts, func(text snippet.NumberedText) bool { return text.Number == number })
	one.texts = b.texts[i : i+1]
	one.group.numbers = []uint64{number}
	one.group.owner = ownerOf(b.coll, &b.texts[i]) // the text may have filled up another owner's batch
	return &one
}

// split divides a batch to isolate a text that fails. If it has several owners, each gets a group, so that an owner's
// bad texts take only its own turns. Otherwise it is halved. Texts of similar length then stay together, because the
// usual reason is that some are too long.
func (b *batch) split(slow bool) (groups []group) {
	for i := range b.texts {
		owner := ownerOf(b.coll, &b.texts[i])
		if i == 0 || groups[len(groups)-1].owner != owner { // an owner's texts are adjacent
			groups = append(groups, group{cursor: b.group.cursor, owner: owner, slow: slow})
		}
		g := &groups[len(groups)-1]
		g.numbers = append(g.numbers, b.texts[i].Number)
	}
	if len(groups) > 1 {
		return groups
	}
	slices.SortStableFunc(b.texts, func(x, y snippet.NumberedText) int {
		return cmp.Compare(len(x.Content), len(y.Content))
	})
	half := len(b.texts) / 2
	shorter := groups[0]
	shorter.numbers = numbersOf(b.texts[:half])
	longer := groups[0]
	longer.numbers = numbersOf(b.texts[half:])
	return []group{shorter, longer}
}

func numbersOf(texts []snippet.NumberedText) []uint64 {
	numbers := make([]uint64, len(texts))
	for i := range texts {
		numbers[i] = texts[i].Number
	}
	return numbers
}

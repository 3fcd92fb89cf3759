package embedder

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/cluster/embedder/internal/callqueue"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/cluster/jsontype"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// numberBytes is an upper bound for a number in a response.
	numberBytes = 32
	// usualDimensions is the longest vector of common models. Longer responses than
	// expected are read up to this length, to report the wrong length.
	usualDimensions = 4096
	// bytesPerToken is an estimate for English. The tokenizer of a model server is unknown.
	bytesPerToken = 4
	// probeText is a text that every working model embeds.
	probeText = "text"
	// Batches that a server's refusals have shrunk may grow again after sizeCheckPause, or after sizeCheckCalls calls.
	sizeCheckPause = 10 * time.Second
	sizeCheckCalls = 32
)

// model calls one embedder.
type model struct {
	Options
	*calls
	// former is the model with formerOptions, if it has any.
	former *model

	mu    sync.Mutex
	cache map[string]snippet.Vector // by the text of a search
	// cacheRevision is the highest revision among the collections searched with this model: see expireCache.
	cacheRevision uint64
	stored        storedCache
}

// calls limits and counts the calls of an embedder, with whichever options they are made.
type calls struct {
	name   string
	client *http.Client
	met    *metrics
	// Queries have their own circuit breaker, because a server that is busy with a long batch answers them late but is
	// not down. A single failure trips it, so a query reports one only if the server seems to be down.
	batches, queries *breaker
	// health detects an outage of the model server from the outcomes of all calls.
	health health
	// queryQueue is where queries wait for their turn.
	queryQueue *callqueue.Queue
	// The slots limit the batches of each lane that are being embedded or stored. For a server they are the same. In
	// the process, an express batch doesn't wait for others, which may be getting little CPU time.
	bulkSlots, expressSlots *fair.Semaphore
	// busyBulk and busyExpress count each lane's batches in memory, including those that wait for a slot.
	busyBulk, busyExpress atomic.Int64
	// ownBytes counts the bytes of the batches that this node has embedded as the leader.
	ownBytes atomic.Int64
	// slow is true while a batch that has timed out before is running. Only one such batch runs at a time, which
	// leaves the other slots to other texts.
	slow atomic.Bool
	// maxTexts is how many texts a call may have: Options.Batch, or fewer once the server has refused that many.
	maxTexts atomic.Int64
	// sizeCheck says when growBatches next tries a larger size. It is nil if batches have their full size, or while
	// growBatches runs.
	sizeCheck atomic.Pointer[sizeCheck]
	// successes counts the calls for batches that returned vectors, and answered those for queries.
	successes, answered atomic.Uint64
	// warmingUp is true while the call for a query goes on although its search has stopped waiting.
	warmingUp atomic.Bool
}

func newModel(name string, o Options, met *metrics) *model {
	slots := fair.Limits{Capacity: int64(o.Concurrency)}
	m := &model{Options: o, cache: map[string]snippet.Vector{}}
	m.calls = &calls{
		name: name, met: met,
		batches: newBreaker(o.Concurrency), queries: newBreaker(0), bulkSlots: fair.NewSemaphore(slots),
		client: newClient(o.Concurrency + 2), queryQueue: newQueryQueue(o),
	}
	m.maxTexts.Store(int64(o.Batch))
	m.expressSlots = m.bulkSlots
	if o.local != nil {
		m.expressSlots = fair.NewSemaphore(slots)
	}
	m.linkFormer()
	return m
}

// linkFormer makes a model for each entry in the chain of formerOptions.
func (m *model) linkFormer() {
	for ; m.formerOptions != nil; m = m.former {
		m.former = &model{Options: *m.formerOptions, calls: m.calls, cache: map[string]snippet.Vector{}}
		m.former.BaselineCosine = m.BaselineCosine
	}
}

// oldest returns the model with the settings of the releases that recorded none.
func (m *model) oldest() *model {
	for m.former != nil {
		m = m.former
	}
	return m
}

type embeddingsRequest struct {
	Model      string   `json:"model"`
	Input      []string `json:"input"`
	Dimensions int      `json:"dimensions,omitempty"`
}

type embeddingsResponse struct {
	Data []struct {
		Index     *int            `json:"index"`
		Embedding jsontype.Floats `json:"embedding"`
	} `json:"data"`
}

// call sends one request. The priority bert.Interactive marks it as the query of a search.
func (m *model) call(ctx context.Context, priority bert.Priority, timeout time.Duration, texts []string) (
	vectors []snippet.Vector, err error,
) {
	start, kind := time.Now(), kindBatch
	if priority == bert.Interactive {
		kind = kindQuery
	}
	defer func() { m.met.call(m.name, kind, err, time.Since(start)) }()
	if m.local != nil {
		return m.embedLocally(ctx, priority, timeout, texts)
	}
	defer func() { m.recordHealth(ctx, start, texts, err) }()
	in := embeddingsRequest{Model: m.Model, Input: texts}
	if m.SendDimensions {
		in.Dimensions = m.Dimensions
	}
	limit := len(texts)*max(m.Dimensions, usualDimensions)*numberBytes + 64<<10
	content, err := m.endpoint().post(ctx, timeout, in, limit)
	if err != nil {
		return nil, err
	}
	return m.parse(content, len(texts))
}

func (m *model) endpoint() endpoint { return endpoint{m.client, m.URL, m.Key, m.KeyHeader} }

// errNoVector is the error of a text for which the model gave only zeros.
var errNoVector = &callError{text: "it gave a vector of zeros"}

// parse returns the vectors in the order of the texts, with nil for a vector of all zeros. If every vector is all
// zeros, the error is errNoVector.
func (m *model) parse(content []byte, texts int) ([]snippet.Vector, error) {
	var out embeddingsResponse
	if err := json.Unmarshal(content, &out); err != nil {
		return nil, m.endpoint().unusable("its answer is not the JSON of an embeddings server", content)
	}
	if len(out.Data) != texts {
		return nil, m.endpoint().unusable(fmt.Sprintf("it gave %d vectors for %d texts", len(out.Data), texts), content)
	}
	vectors, seen, usable := make([]snippet.Vector, texts), make([]bool, texts), false
	for i, one := range out.Data {
		at := i
		if one.Index != nil {
			at = *one.Index
		}
		if at < 0 || at >= texts || seen[at] {
			return nil, &callError{text: "the indexes of its vectors are not those of the texts"}
		}
		seen[at] = true
		if len(one.Embedding) != m.Dimensions {
			return nil, m.wrongLength(len(one.Embedding))
		}
		if v := snippet.VectorOf(one.Embedding); v.Validate() == nil {
			vectors[at] = v
			usable = true
		}
	}
	if !usable {
		return nil, errNoVector
	}
	return vectors, nil
}

// wrongLength says what to do about vectors of another length than the configuration's.
func (m *model) wrongLength(length int) error {
	text := fmt.Sprintf("its vectors have %d dimensions, the configuration says dimensions: %d", length, m.Dimensions)
	if length > m.Dimensions && !m.SendDimensions {
		text += "; if the server shortens them by OpenAI's field dimensions, set send_dimensions: true"
	}
	return &callError{text: text}
}

// inputs turns texts into the model's input, in place: the prefix, then the title and the text, both composed.
func (m *model) inputs(texts []snippet.NumberedText) []snippet.NumberedText {
	var title, short string // consecutive texts often have the same title
	for i := range texts {
		t := &texts[i]
		if t.Title != title {
			title = t.Title
			short = m.shortTitle(compose(title))
		}
		t.Content = compose(t.Content)
		if short != "" {
			t.Content = short + "\n" + t.Content
		}
		t.Content = m.DocumentPrefix + t.Content
	}
	return texts
}

// shortTitle cuts a title so that a third of the model's input is left for the text. A title that filled the input
// would give all snippets of its document the same vector.
func (m *model) shortTitle(title string) string {
	title = cut(title, m.MaxBytes*2/3)
	room := m.MaxTokens - m.MaxTokens/3
	if m.local == nil && room > 0 {
		return cut(title, room*bytesPerToken)
	}
	for m.local != nil && title != "" {
		tokens := m.local.CountTokens(m.DocumentPrefix + title)
		if tokens <= room {
			break
		}
		title = cut(title, len(title)*room/tokens)
	}
	return title
}

// batch embeds texts, and reports the outcome to the circuit breaker. The caller has checked that it is closed.
func (m *model) batch(ctx context.Context, priority bert.Priority, texts []string) ([]snippet.Vector, error) {
	vectors, err := m.call(ctx, priority, m.Timeout, texts)
	switch {
	case err == nil:
		m.successes.Add(1)
		m.batches.succeeded()
	case ctx.Err() == nil && !isRefused(err):
		m.batches.failed(err)
	}
	return vectors, err
}

// probe embeds a harmless text, and reports whether the server works at all.
func (m *model) probe(ctx context.Context) bool {
	if m.batches.openError() != nil {
		return false
	}
	_, err := m.batch(ctx, bert.Background, []string{probeText})
	if isRefused(err) {
		m.batches.failed(err) // the request itself is wrong, such as the name of the model
	}
	return err == nil
}

// probeAfterRefusal is probe for a refused batch of so many texts. Servers have no common way of stating their limit of
// texts in a call, so it first sends as many harmless texts. If only their number is at fault, later calls have half.
func (m *model) probeAfterRefusal(ctx context.Context, texts int) bool {
	if texts == 1 || texts > m.batchSize() || m.batches.openError() != nil {
		return m.probe(ctx)
	}
	_, err := m.batch(ctx, bert.Background, slices.Repeat([]string{probeText}, texts))
	if !isRefused(err) {
		return err == nil
	}
	works := m.probe(ctx)
	if works {
		m.maxTexts.Store(int64(min(texts/2, m.batchSize())))
		m.scheduleSizeCheck()
	}
	return works
}

// sizeCheck is due at a time, or at a value of calls.successes, whichever comes first.
type sizeCheck struct {
	at        time.Time
	successes uint64
}

func (m *model) scheduleSizeCheck() {
	m.sizeCheck.Store(&sizeCheck{time.Now().Add(sizeCheckPause), m.successes.Load() + sizeCheckCalls})
}

// growBatches undoes probeAfterRefusal, because the refusals may have been a passing fault of the server. If a check is
// due, it doubles the size for as long as the server takes so many harmless texts. So a real limit fails no batch.
func (m *model) growBatches(ctx context.Context) {
	check := m.sizeCheck.Load()
	isDue := check != nil && (time.Now().After(check.at) || m.successes.Load() >= check.successes)
	if !isDue || !m.sizeCheck.CompareAndSwap(check, nil) {
		return
	}
	for m.batchSize() < m.Batch {
		size := min(2*m.batchSize(), m.Batch)
		if _, err := m.batch(ctx, bert.Background, slices.Repeat([]string{probeText}, size)); err != nil {
			m.scheduleSizeCheck()
			return
		}
		m.maxTexts.Store(int64(size))
	}
}

func (m *model) batchSize() int { return int(m.maxTexts.Load()) }

// cut truncates a text to at most limit bytes, between characters.
func cut(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	for limit > 0 && !utf8.RuneStart(text[limit]) {
		limit--
	}
	return text[:limit]
}

package embedder

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// queryTimeout limits how long a search waits for its vector. After that it
	// matches words only.
	queryTimeout = 2 * time.Second
	// cacheBytes limits the cached vectors of searches, per model.
	cacheBytes = 4 << 20
	// numberBytes is an upper bound for a number in a response.
	numberBytes = 32
	// usualDimensions is the longest vector of common models. Longer responses than
	// expected are read up to this length, to report the wrong length.
	usualDimensions = 4096
	// messageBytes limits how much of a server's error message is shown.
	messageBytes = 200
)

// model calls one embedder.
type model struct {
	Options
	name   string
	client *http.Client
	met    *metrics
	// Searches have a gate of their own: a server that is busy with a long batch answers them late,
	// but is not down. They retry by themselves, so one failure closes it.
	batches, queries *gate
	// slots limits the batches that are being embedded or stored.
	slots chan struct{}
	// busy also counts the batches that wait for a slot.
	busy atomic.Int64
	// slow is true while a batch that has timed out before is running. Only one such batch runs at a time, which
	// leaves the other slots to other texts.
	slow atomic.Bool
	// successes counts the calls for batches that returned vectors.
	successes atomic.Uint64

	mu    sync.Mutex
	cache map[string]snippet.Vector // by the text of a search
}

func newModel(name string, o Options, met *metrics) *model {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConnsPerHost = o.Concurrency + 2
	return &model{
		Options: o, name: name, met: met, cache: map[string]snippet.Vector{},
		batches: newGate(o.Concurrency), queries: newGate(0), slots: make(chan struct{}, o.Concurrency),
		client: &http.Client{
			Transport: transport,
			// A key must not follow a redirect.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}
}

// callError is why a call failed. It contains no key and no URL.
type callError struct {
	text string
	// refused means that the server rejected the input.
	refused bool
	// slow means that the call timed out.
	slow bool
	// limited means that the server has rate-limited the call. after is how long the server asks to be left alone; 0
	// if it doesn't say.
	limited bool
	after   time.Duration
}

func (e *callError) Error() string { return e.text }

func isRefused(err error) bool {
	var e *callError
	return errors.As(err, &e) && e.refused
}

func isLimited(err error) bool {
	var e *callError
	return errors.As(err, &e) && e.limited
}

func isSlow(err error) bool {
	var e *callError
	return errors.As(err, &e) && e.slow
}

type embeddingsRequest struct {
	Model      string   `json:"model"`
	Input      []string `json:"input"`
	Dimensions int      `json:"dimensions,omitempty"`
}

type embeddingsResponse struct {
	Data []struct {
		Index     *int        `json:"index"`
		Embedding wire.Floats `json:"embedding"`
	} `json:"data"`
}

// call sends one request.
func (m *model) call(ctx context.Context, kind string, timeout time.Duration, texts []string) (
	vectors []snippet.Vector, err error,
) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	start := time.Now()
	defer func() { m.met.call(m.name, kind, err, time.Since(start)) }()
	in := embeddingsRequest{Model: m.Model, Input: texts}
	if m.SendDimensions {
		in.Dimensions = m.Dimensions
	}
	body, err := json.Marshal(in)
	if err != nil {
		return nil, &callError{text: "the texts can't be sent", refused: true}
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, m.URL, bytes.NewReader(body))
	if err != nil {
		return nil, &callError{text: "its url is invalid"}
	}
	request.Header.Set("Content-Type", "application/json")
	if m.Key != "" {
		request.Header.Set("Authorization", "Bearer "+m.Key)
	}
	response, err := m.client.Do(request)
	if err != nil {
		return nil, m.unreachable(ctx, timeout, err)
	}
	defer response.Body.Close()
	limit := len(texts)*max(m.Dimensions, usualDimensions)*numberBytes + 64<<10
	content, err := io.ReadAll(io.LimitReader(response.Body, int64(limit)))
	if err != nil {
		return nil, m.unreachable(ctx, timeout, err)
	}
	if response.StatusCode != http.StatusOK {
		return nil, m.failure(response, content)
	}
	return m.parse(content, len(texts))
}

// unreachable explains why there was no response.
func (m *model) unreachable(ctx context.Context, timeout time.Duration, err error) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return &callError{text: fmt.Sprintf("it did not answer within %v", timeout), slow: true}
	}
	var outer *url.Error
	if errors.As(err, &outer) {
		err = outer.Err // without the URL
	}
	return &callError{text: "it can't be reached: " + err.Error()}
}

// tooLong matches what servers say about a text that is too long for them, also with status 500.
var tooLong = regexp.MustCompile(`(?i)too (long|large)|exceed|maximum context`)

// failure explains a response with another status than 200.
func (m *model) failure(response *http.Response, content []byte) error {
	e := &callError{text: fmt.Sprintf("it answers with status %d", response.StatusCode)}
	message := explanation(content)
	switch response.StatusCode {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		e.refused = true
	case http.StatusInternalServerError:
		e.refused = tooLong.MatchString(message)
	case http.StatusTooManyRequests:
		e.limited = true
	}
	e.after = retryAfter(response.Header, e.limited)
	if response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden {
		e.text += ": check the key" // its own words may repeat the key
		return e
	}
	if message != "" && (m.Key == "" || !strings.Contains(message, m.Key)) {
		e.text += ": " + cut(message, messageBytes)
	}
	return e
}

// explanation finds the message in an error of OpenAI, TEI, Ollama or vLLM.
func explanation(content []byte) string {
	var body struct {
		Error   json.RawMessage `json:"error"`
		Message string          `json:"message"`
	}
	if json.Unmarshal(content, &body) != nil {
		return ""
	}
	if len(body.Error) == 0 {
		return body.Message
	}
	var inner struct {
		Message string `json:"message"`
	}
	if json.Unmarshal(body.Error, &inner) != nil {
		_ = json.Unmarshal(body.Error, &inner.Message)
	}
	return inner.Message
}

// retryAfter returns how long the server asks to be left alone. Some providers send no Retry-After with a 429, only
// the reset time of each of their limits. They don't say which limit was hit, so the longest time counts.
func retryAfter(header http.Header, limited bool) time.Duration {
	if after := duration(header.Get("Retry-After-Ms"), time.Millisecond); after > 0 {
		return after
	}
	text := header.Get("Retry-After")
	if after := duration(text, time.Second); after > 0 {
		return after
	}
	if at, err := http.ParseTime(text); err == nil {
		return max(time.Until(at), 0)
	}
	var longest time.Duration
	for name, values := range header {
		if limited && strings.HasPrefix(name, "X-Ratelimit-Reset-") {
			longest = max(longest, duration(values[0], time.Second))
		}
	}
	return min(longest, longestLimited)
}

// duration parses a number of units, or a text such as 6m0s. It returns 0 for anything else.
func duration(text string, unit time.Duration) time.Duration {
	if n, err := strconv.ParseFloat(text, 64); err == nil && n > 0 {
		return time.Duration(min(n, float64(longestAfter/unit)) * float64(unit))
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return 0
	}
	return max(d, 0)
}

// errNoVector is the error of a text for which the model gave only zeros.
var errNoVector = &callError{text: "it gave a vector of zeros"}

// parse returns the vectors in the order of the texts, with nil for a vector of all zeros. If every vector is all
// zeros, the error is errNoVector.
func (m *model) parse(content []byte, texts int) ([]snippet.Vector, error) {
	var out embeddingsResponse
	if err := json.Unmarshal(content, &out); err != nil {
		return nil, &callError{text: "its answer is not the JSON of an embeddings server"}
	}
	if len(out.Data) != texts {
		return nil, &callError{text: fmt.Sprintf("it gave %d vectors for %d texts", len(out.Data), texts)}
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
		text += "; if the model can shorten them, set send_dimensions: true"
	}
	return &callError{text: text}
}

// inputs turns texts into the model's input, in place: the prefix, the document's title, and the text.
func (m *model) inputs(texts []snippet.NumberedText) []snippet.NumberedText {
	for i := range texts {
		t := &texts[i]
		if t.Title != "" {
			t.Content = t.Title + "\n" + t.Content
		}
		t.Content = m.DocumentPrefix + t.Content
	}
	return texts
}

// batch embeds texts, and reports the outcome to the circuit breaker. The caller has checked that the gate is open.
func (m *model) batch(ctx context.Context, texts []string) ([]snippet.Vector, error) {
	vectors, err := m.call(ctx, kindBatch, m.Timeout, texts)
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
	if m.batches.closed() != nil {
		return false
	}
	_, err := m.batch(ctx, []string{"text"})
	if isRefused(err) {
		m.batches.failed(err) // the request itself is wrong, such as the name of the model
	}
	return err == nil
}

// query embeds the text of a search.
func (m *model) query(ctx context.Context, text string) (snippet.Vector, error) {
	text = cut(m.QueryPrefix+text, m.MaxBytes)
	m.mu.Lock()
	v := m.cache[text]
	m.mu.Unlock()
	if v != nil {
		return v, nil
	}
	if err := m.queries.closed(); err != nil {
		return nil, err
	}
	short, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	sent := text
	vectors, err := m.call(short, kindQuery, queryTimeout, []string{sent})
	for isRefused(err) && len(sent) > minTruncatedBytes {
		sent = cut(sent, len(sent)/2)
		vectors, err = m.call(short, kindQuery, queryTimeout, []string{sent})
	}
	var e *callError
	if errors.As(err, &e) && !e.refused && !e.limited && e.after == 0 && short.Err() == nil {
		vectors, err = m.call(short, kindQuery, queryTimeout, []string{sent})
	}
	switch {
	case err == nil:
		m.queries.succeeded()
	case ctx.Err() != nil, isRefused(err), err == errNoVector:
		return nil, err // says nothing about the server
	default:
		m.queries.failed(err)
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.cache)*(4*m.Dimensions+len(text)) > cacheBytes {
		clear(m.cache)
	}
	m.cache[text] = vectors[0]
	return vectors[0], nil
}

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

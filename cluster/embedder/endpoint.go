package embedder

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// messageBytes limits how much of a server's error message is shown.
const messageBytes = 200

// endpoint is the HTTP API of a model server. key and keyHeader are as in Options.
type endpoint struct {
	client              *http.Client
	url, key, keyHeader string
}

func newClient(idleConnections int) *http.Client {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConnsPerHost = idleConnections
	return &http.Client{
		Transport: transport,
		// A key must not follow a redirect.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// callError is why a call failed. It contains no key and no URL.
type callError struct {
	text string
	// refused means that the server rejected the input.
	refused bool
	// tooLong means that the server has given the input's length as its reason for that.
	tooLong bool
	// busy means that the server has blamed its load or its resources.
	busy bool
	// wantsTexts means that the server has refused the request for lack of the field "texts", as TEI does.
	wantsTexts bool
	// unavailable means that the server can't be reached, or has a fault of its own.
	unavailable bool
	// denied means that the server rejects the key, doesn't have the model, or wants to be paid. Waiting rarely helps.
	denied bool
	// slow means that the call timed out.
	slow bool
	// limited means that the account has reached a limit, which calls for a long pause: its rate limit, or with denied
	// its credit. after is how long the server asks to be left alone; 0 if it doesn't say.
	limited bool
	after   time.Duration
}

func (e *callError) Error() string { return e.text }

func isRefused(err error) bool {
	var e *callError
	return errors.As(err, &e) && e.refused
}

func isTooLong(err error) bool {
	var e *callError
	return errors.As(err, &e) && e.tooLong
}

func isBusy(err error) bool {
	var e *callError
	return errors.As(err, &e) && (e.busy || e.slow)
}

func wantsTexts(err error) bool {
	var e *callError
	return errors.As(err, &e) && e.wantsTexts
}

// isLimited reports whether a call has met a rate limit, which passes by itself.
func isLimited(err error) bool {
	var e *callError
	return errors.As(err, &e) && e.limited && !e.denied
}

func isSlow(err error) bool {
	var e *callError
	return errors.As(err, &e) && e.slow
}

// post sends a request as JSON, and returns up to limit bytes of the response. The error is a *callError.
func (p endpoint) post(ctx context.Context, timeout time.Duration, in any, limit int) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errCallTimeout)
	defer cancel()
	body, err := json.Marshal(in)
	if err != nil {
		return nil, &callError{text: "the texts can't be sent", refused: true}
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, p.url, bytes.NewReader(body))
	if err != nil {
		return nil, &callError{text: "its url is invalid"}
	}
	request.Header.Set("Content-Type", "application/json")
	switch {
	case p.key == "":
	case p.keyHeader == "" || strings.EqualFold(p.keyHeader, "Authorization"):
		request.Header.Set("Authorization", "Bearer "+p.key)
	default:
		request.Header.Set(p.keyHeader, p.key)
	}
	response, err := p.client.Do(request)
	if err != nil {
		return nil, unreachable(ctx, timeout, err)
	}
	defer response.Body.Close()
	content, err := io.ReadAll(io.LimitReader(response.Body, int64(limit)))
	if err != nil {
		return nil, unreachable(ctx, timeout, err)
	}
	if response.StatusCode != http.StatusOK {
		return nil, p.failure(response, content)
	}
	return content, nil
}

func timedOut(timeout time.Duration) error {
	return &callError{text: fmt.Sprintf("it did not answer within %v", timeout), slow: true}
}

// errCallTimeout is the cause of a call's context that has ended with the call's own timeout.
var errCallTimeout = errors.New("the call has timed out")

// deadlineError says which deadline has ended the context of a call: its own timeout, or that of its caller.
func deadlineError(ctx context.Context, timeout time.Duration) error {
	if context.Cause(ctx) == errCallTimeout {
		return timedOut(timeout)
	}
	return errRequestDeadline
}

// unreachable explains why there was no response.
func unreachable(ctx context.Context, timeout time.Duration, err error) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return deadlineError(ctx, timeout)
	}
	if outer, ok := errors.AsType[*url.Error](err); ok {
		err = outer.Err // without the URL
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err) // not a transient failure
	return &callError{text: "it can't be reached: " + err.Error(), unavailable: !untrusted}
}

// lengthWord matches a word with which a server refers to a text or its length.
const lengthWord = `\b(input|text|prompt|payload|length|token|character)s?\b`

var (
	// tooLong matches what servers say about a text that is too long for them, also with status 500. "Exceed" counts
	// only beside a word for the text or its length, because a busy server exceeds limits too.
	tooLong = regexp.MustCompile(`(?i)too (long|large)|context (length|size|window)|max(imum)? (context|input)|` +
		`too many (input )?tokens|\d tokens|` + lengthWord + `.*exceed|exceed.*` + lengthWord)
	// tooBusy matches the passing faults that servers describe with the same words, such as "took too long".
	tooBusy = regexp.MustCompile(
		`(?i)deadline|time ?out|timed out|\b(took|taking|queue|rate|quota|retries|pending|memory)\b`)
	// aboveRateLimit matches what providers say with status 429 about a single request that has more tokens than the
	// account may use in a minute. Waiting doesn't help with that.
	aboveRateLimit = regexp.MustCompile(`(?i)too (long|large)|must be reduced|reduce (the|your) (input|message|batch)`)
)

// failure explains a response with another status than 200.
func (p endpoint) failure(response *http.Response, content []byte) error {
	e := &callError{text: fmt.Sprintf("it answers with status %d", response.StatusCode)}
	e.unavailable = response.StatusCode >= 500 || response.StatusCode == http.StatusRequestTimeout
	message := explanation(response.Header.Get("Content-Type"), content)
	e.busy = tooBusy.MatchString(message)
	blamesLength := tooLong.MatchString(message) && !e.busy
	switch response.StatusCode {
	case http.StatusRequestTimeout, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		e.busy = true
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		e.refused = true
		e.tooLong = blamesLength || response.StatusCode == http.StatusRequestEntityTooLarge
		e.wantsTexts = strings.Contains(message, "missing field `texts`")
	case http.StatusInternalServerError: // llama.cpp, Ollama and LocalAI send this for a text that is too long
		e.refused = blamesLength
		e.tooLong = blamesLength
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusGone:
		e.denied = true
	case http.StatusPaymentRequired, http.StatusTooManyRequests:
		// OpenAI reports exhausted credit with status 429 too, and tells it apart by the error's type.
		e.denied = response.StatusCode == http.StatusPaymentRequired ||
			bytes.Contains(content, []byte(`"insufficient_quota"`))
		e.refused = !e.denied && aboveRateLimit.MatchString(message)
		e.tooLong = e.refused
		e.limited = !e.refused
	}
	e.after = min(retryAfter(response.Header, e.limited), longestAfter)
	if response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden {
		e.text += ": check the key" // the server's message may quote the key
		return e
	}
	e.text += p.quote(message)
	return e
}

// unusable explains a response with status 200 that lacks the results. Some servers, such as LM Studio, report their
// errors in that way.
func (p endpoint) unusable(problem string, content []byte) error {
	return &callError{text: problem + p.quote(explanation("", content))}
}

// quote returns a server's message as the end of an error's text, or "" if it is empty or would reveal the key.
func (p endpoint) quote(message string) string {
	if message == "" || p.key != "" && strings.Contains(message, p.key) {
		return ""
	}
	return ": " + cut(message, messageBytes)
}

// explanation returns the message in the body of an error, on one line. It returns nothing for an HTML page.
func explanation(contentType string, content []byte) string {
	var body any
	message := ""
	if json.Unmarshal(content, &body) == nil {
		message = messageIn(body)
	} else if strings.HasPrefix(contentType, "text/plain") {
		message = strings.ToValidUTF8(string(content), "")
	}
	words := strings.FieldsFunc(message, func(r rune) bool { return r == ' ' || unicode.IsControl(r) })
	return strings.Join(words, " ")
}

// messageIn finds the message in decoded JSON. OpenAI, TEI, Ollama and vLLM use "error" and "message", FastAPI uses
// "detail" and "msg", and Cloudflare uses "errors". Any of them may be in a list. Other fields are ignored, because
// they may repeat the texts of the request.
func messageIn(value any) (message string) {
	switch v := value.(type) {
	case string:
		return v
	case []any:
		var all []string
		for _, element := range v {
			if message := messageIn(element); message != "" {
				all = append(all, message)
			}
		}
		return strings.Join(all, "; ")
	case map[string]any:
		for _, key := range []string{"message", "msg", "Message", "error", "errors", "detail", "title"} {
			message = cmp.Or(message, messageIn(v[key]))
		}
	}
	return message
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
	return longest
}

// duration parses a number of units, or a text such as 6m0s. It returns 0 for anything else.
func duration(text string, unit time.Duration) time.Duration {
	if n, err := strconv.ParseFloat(text, 64); err == nil && n > 0 {
		n = min(n, float64(longestAfter/unit)) // before the conversion, which could overflow
		return time.Duration(n * float64(unit))
	}
	d, err := time.ParseDuration(text)
	if err != nil {
		return 0
	}
	return max(d, 0)
}

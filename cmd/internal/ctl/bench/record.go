package bench

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// maxLatency is the highest latency that is told apart, in microseconds.
const maxLatency = int64(10 * time.Minute / time.Microsecond)

// Recorder collects the latencies and results of one kind of operation. Safe for concurrent use.
type Recorder struct {
	mu     sync.Mutex
	all    *hdrhistogram.Histogram
	window *hdrhistogram.Histogram // since the last call of Window
	failed int64
	missed int64
}

// NewRecorder returns an empty recorder.
func NewRecorder() *Recorder {
	const digits = 3 // of precision
	return &Recorder{all: hdrhistogram.New(1, maxLatency, digits), window: hdrhistogram.New(1, maxLatency, digits)}
}

// Done records a success.
func (r *Recorder) Done(latency time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record(r.all, latency)
	r.record(r.window, latency)
}

// Missed records an operation that was never started, with the time that it waited: a lower bound of its
// latency.
func (r *Recorder) Missed(waited time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.record(r.all, waited)
	r.missed++
}

func (r *Recorder) record(h *hdrhistogram.Histogram, latency time.Duration) {
	_ = h.RecordValue(min(max(latency.Microseconds(), 1), maxLatency)) // fails only for values out of range
}

// Failed records a failure, without a latency.
func (r *Recorder) Failed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failed++
}

// Latency is a summary of a histogram, in milliseconds.
type Latency struct {
	Mean float64 `json:"mean_ms"`
	P50  float64 `json:"p50_ms"`
	P90  float64 `json:"p90_ms"`
	P99  float64 `json:"p99_ms"`
	P999 float64 `json:"p999_ms"`
	Max  float64 `json:"max_ms"`
}

func summarize(h *hdrhistogram.Histogram) Latency {
	quantile := func(q float64) float64 { return float64(h.ValueAtQuantile(q)) / 1000 }
	return Latency{
		Mean: h.Mean() / 1000,
		P50:  quantile(50),
		P90:  quantile(90),
		P99:  quantile(99),
		P999: quantile(99.9),
		Max:  float64(h.Max()) / 1000,
	}
}

// Summary is the result of a recorder.
type Summary struct {
	Count  int64 `json:"count"` // successes
	Failed int64 `json:"failed"`
	// NotStarted counts operations that found no free worker before the end. Latency includes the time that
	// they waited, so with any of them it is a lower bound.
	NotStarted int64   `json:"not_started,omitempty"`
	PerSecond  float64 `json:"per_second"`
	Latency
}

// Summary returns the result after this time.
func (r *Recorder) Summary(elapsed time.Duration) Summary {
	r.mu.Lock()
	defer r.mu.Unlock()
	count := r.all.TotalCount() - r.missed
	return Summary{
		Count:      count,
		Failed:     r.failed,
		NotStarted: r.missed,
		PerSecond:  float64(count) / max(elapsed.Seconds(), 1e-9),
		Latency:    summarize(r.all),
	}
}

// Window formats what was done since the last call.
func (r *Recorder) Window(what string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	latency := summarize(r.window)
	defer r.window.Reset()
	return fmt.Sprintf("%d %s, p50 %.1f p99 %.1f ms", r.window.TotalCount(), what, latency.P50, latency.P99)
}

// Counts are numbers by name.
type Counts map[string]int64

// String formats them as "3 × connection, 2 × 503 no_leader"; "0" if there are none.
func (c Counts) String() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(c)) {
		parts = append(parts, fmt.Sprintf("%d × %s", c[name], name))
	}
	if len(parts) == 0 {
		return "0"
	}
	return strings.Join(parts, ", ")
}

// Failures are the retries and errors of a run by their reason: status and code, or the cause.
type Failures struct {
	Retries  Counts   `json:"retries"`
	Errors   Counts   `json:"errors"`
	Examples []string `json:"examples,omitempty"` // the first errors
}

// maxExamples is how many errors a report shows in full.
const maxExamples = 20

// failureLog collects failures. Safe for concurrent use.
type failureLog struct {
	mu  sync.Mutex
	all Failures
}

func newFailureLog() *failureLog {
	return &failureLog{all: Failures{Retries: Counts{}, Errors: Counts{}}}
}

func (l *failureLog) retry(reason string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all.Retries[reason]++
}

func (l *failureLog) add(what string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all.Errors[reason(err)]++
	if len(l.all.Examples) < maxExamples {
		l.all.Examples = append(l.all.Examples, what+": "+err.Error())
	}
}

func (l *failureLog) result() Failures {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Failures{maps.Clone(l.all.Retries), maps.Clone(l.all.Errors), slices.Clone(l.all.Examples)}
}

// String is for the line of progress.
func (l *failureLog) String() string {
	now := l.result()
	return fmt.Sprintf("retries: %v, errors: %v", now.Retries, now.Errors)
}

// errWrong is the error of an answer that can't be right.
var errWrong = errors.New("wrong answer")

// reason returns the key under which an error is counted.
func reason(err error) string {
	var e *client.Error
	switch {
	case errors.Is(err, errWrong):
		return errWrong.Error()
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	case !errors.As(err, &e):
		return "other"
	case e.Status == 0:
		return "connection"
	}
	return refusalName(e.Status, &e.Problem)
}

// refusalName is the reason for an answer with an error: status, code and reason.
func refusalName(status int, p *wire.Problem) string {
	name := fmt.Sprintf("%d %s", status, p.Code)
	if p.Reason != "" && p.Reason != string(p.Code) {
		name += " " + p.Reason
	}
	return name
}

package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"slices"
	"strconv"
	"syscall"
	"time"
)

const (
	maxAttempts  = 8           // for one package, on each server
	firstBackoff = time.Second // doubles with each attempt, if the server names no wait
	maxWait      = 10 * time.Minute
)

// temporaryError is a failure that is worth a retry.
type temporaryError struct {
	error
	retryAfter string // the response's Retry-After header; may be ""
}

func isTemporaryStatus(status int) bool {
	return status == http.StatusTooManyRequests || status == http.StatusRequestTimeout || status >= 500
}

// isBrokenConnection reports whether an established connection broke, which is worth a retry. It is false for a server
// that can't be reached at all, so a build without a network fails at once.
func isBrokenConnection(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)
}

// wait returns the pause before the next attempt, given the number of attempts so far. It follows Retry-After, which is
// either a number of seconds or a date, and otherwise backs off exponentially.
func (e temporaryError) wait(attempts int) time.Duration {
	if seconds, err := strconv.ParseUint(e.retryAfter, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if date, err := http.ParseTime(e.retryAfter); err == nil && time.Until(date) > 0 {
		return time.Until(date)
	}
	return firstBackoff << (attempts - 1)
}

// source is a URL that is still to be tried, or retried.
type source struct {
	url      string
	attempts int
	due      time.Time // of the next attempt
	failure  error     // of the last attempt
}

// firstToDeliver returns the content of the first URL that works. It tries each URL once, in order. It then retries the
// URLs that had a temporary error, in the order in which their waits end.
func firstToDeliver(urls []string, get func(url string) ([]byte, error)) ([]byte, error) {
	var queue []source
	for _, url := range urls {
		queue = append(queue, source{url: url})
	}
	var failures []error
	for len(queue) > 0 {
		slices.SortStableFunc(queue, func(a, b source) int { return a.due.Compare(b.due) })
		s := queue[0]
		queue = queue[1:]
		if s.failure != nil {
			wait := max(time.Until(s.due), 0)
			log.Printf("%v; waiting %v before attempt %d of %d",
				s.failure, wait.Round(time.Second), s.attempts+1, maxAttempts)
			<-time.After(wait)
		}
		content, err := get(s.url)
		if err == nil {
			return content, nil
		}
		s.attempts++
		temporary, ok := errors.AsType[temporaryError](err)
		if !ok || s.attempts == maxAttempts {
			failures = append(failures, err)
			continue
		}
		wait := temporary.wait(s.attempts)
		if wait > maxWait {
			failures = append(failures, fmt.Errorf("%w; the server asks to wait %v", err, wait.Round(time.Second)))
			continue
		}
		s.failure = err
		s.due = time.Now().Add(wait)
		queue = append(queue, s)
	}
	return nil, errors.Join(failures...)
}

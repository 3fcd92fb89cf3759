package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"strconv"
	"syscall"
	"time"

	"github.com/cenkalti/backoff/v7"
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

// askedWait returns the pause that Retry-After asks for, as a number of seconds or as a date. It is negative if the
// server names none.
func (e temporaryError) askedWait() time.Duration {
	if seconds, err := strconv.ParseUint(e.retryAfter, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if date, err := http.ParseTime(e.retryAfter); err == nil {
		return time.Until(date)
	}
	return -1
}

// firstToDeliver returns the content of the first URL that works. It tries each URL once, in order, and then repeats
// that round with the URLs that had a temporary error.
func firstToDeliver(urls []string, get func(url string) ([]byte, error)) ([]byte, error) {
	var final, temporary []error // temporary has the errors of the last round
	attempts := 0
	round := func() ([]byte, error) {
		attempts++
		tried := urls
		urls, temporary = nil, nil
		longestWait := time.Duration(-1)
		for _, url := range tried {
			content, err := get(url)
			failure, isTemporary := errors.AsType[temporaryError](err)
			switch wait := failure.askedWait(); {
			case err == nil:
				return content, nil
			case !isTemporary:
				final = append(final, err)
			case wait > maxWait:
				final = append(final, fmt.Errorf("%w; the server asks to wait %v", err, wait.Round(time.Second)))
			default:
				urls = append(urls, url)
				temporary = append(temporary, err)
				longestWait = max(longestWait, wait)
			}
		}
		if len(urls) == 0 {
			return nil, backoff.Permanent(errors.Join(final...))
		}
		if longestWait >= 0 {
			return nil, &backoff.RetryAfterError{Duration: longestWait}
		}
		return nil, errors.Join(temporary...)
	}
	announce := func(_ error, wait time.Duration) {
		log.Printf("%v; waiting %v before attempt %d of %d",
			errors.Join(temporary...), wait.Round(time.Second), attempts+1, maxAttempts)
	}
	doubling := &backoff.ExponentialBackOff{InitialInterval: firstBackoff, Multiplier: 2, MaxInterval: maxWait}
	content, err := backoff.Retry(context.Background(), round, backoff.WithBackOff(doubling),
		backoff.WithMaxTries(maxAttempts), backoff.WithMaxElapsedTime(0), backoff.WithNotify(announce))
	if err != nil {
		return nil, errors.Join(append(final, temporary...)...)
	}
	return content, nil
}

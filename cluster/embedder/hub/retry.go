package hub

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"time"

	"github.com/cenkalti/backoff/v7"
)

const (
	// attempts is how often a download is tried that never gets a byte. Without a network, the error comes soon.
	attempts = 3
	// resumeAttempts is how many attempts in a row may add nothing to a download that has begun. Their pauses double,
	// so the download survives an outage of two minutes.
	resumeAttempts = 8
	// maxRateLimitWait bounds the waits for the rate limit between two steps of progress. It is three of the hub's
	// windows.
	maxRateLimitWait = 15 * time.Minute
)

// retryPause is the shortest pause between two attempts. Tests shorten it.
var retryPause = time.Second

// retry repeats an attempt until it succeeds, fails permanently, or stops making progress. An attempt that fails
// sets reached to the size of the partial download.
func (s *Source) retry(ctx context.Context, attempt func(reached *int64) (File, error)) (File, error) {
	var furthest int64 // the largest size of the partial download
	// Both count from the last attempt that made progress.
	var failures int
	var rateLimitWait time.Duration
	for {
		var reached int64
		file, err := attempt(&reached)
		if err == nil {
			return file, nil
		}
		if errors.Is(err, backoff.ErrPermanent) {
			return File{}, err
		}
		if ctx.Err() != nil {
			return file, err
		}
		if reached > furthest {
			furthest = reached
			failures = 0
			rateLimitWait = 0
		}
		pause := retryPause
		if limit, ok := errors.AsType[*rateLimitError](err); ok && limit.reset > 0 {
			// The hub has said when it will serve again, so this attempt doesn't count as a failure.
			pause += limit.reset // which is rounded to seconds
			rateLimitWait += pause
			if rateLimitWait > maxRateLimitWait {
				return File{}, err
			}
			if s.o.RateLimited != nil {
				s.o.RateLimited(s.repository, pause)
			}
		} else {
			failures++
			allowed := attempts
			if furthest > 0 {
				allowed = resumeAttempts
				pause <<= failures - 1
			}
			if failures == allowed {
				return File{}, err
			}
		}
		select {
		case <-ctx.Done():
			return File{}, fmt.Errorf("%w after %v", context.Cause(ctx), err)
		case <-time.After(pause):
		}
	}
}

// rateLimitError is the status 429.
type rateLimitError struct {
	reset time.Duration // until the limit ends; 0 if the hub doesn't say
}

func (e *rateLimitError) Error() string {
	return "status 429: too many requests from this address or account. Try again later, or set HF_TOKEN, " +
		"which has a limit of its own"
}

// limitReset matches the seconds until a limit ends in the header RateLimit, such as "resolvers";r=0;t=55.
var limitReset = regexp.MustCompile(`;\s*t\s*=\s*(\d+)`)

// resetAfter returns how long a response with the status 429 asks to wait, or 0.
func resetAfter(header http.Header) time.Duration {
	seconds := header.Get("Retry-After")
	if limit := limitReset.FindStringSubmatch(header.Get("RateLimit")); limit != nil {
		seconds = limit[1]
	}
	n, _ := strconv.ParseUint(seconds, 10, 32)
	return time.Duration(n) * time.Second
}

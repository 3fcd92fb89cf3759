package hub

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"time"

	"github.com/cenkalti/backoff/v5"
)

const (
	// attempts is how often a download is tried that never gets a byte. Without a network, the error comes soon.
	attempts = 3
	// resumeAttempts is how many attempts in a row may add nothing to a download that has begun. Their pauses double,
	// and bridge an outage of two minutes.
	resumeAttempts = 8
	// maxRateLimitWait bounds the waits for the rate limit between two steps of progress. It is three of the hub's
	// windows.
	maxRateLimitWait = 15 * time.Minute
)

// retryPause is the shortest pause between two attempts. Tests shorten it.
var retryPause = time.Second

// retry repeats an attempt until it succeeds, fails permanently, or stops making progress. An attempt that fails
// reports how many bytes of the file there are.
func (s *Source) retry(ctx context.Context, attempt func(reached *int64) (File, error)) (File, error) {
	var furthest int64
	var waited time.Duration
	for failures := 0; ; {
		var reached int64
		file, err := attempt(&reached)
		if permanent, ok := errors.AsType[*backoff.PermanentError](err); ok {
			return File{}, permanent.Unwrap()
		} else if err == nil || ctx.Err() != nil {
			return file, err
		}
		if reached > furthest {
			furthest, failures, waited = reached, 0, 0
		}
		pause := retryPause
		if limit, ok := errors.AsType[*rateLimitError](err); ok && limit.reset > 0 {
			pause += limit.reset // which is rounded to seconds
			if waited += pause; waited > maxRateLimitWait {
				return File{}, err
			}
			if s.o.RateLimited != nil {
				s.o.RateLimited(s.repository, pause)
			}
		} else if failures++; furthest == 0 && failures == attempts || failures == resumeAttempts {
			return File{}, err
		} else if furthest > 0 {
			pause <<= failures - 1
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

package activity

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// TokenProbe is the name of the observations about tokens in a node's report.
const TokenProbe = "token"

const (
	// expiryNotice is how long before its expiry a token is reported.
	expiryNotice = 7 * 24 * time.Hour
	// inUse is how long a token counts as used after a request. It covers a daily job.
	inUse = 25 * time.Hour
	// maxUsedTokens bounds the tokens whose last use is known.
	maxUsedTokens = 4096
	// maxReportedTokens bounds the report of a node whose application gives each user a short-lived token.
	maxReportedTokens = 10
)

// expiringTokens knows when the tokens near their expiry were last used.
type expiringTokens struct {
	mu       sync.Mutex
	lastUsed map[string]time.Time // by id
}

// TokenUsed notes a request with a token's right secret, even if the token has expired.
func (r *Recorder) TokenUsed(t *command.Token, now time.Time) {
	if t.GetExpiresMs() == 0 || time.UnixMilli(t.GetExpiresMs()).Sub(now) > expiryNotice {
		return
	}
	e := &r.tokens
	e.mu.Lock()
	defer e.mu.Unlock()
	// If the map is full, start a new one. Tokens that are still in use are added again by their next request.
	if _, known := e.lastUsed[t.GetId()]; e.lastUsed == nil || !known && len(e.lastUsed) == maxUsedTokens {
		e.lastUsed = map[string]time.Time{}
	}
	e.lastUsed[t.GetId()] = now
}

// ExpiringTokens returns an observation for each of the tokens that is in use and has expired or soon will. An
// observation's text doesn't depend on the node, so that snipctl doctor shows it only once.
func (r *Recorder) ExpiringTokens(tokens []*command.Token) (found []wire.Observation) {
	r.tokens.mu.Lock()
	lastUsed := maps.Clone(r.tokens.lastUsed)
	r.tokens.mu.Unlock()
	now := r.opts.Now()
	// Tokens whose requests are already being refused come first.
	var refused, others []wire.Observation
	for _, t := range tokens {
		used, ok := lastUsed[t.GetId()]
		if !ok || now.Sub(used) > inUse {
			continue
		}
		expiry := time.UnixMilli(t.GetExpiresMs())
		observe := func(text string) wire.Observation {
			when := expiry.UTC().Format(time.RFC3339)
			return wire.Observation{Name: TokenProbe, Subject: t.GetId(), Error: text + when}
		}
		switch {
		case !used.Before(expiry):
			refused = append(refused, observe("its requests are refused, because it expired at "))
		case !now.Before(expiry):
			others = append(others, observe("it was in use, and expired at "))
		default:
			others = append(others, observe("it is in use, and expires at "))
		}
	}
	found = append(refused, others...)
	if more := len(found) - maxReportedTokens; more > 0 {
		rest := wire.Observation{Name: TokenProbe, Error: fmt.Sprintf("%d more in use have expired or soon will", more)}
		found = append(found[:maxReportedTokens], rest)
	}
	return found
}

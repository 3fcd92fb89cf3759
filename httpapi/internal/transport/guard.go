package transport

import (
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

const (
	// RootName is the name of whoever has the token in --root-token-file.
	RootName = "root"
	// AdminName is the common name of the certificate that may do everything.
	AdminName = "admin"
)

// Guard checks a client's write on the leader, against the tokens and the rate limits. The node that received the
// write has authenticated the client, but may not know yet that the token was revoked.
type Guard struct {
	state      GuardState
	rates      *RateLimits
	expiryTime func() time.Time
	// secured is true if this node's API needs a token or a certificate even without Tokens.
	secured bool
}

// GuardState is what a Guard needs of the replicated state.
type GuardState interface {
	// Tokens returns the tokens, sorted by id. The result must not be modified.
	Tokens() []*command.Token
	// Limits returns the rate limits. The slice never changes; after a change there is a new one.
	Limits() []*command.RateLimit
}

// NewGuard returns a Guard. secured says whether the API needs a token or a certificate even without Tokens.
// now refills the rate limits, and tokens are checked for expiry against expiryTime.
func NewGuard(state GuardState, now, expiryTime func() time.Time, secured bool) *Guard {
	return &Guard{state: state, rates: NewRateLimits(now), expiryTime: expiryTime, secured: secured}
}

// Admit returns contract.ErrToken if the token is no longer valid, or *contract.OverloadError if the write exceeds a
// rate limit. With charge, an admitted write is charged to its rate limits.
func (g *Guard) Admit(w contract.Write, charge bool) error {
	if !g.accepts(w) {
		return contract.ErrToken
	}
	if w.Operations == 0 { // a command that the node adds to a client's write, or repeats, is not charged
		return nil
	}
	return g.rates.admit(g.state.Limits(), w, charge)
}

// TakeUse returns what has been charged to the rate limits since the last call, to be sent to the leaders of the
// other shards. Counting begins with the first call.
func (g *Guard) TakeUse() []contract.Use { return g.rates.takeUse() }

// AddUse charges the writes of another shard to the rate limits here, even if that overdraws them.
func (g *Guard) AddUse(all []contract.Use) { g.rates.addUse(g.state.Limits(), all) }

// accepts reports whether the client may still write.
func (g *Guard) accepts(w contract.Write) bool {
	tokens := g.state.Tokens()
	switch {
	case !w.Authenticated:
		return !g.secured && len(tokens) == 0
	case w.Token == "", w.Token == AdminName, w.Token == RootName:
		return true // these are not in the state, so the receiving node is trusted
	}
	t := FindToken(tokens, w.Token)
	return t != nil && !Expired(t, g.expiryTime())
}

// FindToken returns the token with that id, or nil.
func FindToken(tokens []*command.Token, id string) *command.Token {
	at, found := slices.BinarySearchFunc(tokens, id, func(t *command.Token, id string) int {
		return strings.Compare(t.GetId(), id)
	})
	if !found {
		return nil
	}
	return tokens[at]
}

// Expired reports whether a token has expired.
func Expired(t *command.Token, now time.Time) bool {
	return t.GetExpiresMs() != 0 && t.GetExpiresMs() <= now.UnixMilli()
}

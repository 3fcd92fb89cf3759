package httpapi

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"strings"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// maxRateLimits bounds the rules of /v1/cluster/limits.
const maxRateLimits = 1_000

// getLimits answers the limits that this node applies. The view is only there to
// wait for the consistency: it lets a client see the limits that it has just set.
func getLimits(c *call, _ View) (*reply, error) {
	return &reply{status: http.StatusOK, body: renderLimits(c.s.backend.Limits(), c.s.backend.DefaultQuota())}, nil
}

func renderLimits(rules []*command.RateLimit, quota *command.Quota) wire.Limits {
	out := wire.Limits{
		RateLimits: []wire.RateLimit{}, DefaultQuota: renderQuota(quota.GetDocuments(), quota.GetBytes()),
	}
	for _, r := range rules {
		out.RateLimits = append(out.RateLimits, wire.RateLimit{
			Scope:           r.GetScope(),
			Name:            r.GetName(),
			WritesPerSecond: r.GetWritesPerSecond(),
			Burst:           int(r.GetBurst()),
		})
	}
	return out
}

// putLimits replaces all rate limits, the default quota, or both. What the body lacks stays, so a client that knows
// only rate limits doesn't lift the default quota.
func putLimits(c *call) (*reply, error) {
	var in wire.LimitsInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	if in.RateLimits == nil && in.DefaultQuota == nil {
		return nil, apierr.Field("rate_limits", "or default_quota is needed; an empty list lifts all rate limits")
	}
	set, err := checkRateLimits(in.RateLimits)
	if err != nil {
		return nil, err
	}
	set.KeepRateLimits = in.RateLimits == nil
	if q := in.DefaultQuota; q != nil {
		set.DefaultQuota = &command.Quota{Documents: q.Documents, Bytes: q.Bytes}
	}
	op := &command.Command_SetLimits{SetLimits: set}
	if _, err := c.write.ProposeCommand(c.ctx(), &command.Command{Op: op}); err != nil {
		return nil, err
	}
	rules := set.GetRateLimits()
	if set.GetKeepRateLimits() {
		rules = c.s.backend.Limits()
	}
	quota := cmp.Or(set.GetDefaultQuota(), c.s.backend.DefaultQuota())
	return &reply{status: http.StatusOK, body: renderLimits(rules, quota)}, nil
}

func checkRateLimits(rules []wire.RateLimit) (*command.SetLimits, error) {
	if len(rules) > maxRateLimits {
		return nil, apierr.Field("rate_limits", "may have %d items, it has %d", maxRateLimits, len(rules))
	}
	set := &command.SetLimits{}
	seen := map[[2]string]bool{}
	for i, r := range rules {
		path := fmt.Sprintf("rate_limits[%d].", i)
		if err := checkRateLimit(path, r); err != nil {
			return nil, err
		}
		key := [2]string{r.Scope, r.Name}
		if seen[key] {
			return nil, apierr.Field(path+"name", "is %q, and there is already a limit for this %s", r.Name, r.Scope)
		}
		seen[key] = true
		set.RateLimits = append(set.RateLimits, &command.RateLimit{
			Scope:           r.Scope,
			Name:            r.Name,
			WritesPerSecond: r.WritesPerSecond,
			Burst:           uint32(r.Burst),
		})
	}
	return set, nil
}

func checkRateLimit(path string, r wire.RateLimit) error {
	if r.Scope != transport.ScopeCollection && r.Scope != transport.ScopeToken {
		return apierr.Field(path+"scope", "must be collection or token")
	}
	if r.Scope == transport.ScopeCollection && r.Name != transport.EachOne {
		if err := snippet.ValidateName(path+"name", r.Name); err != nil {
			return err
		}
	}
	validToken := r.Name != "" && len(r.Name) <= maxKeyBytes && visible(r.Name) && !strings.Contains(r.Name, ".")
	if r.Scope == transport.ScopeToken && !validToken {
		return apierr.Field(path+"name",
			"must be the id of a token, 1 to %d visible ASCII characters without a dot", maxKeyBytes)
	}
	if r.WritesPerSecond <= 0 || r.WritesPerSecond > math.MaxInt32 {
		return apierr.Field(path+"writes_per_second", "must be above 0 and at most %d", math.MaxInt32)
	}
	if r.Burst < 1 || r.Burst > math.MaxInt32 {
		return apierr.Field(path+"burst", "must be 1 to %d", math.MaxInt32)
	}
	return nil
}

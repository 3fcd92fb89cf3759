package httpapi

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A copy of a document needs its renewed_at and saved_at. Reads have them only on request, because older clients put
// back every field that they have read, and older nodes refuse those that they don't know. There are two ways to ask:
//
//   - An older cluster ignores timesProfile in the Accept header, so clients send it with every read.
//   - It refuses the parameter with_saved_at, which tells a client not to write these times there.

const (
	timesProfile = "profile=times"
	// levelWait is how long the other shards have to name their format levels.
	levelWait = 2 * time.Second
	// levelTTL is how long it is cached that none is too old, so that a silent shard delays few requests.
	levelTTL = time.Minute
)

// wantsTimes reports whether the documents of a response are to have these times.
func (c *call) wantsTimes() bool {
	accepts := strings.Contains(c.g.GetHeader("Accept"), timesProfile)
	return c.query.withSavedAt || accepts && !c.s.belowLevel(command.BackdatedLevel)
}

// checkWithSavedAt refuses that parameter if a shard can't store the time. One that is down counts as new, because a
// request for one owner may not need it.
func (c *call) checkWithSavedAt() error {
	backend, ok := c.s.backend.(levelChecker)
	if !ok || !c.query.withSavedAt {
		return nil
	}
	if checked := c.s.levelsChecked.Load(); checked != nil && time.Since(*checked) < levelTTL {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.ctx(), levelWait)
	defer cancel()
	if errors.Is(backend.RequireLevel(ctx, command.BackdatedLevel), command.ErrLevel) {
		return apierr.Param(wire.ParamWithSavedAt, apierr.NeedsUpgrade)
	}
	if c.ctx().Err() == nil { // otherwise an old shard may have had no time to respond
		c.s.levelsChecked.Store(new(time.Now()))
	}
	return nil
}

// renewedAt returns when a document's text was replaced, or nil.
func renewedAt(doc *snippet.Document) *wire.Time {
	if doc.RenewedMs == 0 {
		return nil
	}
	return new(jsonbody.Time(doc.RenewedMs))
}

// savedAt returns the time of a document's last change, or nil if none came after its text.
func savedAt(doc *snippet.Document) *wire.Time {
	if doc.SavedMs() <= max(0, doc.WrittenMs()) {
		return nil
	}
	return new(jsonbody.Time(doc.SavedMs()))
}

package httpapi

import (
	"cmp"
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

// A client that copies a document needs its renewed_at and saved_at. Reads return these fields only on request, because
// older clients put back every field that they have read, and older nodes refuse unknown fields. There are two ways to
// ask:
//
//   - timesProfile in the Accept header. An older cluster ignores it, so clients can send it with every read.
//   - The parameter with_saved_at. An older cluster refuses it, which tells snipctl import not to send these times to
//     that cluster.

const (
	timesProfile = "profile=times"
	// levelWait is how long a node waits for the other shards to report their format levels.
	levelWait = time.Second
	// levelTTL is how long a node caches the result that no shard is too old, so that an unresponsive shard delays few
	// requests.
	levelTTL = time.Minute
)

// wantsTimes reports whether the documents in the response should include renewed_at and saved_at.
func (c *call) wantsTimes() bool {
	accepts := strings.Contains(c.g.GetHeader("Accept"), timesProfile)
	return c.query.withSavedAt || accepts && !c.s.belowLevel(command.BackdatedLevel)
}

// levelCheck is what a node has last learnt about the shards' format levels.
type levelCheck struct {
	at     time.Time
	tooOld bool
}

// checkWithSavedAt refuses the parameter with_saved_at if any shard can't store saved_at yet.
func (c *call) checkWithSavedAt() error {
	if c.query.withSavedAt && c.s.lacksSavedAt(c.ctx()) {
		return apierr.Param(wire.ParamWithSavedAt, apierr.NeedsUpgrade)
	}
	return nil
}

// lacksSavedAt reports whether any shard's format level is too low to store saved_at. If a shard is down, it returns
// the previous result. Without a previous result it returns false, because a request for one owner may not need that
// shard.
func (s *service) lacksSavedAt(ctx context.Context) bool {
	last := cmp.Or(s.levels.Load(), &levelCheck{})
	if !last.tooOld && time.Since(last.at) < levelTTL {
		return false
	}
	wait := levelWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)/2) // leave time for the read
	}
	asking, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	err := s.backend.RequireLevel(asking, command.BackdatedLevel)
	tooOld := errors.Is(err, command.ErrLevel) || err != nil && last.tooOld
	// Don't cache a check that the client's deadline has cut short. It could hide an old shard from all other clients.
	hadTime := wait == levelWait && ctx.Err() == nil
	if err == nil || tooOld || hadTime {
		s.levels.Store(&levelCheck{at: time.Now(), tooOld: tooOld})
	}
	return tooOld
}

// savedAt returns when a document was last edited, or nil if it hasn't been edited since its text was written.
func savedAt(doc *snippet.Document) *wire.Time {
	if doc.SavedMs() <= max(0, doc.WrittenMs()) {
		return nil
	}
	return new(jsonbody.Time(doc.SavedMs()))
}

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

// A copy of a document needs its renewed_at and saved_at. Reads have them only on request, because older clients put
// back every field that they have read, and older nodes refuse those that they don't know. There are two ways to ask:
//
//   - An older cluster ignores timesProfile in the Accept header, so clients send it with every read.
//   - It refuses the parameter with_saved_at, which tells snipctl import not to write these times there.

const (
	timesProfile = "profile=times"
	// levelWait is how long the other shards have to name their format levels.
	levelWait = time.Second
	// levelTTL is how long it is cached that none is too old, so that a silent shard delays few requests.
	levelTTL = time.Minute
)

// wantsTimes reports whether the documents of a response are to have these times.
func (c *call) wantsTimes() bool {
	accepts := strings.Contains(c.g.GetHeader("Accept"), timesProfile)
	return c.query.withSavedAt || accepts && !c.s.belowLevel(command.BackdatedLevel)
}

// levelCheck is what a node has last learnt about the shards' format levels.
type levelCheck struct {
	at     time.Time
	tooOld bool
}

// checkWithSavedAt refuses that parameter if a shard can't store the time.
func (c *call) checkWithSavedAt() error {
	if c.query.withSavedAt && c.s.lacksSavedAt(c.ctx()) {
		return apierr.Param(wire.ParamWithSavedAt, apierr.NeedsUpgrade)
	}
	return nil
}

// lacksSavedAt reports whether a shard is too old for that time. While one is down, the last result stands. Without a
// result it counts as new, because a request for one owner may not need it.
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
	hadTime := wait == levelWait && ctx.Err() == nil // otherwise a hurried client would hide an old shard from all
	if err == nil || tooOld || hadTime {
		s.levels.Store(&levelCheck{at: time.Now(), tooOld: tooOld})
	}
	return tooOld
}

// savedAt returns the time of a document's last change, or nil if none came after its text.
func savedAt(doc *snippet.Document) *wire.Time {
	if doc.SavedMs() <= max(0, doc.WrittenMs()) {
		return nil
	}
	return new(jsonbody.Time(doc.SavedMs()))
}

package fsm

import (
	"cmp"

	"github.com/snipdb/snipdb/fsm/command"
)

// The replicated clock ends idempotency keys, tombstones and staged chunks. DESIGN.md has the rules.

// moveClock sets the clock at the first command, and advances it at a Tick by the time since the previous Tick. It
// never makes up for the rest of a long gap: it would then run fast, and end the lifetimes that begin meanwhile early.
func (e *entry) moveClock(proposedMs int64) {
	switch {
	case e.sys.clockMs == 0:
		e.sys.clockMs = max(proposedMs, 0)
	case e.sys.level < command.RunningClockLevel:
		e.sys.clockMs = max(e.sys.clockMs, min(proposedMs, e.sys.clockMs+MaxClockJumpMs))
	default:
		e.sys.clockMs += min(max(proposedMs-e.sys.lastTickMs(), 0), MaxTickGapMs)
		e.sys.tickMs = proposedMs // also if it is earlier, or a clock that was set back would stop all expiry
		e.b.PutSystem(tickMsKey, encodeNumber(uint64(proposedMs)))
	}
}

// lastTickMs returns the date of the last Tick. Below command.RunningClockLevel, the clock follows that date.
func (s *system) lastTickMs() int64 { return cmp.Or(s.tickMs, s.clockMs) }

// keyExpiryMs returns when an idempotency key expires that is stored now. The next Tick also counts the time from
// before this command, so the key gets that much more.
func (e *entry) keyExpiryMs() int64 {
	if e.sys.level < command.RunningClockLevel {
		return e.sys.clockMs + e.f.rules.retentionMs
	}
	return e.sys.clockMs + e.f.rules.retentionMs + MaxTickGapMs
}

// movedKeyExpiryMs returns when a moved key expires by this shard's clock. Shards have run for different times, so the
// key keeps the time that it has left, not its date.
func (e *entry) movedKeyExpiryMs(in *command.MoveKeys, k *command.MovedKey) int64 {
	if e.sys.level < command.RunningClockLevel {
		return k.GetExpiresMs()
	}
	// A source of an older level sends no clock, so its keys get the whole retention.
	leftMs := k.GetExpiresMs() - in.GetClockMs()
	return min(e.sys.clockMs+leftMs+MaxTickGapMs, e.keyExpiryMs())
}

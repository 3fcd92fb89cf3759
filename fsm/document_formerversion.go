package fsm

import (
	"encoding/json"
	"strconv"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Below format level 14, a former version of a fact was given the expiry of its successor. That inherited expiry is
// meant only for the replaced text, so it must be undone if the document gets another text.

// maxExpiresMs is the end of the year 9999, the last time that the API can show.
const maxExpiresMs = 253_402_300_799_999

// restoreOwnExpiry gives a fact's former version its original expiry back when a write changes its text. It does
// nothing if a client has meanwhile replaced the inherited expiry with another one.
func (c *change) restoreOwnExpiry(d *snippet.Document) {
	keepsExpiry := c.stored != nil && d.ExpiresMs != 0 && d.ExpiresMs == c.stored.ExpiresMs
	if !c.textChanged || !keepsExpiry || c.sys.level < command.OwnExpiryLevel {
		return
	}
	mark := objectOf(objectOf(c.stored.Metadata)[snippet.MarkField])
	if string(mark["expires_ms"]) != strconv.FormatInt(d.ExpiresMs, 10) {
		return
	}
	// The mark is ordinary metadata, which any client can write. So it may only postpone the expiry to a valid time, or
	// remove the expiry (0).
	own, err := strconv.ParseInt(string(mark["own_expires_ms"]), 10, 64)
	if err == nil && (own == 0 || own > d.ExpiresMs && own <= maxExpiresMs) {
		d.ExpiresMs = own
	}
}

// objectOf returns the fields of a canonical JSON object, or nil if the value isn't an object.
func objectOf(value []byte) (fields map[string]json.RawMessage) {
	if json.Unmarshal(value, &fields) != nil {
		return nil
	}
	return fields
}

package fsm

import (
	"encoding/json"
	"strconv"

	"github.com/snipdb/snipdb/storage/snippet"
)

// The former version of a fact expires with its successor (httpapi/internal/facts). That expiry is meant for the text
// that was replaced, but any write may give the document another text, and only the state machine sees them all.

const (
	// ownExpiryLevel is the format level from which a former version gets its own expiry back when its text changes.
	ownExpiryLevel = 9
	// maxExpiresMs is the end of the year 9999, the last time that the API can show.
	maxExpiresMs = 253_402_300_799_999
)

// restoreOwnExpiry gives a document whose text has changed the expiry that it had before it got its successor's. An
// expiry that a client has chosen since stays.
func (c *change) restoreOwnExpiry(d *snippet.Document) {
	keepsExpiry := c.stored != nil && d.ExpiresMs != 0 && d.ExpiresMs == c.stored.ExpiresMs
	if !c.textChanged || !keepsExpiry || c.sys.level < ownExpiryLevel {
		return
	}
	mark := objectOf(objectOf(c.stored.Metadata)["_snipdb_replaced_text"])
	if string(mark["expires_ms"]) != strconv.FormatInt(d.ExpiresMs, 10) {
		return
	}
	// Anybody can write the mark, so it may only extend a life, and only to a valid time.
	own, err := strconv.ParseInt(string(mark["own_expires_ms"]), 10, 64)
	if err == nil && (own == 0 || own > d.ExpiresMs && own <= maxExpiresMs) {
		d.ExpiresMs = own
	}
}

// objectOf returns the fields of a canonical JSON value; none if it isn't an object.
func objectOf(value []byte) (fields map[string]json.RawMessage) {
	if json.Unmarshal(value, &fields) != nil {
		return nil
	}
	return fields
}

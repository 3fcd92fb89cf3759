package wire

import (
	"time"

	"github.com/snipdb/snipdb/cluster/jsontype"
)

// Time embeds a time.Time, so Time{Time: t} makes one. In JSON it is UTC, RFC 3339, and always has milliseconds.
type Time = jsontype.Time

// Expiry is a document's expiry time, or "never", which is null in JSON. The zero value is an absent field.
type Expiry struct {
	Time
	// Never is set for null.
	Never bool
}

// ExpiresAt returns the expiry at a time.
func ExpiresAt(t time.Time) Expiry { return Expiry{Time: Time{Time: t}} }

// IsZero reports whether the field is absent.
func (e Expiry) IsZero() bool { return !e.Never && e.Time.IsZero() }

// MarshalJSON implements json.Marshaler.
func (e Expiry) MarshalJSON() ([]byte, error) {
	if e.Never {
		return []byte("null"), nil
	}
	return e.Time.MarshalJSON()
}

// UnmarshalJSON implements json.Unmarshaler.
func (e *Expiry) UnmarshalJSON(text []byte) error {
	*e = Expiry{Never: string(text) == "null"}
	if e.Never {
		return nil
	}
	return e.Time.UnmarshalJSON(text)
}

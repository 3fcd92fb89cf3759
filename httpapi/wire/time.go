package wire

import (
	"time"

	"github.com/snipdb/snipdb/cluster/jsontype"
)

// Time is a time in a response: UTC, RFC 3339, always with milliseconds. It embeds a time.Time.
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

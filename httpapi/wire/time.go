package wire

import "time"

// Time is a time in a response: UTC, RFC 3339, always with milliseconds, so that the texts
// sort like the times.
type Time struct{ time.Time }

// Expiry is a document's expiry time, or "never", which is null in JSON. The zero value is an absent field.
type Expiry struct {
	Time
	// Never is set for null.
	Never bool
}

// ExpiresAt returns the expiry at a time.
func ExpiresAt(t time.Time) Expiry { return Expiry{Time: Time{t}} }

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

// MarshalJSON implements json.Marshaler. Reading is time.Time's.
func (t Time) MarshalJSON() ([]byte, error) { return t.AppendJSON(nil), nil }

// AppendJSON appends what MarshalJSON returns. Package time is several times as fast without
// milliseconds, so they are added here.
func (t Time) AppendJSON(b []byte) []byte {
	b = t.UTC().AppendFormat(append(b, '"'), time.RFC3339)
	ms := t.Nanosecond() / int(time.Millisecond)
	return append(b[:len(b)-len("Z")], '.', byte('0'+ms/100), byte('0'+ms/10%10), byte('0'+ms%10), 'Z', '"')
}

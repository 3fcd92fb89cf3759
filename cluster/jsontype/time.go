package jsontype

import "time"

// Time is a time in a response: UTC, RFC 3339, always with milliseconds, so that the texts
// sort like the times.
type Time struct{ time.Time }

// MarshalJSON implements json.Marshaler. Reading is time.Time's.
func (t Time) MarshalJSON() ([]byte, error) { return t.AppendJSON(nil), nil }

// AppendJSON appends what MarshalJSON returns. Package time is several times as fast without
// milliseconds, so they are added here.
func (t Time) AppendJSON(b []byte) []byte {
	b = t.UTC().AppendFormat(append(b, '"'), time.RFC3339)
	ms := t.Nanosecond() / int(time.Millisecond)
	return append(b[:len(b)-len("Z")], '.', byte('0'+ms/100), byte('0'+ms/10%10), byte('0'+ms%10), 'Z', '"')
}

package snippet

import "context"

// Meter counts the memory of the rows that a read keeps. It is safe for concurrent use.
type Meter interface {
	// Charge adds bytes to the count. If it returns an error, the read must stop and return that error. Charge never
	// waits for another read, so it is safe to call while holding permits and views.
	Charge(ctx context.Context, bytes int) error
}

type meterKey struct{}

// WithMeter returns a context whose reads are charged to m.
func WithMeter(ctx context.Context, m Meter) context.Context {
	return context.WithValue(ctx, meterKey{}, m)
}

// MeterOf returns the meter of a context, or one that allows everything.
func MeterOf(ctx context.Context) Meter {
	if m, ok := ctx.Value(meterKey{}).(Meter); ok {
		return m
	}
	return unmetered{}
}

type unmetered struct{}

func (unmetered) Charge(context.Context, int) error { return nil }

// MemoryBytes estimates the memory of a document without its snippets. It is 0 for nil.
func (d *Document) MemoryBytes() int {
	const structBytes = 256
	if d == nil {
		return 0
	}
	return structBytes + len(d.ID) + len(d.Owner.Type) + len(d.Owner.ID) + len(d.Title) + len(d.Metadata)
}

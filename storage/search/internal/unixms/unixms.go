// Package unixms compares optional times in Unix milliseconds.
package unixms

// Earlier returns the earlier of two times. If one is nil, it returns the other.
func Earlier(a, b *int64) *int64 {
	if a == nil {
		return b
	}
	if b != nil && *b < *a {
		return b
	}
	return a
}

// Later returns the later of two times. If one is nil, it returns the other.
func Later(a, b *int64) *int64 {
	if a == nil {
		return b
	}
	if b != nil && *b > *a {
		return b
	}
	return a
}

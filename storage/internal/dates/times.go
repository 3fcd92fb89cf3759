package dates

// Earlier returns the earlier of two times in Unix milliseconds. A nil one doesn't count.
func Earlier(a, b *int64) *int64 {
	if a == nil {
		return b
	}
	if b != nil && *b < *a {
		return b
	}
	return a
}

// Later returns the later of two times in Unix milliseconds. A nil one doesn't count.
func Later(a, b *int64) *int64 {
	if a == nil {
		return b
	}
	if b != nil && *b > *a {
		return b
	}
	return a
}

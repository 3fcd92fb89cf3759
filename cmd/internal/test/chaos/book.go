package chaos

import (
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
)

// Book collects what the nodes have at each log index, over the whole run. It must be the same on all nodes.
type Book[T comparable] struct {
	checker string
	entries map[uint64]noted[T]
	// Seen is how many entries were added, Compared how many of them a second node had.
	Seen, Compared int
}

type noted[T comparable] struct {
	node  string
	value T
}

func newBook[T comparable](checker string) *Book[T] {
	return &Book[T]{checker: checker, entries: map[uint64]noted[T]{}}
}

// Add compares what a node has at an index.
func (b *Book[T]) Add(node string, index uint64, value T) (found workload.Violations) {
	b.Seen++
	first, known := b.entries[index]
	if !known {
		b.entries[index] = noted[T]{node, value}
		return nil
	}
	if first.node != node {
		b.Compared++
	}
	if first.value != value {
		found.Add(b.checker, "", "at index %d %s had %+v, and %s has %+v", index, first.node, first.value, node, value)
	}
	return found
}

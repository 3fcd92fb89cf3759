package client

import (
	"log/slog"
	"sync"
)

// maxWarnings bounds the warnings that a client remembers. Further ones are only in Meta.Warning.
const maxWarnings = 1000

// warnings passes each distinct warning of the nodes on once.
type warnings struct {
	mu   sync.Mutex // guards seen
	seen map[string]bool
}

func (w *warnings) report(text string, to func(string)) {
	w.mu.Lock()
	isNew := !w.seen[text] && len(w.seen) < maxWarnings
	if isNew {
		w.seen[text] = true
	}
	w.mu.Unlock()
	switch {
	case isNew && to != nil:
		to(text)
	case isNew:
		slog.Warn("snipdb: " + text)
	}
}

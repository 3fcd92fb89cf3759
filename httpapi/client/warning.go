package client

import (
	"log/slog"
	"net/http"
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

// waitEndedEarly is the warning about a write with WaitEmbedded whose texts still lack vectors.
const waitEndedEarly = "the write is stored, but the wait for its vectors has ended early. Until its texts are " +
	"embedded, only their words find them; \"snipctl wait COLLECTION\" waits for the rest, or says why they fail"

// warnIfUnembedded adds that warning to a response, unless the node has given a reason of its own.
func (c *Client) warnIfUnembedded(meta *Meta) {
	if meta.Status == http.StatusAccepted && meta.Warning == "" {
		meta.Warning = waitEndedEarly
		c.core.warnings.report(meta.Warning, c.core.opts.OnWarning)
	}
}

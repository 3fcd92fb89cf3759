package ndjson

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// maxAwaitedLines bounds the lines whose texts an import keeps for its wait. A longer import waits in between.
const maxAwaitedLines = 2_000

// vectorWait implements wait=embedded for an import. Only the import's writer uses it.
type vectorWait struct {
	*Request
	began time.Time
	// endedEarly is set once a wait has ended without all vectors. Later lines aren't waited for.
	endedEarly bool
}

// add takes the texts of a line that has its result.
func (w *vectorWait) add(ctx context.Context, line *inputLine) {
	texts := line.texts
	line.texts = nil // the reader may keep the line for long
	if texts == nil || w.endedEarly {
		return
	}
	o := w.Write
	o.Index = max(o.Index, line.index)
	if o.Expect(texts) >= maxAwaitedLines {
		w.await(ctx, w.Timeout)
	}
}

func (w *vectorWait) await(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	w.endedEarly = w.endedEarly || w.Write.HasTexts() && !w.Write.AwaitVectors(ctx)
}

// finish waits for the remaining vectors, and reports the outcome in the import's last line. It returns the warning
// for that line, given the one so far.
func (w *vectorWait) finish(ctx context.Context, last *wire.ImportResult, warning apierr.Warning) apierr.Warning {
	w.Permit.leave() // the few permits of its class are free for other imports and exports during the wait
	// A short import answers within the request's timeout, as a put does. A long one has used that time up.
	w.await(ctx, max(w.Timeout-time.Since(w.began), w.Timeout/2))
	warning = cmp.Or(warning, w.Write.Warning)
	if !w.endedEarly {
		last.Status = http.StatusOK
		last.Index = w.Write.Index
		return warning
	}
	last.Status = http.StatusAccepted
	return cmp.Or(w.NoEmbedderWarning(ctx), warning)
}

package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// maxAwaitedLines bounds the lines whose texts an import keeps for its wait. A longer import waits in between.
const maxAwaitedLines = 2_000

// importWait implements wait=embedded for an import. Only the import's writer uses it.
type importWait struct {
	x     *exchange
	began time.Time
	// endedEarly is set once a wait has ended without all vectors. Later lines aren't waited for.
	endedEarly bool
}

// add takes the texts of a line that has its result.
func (w *importWait) add(ctx context.Context, line *importLine) {
	texts := line.texts
	line.texts = nil // the reader may keep the line for long
	if texts == nil || w.endedEarly {
		return
	}
	o := w.x.write
	o.Index = max(o.Index, line.index)
	if o.Expect(texts) >= maxAwaitedLines {
		w.await(ctx, w.x.timeout)
	}
}

func (w *importWait) await(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	w.endedEarly = w.endedEarly || w.x.write.HasTexts() && !w.x.write.AwaitVectors(ctx)
}

// finish waits for the remaining vectors, and reports the outcome in the import's last line.
func (w *importWait) finish(ctx context.Context, last *wire.ImportResult) {
	x := w.x
	x.leave() // the few permits of its class are free for other imports and exports during the wait
	// A short import answers within the request's timeout, as a put does. A long one has used that time up.
	w.await(ctx, max(x.timeout-time.Since(w.began), x.timeout/2))
	last.Warning = cmp.Or(last.Warning, x.write.Warning)
	if !w.endedEarly {
		last.Status = http.StatusOK
		last.Index = x.write.Index
		return
	}
	last.Status = http.StatusAccepted
	last.Warning = cmp.Or(x.noEmbedderWarning(ctx, true), last.Warning)
}

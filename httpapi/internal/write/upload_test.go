package write

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/files/sandbox"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestAnUploadThatIsNotParsedInTimeSaysWhatToDo(t *testing.T) {
	m := wordModel{perWord: 1}
	stalled := sandbox.NewPool(sandbox.Options{Command: []string{"sleep", "60"}})
	w := New(m, Options{Embedders: m, Memory: m, Parser: stalled, MaxTimeout: time.Minute})
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()

	_, err := w.Begin(ctx, Request{Collection: "c"}).Upload(ctx, File{Name: "manual.pdf", Data: []byte("%PDF-1.4")})
	got, outcome := apierr.TranslateWrite(err)
	if got.Code != wire.CodeTimeout || outcome != contract.OutcomeNotApplied {
		t.Errorf("got %s with the outcome %s: %v", got.Code, outcome, err)
	}
	for _, want := range []string{"manual.pdf", "parsed", "snipctl import"} {
		if !strings.Contains(got.Detail, want) {
			t.Errorf("%q lacks %q", got.Detail, want)
		}
	}
}

func TestAnUploadWhoseParserIsKilledMayBeRetried(t *testing.T) {
	m := wordModel{perWord: 1}
	killed := sandbox.NewPool(sandbox.Options{Command: []string{"sh", "-c", "kill -KILL $$"}})
	w := New(m, Options{Embedders: m, Memory: m, Parser: killed, MaxTimeout: time.Minute})

	_, err := w.Begin(t.Context(), Request{Collection: "c"}).Upload(t.Context(), File{Name: "a.md", Data: []byte("a")})
	got, outcome := apierr.TranslateWrite(err)
	if got.Code != wire.CodeOverloaded || outcome != contract.OutcomeNotApplied {
		t.Errorf("got %s with the outcome %s: %v", got.Code, outcome, err)
	}
}

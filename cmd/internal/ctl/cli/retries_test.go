package cli

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/storage/testenv"
)

func TestACommandGivesUpIfNoNodeResponds_Timed(t *testing.T) {
	testenv.Timed(t)
	node := httptest.NewServer(nil)
	node.Close()
	url := node.URL
	var out bytes.Buffer
	s := &Session{Endpoints: []string{url}, Printer: &display.Printer{Stderr: &out}, Timeout: 30 * time.Second}
	ctx, giveUp := context.WithCancelCause(t.Context())
	s.Retries.giveUp = giveUp
	s.retrying(client.RetryEvent{Attempt: 1, Err: io.EOF})
	s.Retries.begin = time.Now().Add(-FirstResponseTimeout)
	s.retrying(client.RetryEvent{Attempt: 2, Err: io.EOF})
	if cause := context.Cause(ctx); exitCode(cause) != ExitUnavailable ||
		!strings.Contains(cause.Error(), "start one") {
		t.Errorf("after %s: %v", FirstResponseTimeout, cause)
	}
	if !strings.Contains(out.String(), "EOF; trying again for up to 10s\n") {
		t.Errorf("meanwhile it said %q", out.String())
	}

	ctx, s.Retries.giveUp = context.WithCancelCause(t.Context())
	s.retrying(client.RetryEvent{Attempt: 1, Err: &client.Error{Status: http.StatusServiceUnavailable}})
	s.Retries.begin = time.Now().Add(-FirstResponseTimeout)
	s.retrying(client.RetryEvent{Attempt: 2, Err: io.EOF})
	if ctx.Err() != nil {
		t.Errorf("a node had answered before: %v", context.Cause(ctx))
	}
}

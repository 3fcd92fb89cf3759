package main

import (
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

var snipctl = ctltest.Runner(program)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestExitCodes_Timed(t *testing.T) {
	testenv.Timed(t)
	for _, c := range []struct {
		name     string
		code     wire.Code
		args     []string
		want     int
		wantText string
	}{
		{"missing document", wire.CodeNotFound, []string{"doc", "get", "c", "d"}, cli.ExitNotFound,
			"snipctl: the reason\n"},
		{"other revision", wire.CodeRevisionMismatch,
			[]string{"doc", "patch", "c", "d", "--title", "x", "--if-revision", "3"}, cli.ExitConflict, "the reason"},
		{"existing collection", wire.CodeAlreadyExists, []string{"collection", "create", "c"}, cli.ExitConflict,
			"the reason"},
		{"missing collection", wire.CodeRevisionMismatch, []string{"collection", "update", "c", "--metric", "dot"},
			cli.ExitNotFound, `there is no collection "c"`},
		{"invalid field", wire.CodeInvalidField, []string{"doc", "patch", "c", "d", "--title", "x"}, cli.ExitFailed,
			"the reason"},
		{"no leader", wire.CodeNoLeader, []string{"doc", "delete", "c", "d"}, cli.ExitUnavailable, "the reason"},
		{"overload", wire.CodeOverloaded, []string{"doc", "delete", "c", "d"}, cli.ExitUnavailable, "the reason"},
		{"unknown outcome", wire.CodeOutcomeUnknown, []string{"doc", "delete", "c", "d"}, cli.ExitUnknown,
			"the write may have been applied"},
		{"internal error", wire.CodeInternal, []string{"doc", "get", "c", "d"}, cli.ExitFailed,
			"the reason (request r1)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			url, _ := ctltest.Server(t, c.code.Info().Status, ctltest.Problem(c.code))
			got := snipctl(t, url, "", append([]string{"--timeout", "300ms"}, c.args...)...)
			if got.Code != c.want || !strings.Contains(got.ErrOut, c.wantText) || got.Out != "" {
				t.Errorf("code %d, want %d; stdout %q, stderr %q", got.Code, c.want, got.Out, got.ErrOut)
			}
		})
	}
}

func TestVersionFlag(t *testing.T) {
	got := snipctl(t, "http://127.0.0.1:1", "", "--version")
	if got.Code != 0 || got.Out != "snipctl version "+program.Version+"\n" {
		t.Errorf("code %d, stdout %q, stderr %q", got.Code, got.Out, got.ErrOut)
	}
}

func TestUsageErrors(t *testing.T) {
	for _, args := range [][]string{
		{"frob"},
		{},
		{"doc"},
		{"doc", "get", "only-one"},
		{"doc", "get", "c", "d", "--frob"},
		{"-o", "xml", "version"},
		{"--timeout", "0s", "version"},
		{"--endpoints", "ftp://x", "version"},
		{"--config", "/does/not/exist", "version"},
		{"doc", "get", "c", "d", "--consistency", "sometimes"},
		{"doc", "list", "c", "--owner", "noslash"},
		{"doc", "list", "c", "--limit", "0"},
		{"doc", "patch", "c", "d"},
		{"doc", "patch", "c", "--metadata", `{"a":1}`, "--filter", "", "--created-before", "2026-01-01T00:00:00Z"},
		{"doc", "delete", "c"},
		{"doc", "delete", "c", "--filter", "", "--created-before", "2026-01-01T00:00:00Z"},
		{"doc", "delete", "c", "--owner", "agent/a1", "--created-before", "0001-01-01T00:00:00Z"},
		{"doc", "delete", "c", "d", "--filter", "{}"},
		{"doc", "delete", "c", "--owner", "agent/a1", "--if-revision", "3"},
		{"export", "c", "--updated-since", "yesterday"},
		{"import", "c"},
		{"limits", "set"},
		{"limits", "set", "--collection", "x=0"},
		{"limits", "set", "--collection", "x=1", "--none"},
		{"bench", "kv", "--write-share", "2"},
		{"bench", "kv", "--clients", "0"},
		{"bench", "search", "--owners", "100"},
		{"bench", "search", "--owners", "2x0"},
		{"bench", "search", "--changes", "0.6"},
		{"bench", "search", "--questions", "file"},
		{"bench", "embed-workflows", "--docs", "0"},
		{"collection", "update", "c"},
		{"doc", "put", "c", "d"},
		{"doctor", "--memory", "much"},
		{"doc", "put", "c", "d", "--if-absent", "--if-revision", "3"},
	} {
		if got := snipctl(t, "", "", args...); got.Code != cli.ExitUsage || !strings.Contains(got.ErrOut, "snipctl: ") {
			t.Errorf("snipctl %q: code %d, stderr %q", args, got.Code, got.ErrOut)
		}
	}
}

func TestUnreachableNode(t *testing.T) {
	url := ctltest.Unreachable()
	for _, args := range [][]string{
		{"--timeout", "300ms", "doc", "get", "c", "d"},
		{"status"},
		{"--timeout", "300ms", "wait"},
	} {
		begin := time.Now()
		if got := snipctl(t, url, "", args...); got.Code != cli.ExitUnavailable {
			t.Errorf("snipctl %q: code %d, stderr %q", args, got.Code, got.ErrOut)
		}
		if took := time.Since(begin); took >= cli.FirstResponseTimeout {
			t.Errorf("snipctl %q took %s", args, took)
		}
	}
}

// A command that gets no answer says so, and ends sooner than its requests would if no node runs.
func TestNoNodeRuns_Timed(t *testing.T) {
	testenv.Timed(t)
	url := ctltest.Unreachable()
	got := snipctl(t, url, "", "--timeout", "300ms", "search", "c", "text")
	if got.Code != cli.ExitUnavailable || !strings.Contains(got.ErrOut, "connection refused") {
		t.Errorf("got %+v", got)
	}
}

func TestNodeWithCertificates(t *testing.T) {
	// Load the system's root certificates now. Otherwise the first handshake loads them, and on a busy machine that
	// takes longer than the timeout of "snipctl status".
	_, _ = x509.SystemCertPool()
	node := httptest.NewUnstartedServer(http.NotFoundHandler())
	node.Config.ErrorLog = log.New(io.Discard, "", 0)
	node.StartTLS()
	defer node.Close()
	for _, args := range [][]string{{"status"}, {"doc", "get", "c", "d"}} {
		if got := snipctl(t, node.Listener.Addr().String(), "", args...); !strings.Contains(got.ErrOut, "--certs-dir") {
			t.Errorf("snipctl %q without --certs-dir: %s", args, got.ErrOut)
		}
		if got := snipctl(t, node.URL, "", args...); !strings.Contains(got.ErrOut, "SNIPCTL_CERTS_DIR") {
			t.Errorf("snipctl %q with https, and without --certs-dir: %s", args, got.ErrOut)
		}
	}
}
